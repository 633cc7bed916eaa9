package httpapi

import (
	"maps"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// cors adds the headers by which a browser lets pages of other origins read the answer. A preflight
// for a function goes to the function like any call: then in.Preflight is set, and the answer must
// be written to out. cors answers all other preflights itself and sets done.
func (a *API) cors(w http.ResponseWriter, r *http.Request, in *Request) (out http.ResponseWriter, done bool) {
	if r.Header["Origin"] == nil {
		return w, false
	}
	a.awaitTable(r) // the table has the functions' host names
	rt, policy := a.routeOf(r, in), a.Cors
	switch {
	case a.public && dataTables[rt.Family] != 0:
		policy = a.publicDataCors()
	case a.StrictOrigins:
		policy = a.strictCors(r, in, rt)
	}
	headers, preflight := policy.Answer(r.Method, r.Header)
	if rt.Family.NoPages() {
		headers = nil // pages of other origins may not use these routes
	}
	if preflight && rt.Family == route.Function && r.ContentLength == 0 {
		in.Preflight = true
		return &preflightWriter{ResponseWriter: w, ours: headers}, false
	}
	if preflight && a.StrictOrigins && len(headers) == 0 && !rt.Family.NoPages() {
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

// routeOf returns the route of a request that has not passed the gate yet.
func (a *API) routeOf(r *http.Request, in *Request) route.Route {
	if owner := a.owner(r, a.judge(r, in), in.Inside); owner != "" {
		return route.Own(owner, r.RequestURI)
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

// preflightWriter passes on a function's answer to a preflight if the answer has
// Access-Control-Allow-Origin: such a function handles CORS itself. Otherwise the edge's own answer
// is sent, for two reasons. Many functions know nothing of preflights and answer 404 or 405. And
// the edge's refusals (asleep, no key) belong to the request after the preflight, whose answer
// scripts can read.
type preflightWriter struct {
	http.ResponseWriter
	ours     []validate.Header // empty: the origin is allowed nothing, and the answer is unchanged
	replaced bool
}

func (p *preflightWriter) WriteHeader(status int) {
	header := p.Header()
	if _, its := header["Access-Control-Allow-Origin"]; status < 200 || its || len(p.ours) == 0 {
		p.ResponseWriter.WriteHeader(status)
		return
	}
	p.replaced = true
	for name := range header {
		if name != "Connection" { // this header decides whether the connection stays open
			delete(header, name)
		}
	}
	for _, h := range p.ours {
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
