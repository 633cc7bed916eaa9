package httpapi

import (
	"maps"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// Admit runs the checks of the public listener on behalf of the event loop, and fills in the Request. The
// context of r must already be cancelled, so that no check blocks.
//
// If r is an authorized sync call, Admit returns the request to forward, and the caller must then call End or
// Continue. Otherwise it returns nil and has counted nothing: the caller discards what was written to w, and
// passes the raw request to the Public handler.
func (a *API) Admit(w http.ResponseWriter, r *http.Request, in *Request) *http.Request {
	if !a.Synced() || a.Shed.IsShedding() {
		return nil
	}
	r = a.beginRequest(w, r, in, false)
	if a.resolveRequest(&in.writer, r, in) != &in.writer {
		return nil
	}
	in.reusable = a.Tracer == nil && len(w.Header()) == 0
	if a.StrictOrigins && (in.exception.host != "" || r.Header["Origin"] != nil) {
		in.reusable = false // the result depends on annotations, which may change
	}
	if !a.authorize(&in.writer, r, in) || in.Family != route.Function {
		return nil
	}
	return r
}

// AdmitAgain is a faster Admit for a request whose header is identical to that of r, the previous admitted
// request on the same connection. It reuses the result of resolveRequest and only repeats authorize. If it
// returns false, the caller must parse the request again and call Admit with a new writer.
func (a *API) AdmitAgain(w http.ResponseWriter, r *http.Request, in *Request) bool {
	if !in.reusable || a.Shed.IsShedding() || in.inputs != a.currentInputs(r, in.inputs.identity, false) {
		return false
	}
	in.Start, in.writer.ResponseWriter, in.writer.Status, in.writer.Bytes = time.Now(), w, 0, 0
	return a.authorize(&in.writer, r, in) && in.Family == route.Function
}

// MarkModified records that a handler has modified the http.Request, so that AdmitAgain does not reuse it.
func (in *Request) MarkModified() { in.reusable = false }

// End counts and logs an admitted request whose response the event loop has sent. bytes is the size of the
// response body.
func (a *API) End(r *http.Request, in *Request, status, bytes int) {
	in.writer.Status, in.writer.Bytes = status, int64(bytes)
	a.endRequest(r, in, true)
}

// Continue runs h for an admitted request that the event loop has handed back to a goroutine, and then counts
// and logs the request. w replaces the writer that was given to Admit.
func (a *API) Continue(w http.ResponseWriter, r *http.Request, in *Request, h Handler) {
	maps.Copy(w.Header(), in.writer.Header())
	in.writer.ResponseWriter = w
	a.runHandler(r, in, h)
}
