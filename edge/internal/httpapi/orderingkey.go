package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadOrderingKey returns the hash of the request's ordering key, or 0 if it has none. If ok is false, it has refused
// the request.
func (a *API) ReadOrderingKey(w http.ResponseWriter, r *http.Request, info *RequestInfo) (hash uint64, ok bool) {
	key, err := storedrequest.ParseOrderingKey(r.Header)
	if err != nil {
		WriteBadRequest(w, err.Error()+".")
		return 0, false
	}
	if key == "" {
		return 0, true
	}
	if info.Caller.KeyHolder == "" {
		a.AwaitAddress(r, info) // or the first calls of a new replica would be ordered with those of anonymous callers
	}
	hash, ok = info.Caller.OrderingKey(key)
	if !ok {
		w.Header().Set(HeaderOutcome, "none")
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "Nothing was stored: ordering keys belong to the caller's "+
			"namespace, which the edge cannot determine at the moment. Retry the request.")
		p.Extra = map[string]any{"outcome": "none"}
		problem.Write(w, p)
	}
	return hash, ok
}

// ConfirmOrderingKey repeats the ordering key of a request that the queue has stored, if it has one.
func ConfirmOrderingKey(w http.ResponseWriter, r *http.Request) {
	if values := r.Header[storedrequest.HeaderOrderingKey]; len(values) > 0 {
		w.Header()[wire.HeaderOrderingKey] = []string{values[0]}
		exposeHeaders(w.Header(), wire.HeaderOrderingKey)
	}
}

// WarnAboutOrderingKey tells a caller that has sent an ordering key that the route keeps no order.
func WarnAboutOrderingKey(w http.ResponseWriter, r *http.Request) {
	if r.Header[storedrequest.HeaderOrderingKey] != nil {
		AddWarning(w, "%s is ignored: it applies only to async calls and stream messages", wire.HeaderOrderingKey)
	}
}
