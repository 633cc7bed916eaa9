package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// PublicHandler returns the handler of the public port.
func (a *API) PublicHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, false) })
}

// InternalHandler returns the handler of the internal port, which serves the public routes and the
// operator routes.
func (a *API) InternalHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, true) })
}

// SingleRouteHandler returns the handler of a listener that serves only one family.
func (a *API) SingleRouteHandler(family route.Family, h Handler) http.Handler {
	dispatch := func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		w = a.resolveRequest(w, r, info)
		switch {
		case w == nil:
		case info.Family == route.NotBuilt:
			serveNotImplemented(w, r, info)
		case info.Family != family:
			Refuse(w, validate.NotFound())
		case a.authorizeRoute(w, r, info):
			h(w, r, info)
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info := &RequestInfo{}
		a.runHandler(a.beginRequest(w, r, info, false), info, dispatch)
	})
}

func (a *API) serve(w http.ResponseWriter, r *http.Request, onInternalPort bool) {
	info := &RequestInfo{}
	r = a.beginRequest(w, r, info, onInternalPort)
	if a.StallBudget != nil && stall.MayStall(r) {
		a.runHandler(r, info, a.dispatchWithinStallBudget)
		return
	}
	a.runHandler(r, info, a.dispatch)
}

// beginRequest initializes info for r, which has just been read. It returns r with its tracing span attached.
func (a *API) beginRequest(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, onInternalPort bool,
) *http.Request {
	*info = RequestInfo{
		OnInternalPort: onInternalPort,
		ReceivedAt:     time.Now(),
		api:            a,
		writer:         responseWriter{Writer: accesslog.Writer{ResponseWriter: w}, requestHeader: r.Header},
	}
	info.writer.info = info
	switch tag := httpserver.ConnTag(r).(type) {
	case *PortConn:
		info.portConn = tag
	case *projects.Port:
		info.ProjectPort = tag
	}
	if a.Tracer != nil && (info.portConn != nil || !isMonitoringRoute(route.Parse(r.RequestURI).Family)) {
		r, info.span = a.Tracer.StartRequest(r)
	}
	return r
}

// runHandler calls h and then counts and logs the request, even if h panics.
func (a *API) runHandler(r *http.Request, info *RequestInfo, h Handler) {
	responseCompleted := false
	defer func() { a.endRequest(r, info, responseCompleted) }() // handlers abort with a panic
	h(&info.writer, r, info)
	responseCompleted = true
}

// dispatch resolves and authorizes a request, and passes it to the handler of its route family.
//
// Package eventloop bypasses dispatch, and calls resolveRequest and authorize through AdmitSyncCall with a
// cancelled context. Add new checks to authorize so that both paths run them, and make them return as soon as
// the request's context is done.
func (a *API) dispatch(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	w = a.resolveRequest(w, r, info)
	if info.stallStream != nil {
		// Unlike QuotaKey, this tells internal callers apart, so that one cannot displace the others.
		info.stallStream.SetCaller(quota.CallerOf(info.Caller.KeyHolder, info.Caller.Addr))
	}
	if w != nil && a.authorize(w, r, info) {
		a.handlers[info.Family](w, r, info)
	}
}
