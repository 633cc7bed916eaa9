package httpapi

import (
	"maps"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

// handleCORS adds the CORS response headers, and returns the writer to use for the response. A preflight
// request for a function is forwarded like any call, and info.IsPreflight is set. handleCORS responds to all
// other preflight requests itself, and then returns true.
func (a *API) handleCORS(
	w http.ResponseWriter, r *http.Request, info *RequestInfo,
) (responseWriter http.ResponseWriter, responded bool) {
	if r.Header["Origin"] == nil {
		return w, false
	}
	a.awaitFunctionTable(r) // routing by host name needs the function table
	requestRoute := a.peekRoute(r, info)
	var policy validate.Cors
	switch {
	case a.PublicData && requestRoute.Family.IsData(), a.isPublicStreamAdministration(requestRoute.Family):
		policy = a.publicDataCors()
	case a.StrictOrigins:
		policy = a.applyStrictCors(r, info, requestRoute)
	default:
		policy = a.corsPolicyOf(a.functionDecidingCORS(r, info, requestRoute), info)
	}
	headers, isPreflight := policy.ResponseHeaders(r.Method, r.Header)
	if requestRoute.Family.ForbidsCrossOrigin() {
		headers = nil // pages of other origins may not use these routes
	}
	if isPreflight && requestRoute.Family == route.Function && r.ContentLength == 0 {
		info.IsPreflight = true
		return &preflightWriter{ResponseWriter: w, fallbackHeaders: headers}, false
	}
	if isPreflight && info.portConn != nil && len(headers) == 0 {
		return w, false // browsers send no body with a preflight, so this is an ordinary request
	}
	if isPreflight && a.StrictOrigins && len(headers) == 0 && !requestRoute.Family.ForbidsCrossOrigin() {
		Refuse(w, validate.OriginNotAllowed())
		return w, true
	}
	for _, h := range headers {
		w.Header().Add(h.Name, h.Value)
	}
	if isPreflight {
		w.WriteHeader(http.StatusNoContent)
	}
	return w, isPreflight
}

// corsPolicyOf returns the origins that the edge allows on a function's routes if the function itself allows none.
// Without StrictOrigins, f may be nil for a route that has no function.
func (a *API) corsPolicyOf(f *replica.Function, info *RequestInfo) validate.Cors {
	switch {
	case a.StrictOrigins:
		return intersectCors(a.functionsControllingAccess(f))
	case f != nil && f.Spec().CorsAllowOrigin != "" && a.CorsIsDefault:
		return validate.NewCors(f.Spec().CorsAllowOrigin)
	case f != nil && f.Spec().CorsAllowOrigin != "":
		return a.Cors.Intersect(validate.NewCors(f.Spec().CorsAllowOrigin))
	case !a.CorsIsDefault:
		return a.Cors
	case a.NoDefaultCors:
		return validate.Cors{}
	case info.portConn != nil:
		// A port stands in for the application, which refuses an origin by omitting the headers.
		return validate.Cors{}
	}
	return validate.DefaultCors()
}

// functionDecidingCORS returns the function that a route calls, or nil. It also returns nil for a private path under
// the function's name, whose 404 must look like that of a function that does not exist.
func (a *API) functionDecidingCORS(r *http.Request, info *RequestInfo, requestRoute route.Route) *replica.Function {
	if !requestRoute.Family.CallsFunction() {
		return nil
	}
	if a.Functions.NamespaceRules().AreApart {
		caller := access.NewPrincipal(a.identifyCaller(r, info).caller, access.Keys{}, access.Settings{}, a.Functions)
		requestRoute.SetName(a.matchName(&requestRoute, r, &caller).name)
	}
	f, ok := a.FindFunction(requestRoute.Name)
	if !ok {
		return nil
	}
	if !requestRoute.RoutedByHost && f.Spec().PathVisibility(requestRoute.Subpath) != function.Public {
		return nil
	}
	return f
}

// peekRoute returns the route of a request that has not been validated yet.
func (a *API) peekRoute(r *http.Request, info *RequestInfo) route.Route {
	if functionName := a.functionForHost(r, a.identifyCaller(r, info), info); functionName != "" {
		return route.ParseForHost(functionName, r.RequestURI)
	}
	if info.ProjectPort != nil {
		return info.ProjectPort.TranslateRoute(route.Parse(r.RequestURI))
	}
	return route.Parse(r.RequestURI)
}

// isSameOrigin reports whether the request's Origin header names the host that it was sent to.
func isSameOrigin(r *http.Request) bool {
	_, authority, _ := strings.Cut(r.Header.Get("Origin"), "://")
	return authority != "" && strings.EqualFold(authority, r.Host)
}

// DeleteCORSHeaders removes the CORS headers that the edge has added to a response.
func DeleteCORSHeaders(header http.Header) {
	maps.DeleteFunc(header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })
}

// preflightWriter passes a function's preflight response through if it has Access-Control-Allow-Origin, which
// shows that the function handles CORS itself. Otherwise it sends the edge's own successful preflight
// response, for two reasons. First, many functions do not support preflight requests and respond with 404 or
// 405. Second, scripts cannot read a failed preflight response, so an error of the edge (function asleep, key
// missing) is more useful as the response to the actual request that follows.
type preflightWriter struct {
	http.ResponseWriter
	fallbackHeaders  []validate.Header // empty if the origin is not allowed; nothing is replaced then
	responseReplaced bool
}

func (p *preflightWriter) WriteHeader(status int) {
	header := p.Header()
	if _, handlesCORS := header["Access-Control-Allow-Origin"]; status < 200 || handlesCORS ||
		len(p.fallbackHeaders) == 0 {
		p.ResponseWriter.WriteHeader(status)
		return
	}
	p.responseReplaced = true
	for name := range header {
		if name != "Connection" { // this header decides whether the connection stays open
			delete(header, name)
		}
	}
	for _, h := range p.fallbackHeaders {
		header.Add(h.Name, h.Value)
	}
	p.ResponseWriter.WriteHeader(http.StatusNoContent)
}

func (p *preflightWriter) Write(b []byte) (int, error) {
	if p.responseReplaced {
		return len(b), nil
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (p *preflightWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }
