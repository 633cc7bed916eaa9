package httpapi

import (
	"maps"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// handleCORS adds the CORS response headers. A preflight request for a function is forwarded like any call:
// in.Preflight is then set, and the response must be written to out. handleCORS responds to all other
// preflight requests itself and returns done.
func (a *API) handleCORS(w http.ResponseWriter, r *http.Request, in *Request) (out http.ResponseWriter, done bool) {
	if r.Header["Origin"] == nil {
		return w, false
	}
	a.awaitTable(r) // the table has the functions' host names
	rt, policy := a.peekRoute(r, in), a.Cors
	switch {
	case a.dataIsPublic && dataTables[rt.Family] != 0:
		policy = a.publicDataCors()
	case a.StrictOrigins:
		policy = a.strictCors(r, in, rt)
	}
	headers, preflight := policy.ResponseHeaders(r.Method, r.Header)
	if rt.Family.ForbidsCrossOrigin() {
		headers = nil // pages of other origins may not use these routes
	}
	if preflight && rt.Family == route.Function && r.ContentLength == 0 {
		in.Preflight = true
		return &preflightWriter{ResponseWriter: w, edgeHeaders: headers}, false
	}
	if preflight && a.StrictOrigins && len(headers) == 0 && !rt.Family.ForbidsCrossOrigin() {
		Refuse(w, validate.OriginNotAllowed())
		return w, true
	}
	for _, h := range headers {
		w.Header().Add(h.Name, h.Value)
	}
	if preflight {
		w.WriteHeader(http.StatusNoContent)
	}
	return w, preflight
}

// peekRoute returns the route of a request that has not been validated yet.
func (a *API) peekRoute(r *http.Request, in *Request) route.Route {
	if owner := a.hostOwner(r, a.identifyCaller(r, in), in.OnInternalListener); owner != "" {
		return route.ParseForHost(owner, r.RequestURI)
	}
	return route.Parse(r.RequestURI)
}

// isSameOrigin reports whether the request's Origin header names the host that it was sent to.
func isSameOrigin(r *http.Request) bool {
	_, authority, _ := strings.Cut(r.Header.Get("Origin"), "://")
	return authority != "" && strings.EqualFold(authority, r.Host)
}

// dropCORS removes the CORS headers that the edge has added to a response.
func dropCORS(header http.Header) {
	maps.DeleteFunc(header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })
}

// preflightWriter passes a function's preflight response through if it has Access-Control-Allow-Origin, which
// shows that the function handles CORS itself. Otherwise it sends the edge's own preflight response, for two
// reasons. Many functions do not support preflight requests and respond with 404 or 405. And the edge's
// errors (function asleep, key missing) should go to the actual request, whose response scripts can read.
type preflightWriter struct {
	http.ResponseWriter
	edgeHeaders []validate.Header // empty if the origin is not allowed; nothing is replaced then
	replaced    bool
}

func (p *preflightWriter) WriteHeader(status int) {
	header := p.Header()
	if _, handlesCORS := header["Access-Control-Allow-Origin"]; status < 200 || handlesCORS || len(p.edgeHeaders) == 0 {
		p.ResponseWriter.WriteHeader(status)
		return
	}
	p.replaced = true
	for name := range header {
		if name != "Connection" { // this header decides whether the connection stays open
			delete(header, name)
		}
	}
	for _, h := range p.edgeHeaders {
		header.Add(h.Name, h.Value)
	}
	p.ResponseWriter.WriteHeader(http.StatusNoContent)
}

func (p *preflightWriter) Write(b []byte) (int, error) {
	if p.replaced {
		return len(b), nil
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (p *preflightWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }
