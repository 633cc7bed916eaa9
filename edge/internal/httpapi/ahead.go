package httpapi

import (
	"maps"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// Admit applies the rules of the public listener to a request for the event loop, and writes the result to in. The
// context of r must have ended, so that no rule waits.
//
// The result is the admitted sync call, and End or Continue has to follow. Nil: the request is something else. Nothing
// was counted then: drop what was written to w, and give the request's bytes to Public.
func (a *API) Admit(w http.ResponseWriter, r *http.Request, in *Request) *http.Request {
	if !a.Synced() || a.Shed.Refusing() {
		return nil
	}
	r = a.begin(w, r, in, false)
	if a.read(&in.noted, r, in) != &in.noted {
		return nil
	}
	in.again = a.Tracer == nil && len(w.Header()) == 0
	if a.StrictOrigins && (in.exception.host != "" || r.Header["Origin"] != nil) {
		in.again = false // the result depends on annotations, which may change
	}
	if !a.permit(&in.noted, r, in) || in.Family != route.Function {
		return nil
	}
	return r
}

// AdmitAgain is Admit for a request that has the same head, on the same connection, as the admitted request r.
// AdmitAgain skips API.read and calls API.permit. False: parse the request anew, and ask Admit with a new writer.
func (a *API) AdmitAgain(w http.ResponseWriter, r *http.Request, in *Request) bool {
	if !in.again || a.Shed.Refusing() || in.basis != a.basis(r, in.basis.judged, false) {
		return false
	}
	in.Began, in.noted.ResponseWriter, in.noted.Status, in.noted.Bytes = time.Now(), w, 0, 0
	return a.permit(&in.noted, r, in) && in.Family == route.Function
}

// Changed says that a handler has changed the request, so that AdmitAgain must not use the request.
func (in *Request) Changed() { in.again = false }

// End counts and logs a request of Admit that got an answer with so many bytes of body.
func (a *API) End(r *http.Request, in *Request, status, bytes int) {
	in.noted.Status, in.noted.Bytes = status, int64(bytes)
	a.end(r, in, true)
}

// Continue lets a handler answer a request of Admit to another writer, and ends the request.
func (a *API) Continue(w http.ResponseWriter, r *http.Request, in *Request, h Handler) {
	maps.Copy(w.Header(), in.noted.Header())
	in.noted.ResponseWriter = w
	a.finish(r, in, h)
}
