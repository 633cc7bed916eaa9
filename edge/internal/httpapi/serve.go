package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
)

// Public is the handler of the public listener.
func (a *API) Public() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, false) })
}

// Internal is the handler of the internal listener, which serves the public routes and the operator routes.
func (a *API) Internal() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, true) })
}

func (a *API) serve(w http.ResponseWriter, r *http.Request, onInternalListener bool) {
	in := &Request{}
	r = a.beginRequest(w, r, in, onInternalListener)
	a.runHandler(r, in, a.dispatch)
}

// beginRequest initializes in for r, which has just been read. It returns r with its tracing span attached.
func (a *API) beginRequest(w http.ResponseWriter, r *http.Request, in *Request, onInternalListener bool) *http.Request {
	*in = Request{
		OnInternalListener: onInternalListener, Start: time.Now(),
		writer: responseWriter{Writer: accesslog.Writer{ResponseWriter: w}, requestHeader: r.Header},
	}
	if a.Tracer != nil && !isMonitoringRoute(route.Parse(r.RequestURI).Family) {
		r, in.span = a.Tracer.StartRequest(r)
	}
	return r
}

// runHandler calls h and then records the request, even if h panics.
func (a *API) runHandler(r *http.Request, in *Request, h Handler) {
	completed := false
	defer func() { a.endRequest(r, in, completed) }() // an aborted response is a panic
	h(&in.writer, r, in)
	completed = true
}

// dispatch resolves and authorizes a request, and passes it to the handler of its route family. The event
// loop runs the same checks through Admit. A new check therefore belongs in authorize, and must stop blocking
// when the request's context is done.
func (a *API) dispatch(w http.ResponseWriter, r *http.Request, in *Request) {
	w = a.resolveRequest(w, r, in)
	if w != nil && a.authorize(w, r, in) {
		a.handlers[in.Family](w, r, in)
	}
}
