package httpapi

import (
	"context"
	"net/http"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
)

// troublesWithin is long enough to find out that the queue does not answer.
const troublesWithin = 3 * time.Second

// addTroubles answers `GET /?troubles` for callers who may read /live. All others get the list
// without troubles.
func (a *API) addTroubles(h *home, r *http.Request, in *Request) {
	if a.Troubles == nil || !in.Caller.Operator || !in.Inside && !a.InternalOnPublic || !r.URL.Query().Has("troubles") {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), troublesWithin)
	defer cancel()
	found, known := a.Troubles(ctx)
	if !known {
		return
	}
	h.Troubles = health.Short(found)
	worst := health.Worst(found)
	for i := range h.Functions {
		line := &h.Functions[i]
		line.Trouble, line.TroubleText = worst[line.Name].Kind, worst[line.Name].Text
	}
}
