package httpapi

import (
	"maps"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// AdmitSyncCall validates and authorizes a request to the public port, and fills in info. It is for
// package eventloop, which proxies simple sync calls without a goroutine per connection and so must never
// block. The context of r must already be cancelled, which makes every check that could wait return at once.
//
// If r is an authorized sync call, AdmitSyncCall returns the request to forward, and the event loop must
// later call EndAdmittedCall or ContinueAdmittedCall. Otherwise it returns nil without updating metrics or
// logs. The event loop then discards what was written to w, and passes the raw request to PublicHandler.
func (a *API) AdmitSyncCall(w http.ResponseWriter, r *http.Request, info *RequestInfo) *http.Request {
	if !a.FunctionTable.Synced() || a.LoadShedder.IsShedding() {
		return nil
	}
	// The event loop serves only the public port, so onInternalPort is false.
	r = a.beginRequest(w, r, info, false)
	// resolveRequest returns nil if it has responded, and a different writer for a CORS preflight request.
	// The event loop can handle neither.
	if a.resolveRequest(&info.writer, r, info) != &info.writer {
		return nil
	}
	if !a.authorize(&info.writer, r, info) || info.Family != route.Function {
		return nil
	}
	return r
}

// EndAdmittedCall counts and logs an admitted request whose response the event loop has relayed.
// responseCompleted is false if the response was aborted.
func (a *API) EndAdmittedCall(r *http.Request, info *RequestInfo, status int, bodyBytes int64, responseCompleted bool) {
	info.writer.Status = status
	info.writer.BodyBytes = bodyBytes
	a.endRequest(r, info, responseCompleted)
}

// ContinueAdmittedCall runs h for an admitted request that the event loop cannot finish without blocking, and
// then counts and logs the request. w replaces the writer that was given to AdmitSyncCall.
func (a *API) ContinueAdmittedCall(w http.ResponseWriter, r *http.Request, info *RequestInfo, h Handler) {
	maps.Copy(w.Header(), info.writer.Header())
	info.writer.ResponseWriter = w
	a.runHandler(info.span.Attach(r), info, h) // the server has given r a new context
}
