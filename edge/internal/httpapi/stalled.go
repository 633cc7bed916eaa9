package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/problem"
)

// dispatchWithinStallBudget is dispatch for an HTTP/2 request that may stall. To its handler, an eviction looks
// like a caller that has left. If the handler has not responded by then, the caller is told the reason.
func (a *API) dispatchWithinStallBudget(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	r, stream := a.StallBudget.Open(w, r)
	defer stream.Close()
	info.stallStream = stream
	defer func() {
		if !stream.IsEvicted() || info.writer.Status != 0 {
			return
		}
		if cause := recover(); cause != nil && cause != any(http.ErrAbortHandler) {
			panic(cause)
		}
		stream.CloseConnIfCrowded()
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: problem.TypeFull, Title: "Too many stalled streams",
			RetryAfter: time.Second,
			Detail: "This edge has reached its limit of HTTP/2 streams whose data is waiting to be read " +
				"(EDGE_MAX_STALLED_BYTES), and this caller has the most. The function may have received a part of the " +
				"request. Retry later, or send fewer requests at once.",
		})
	}()
	a.dispatch(w, r, info)
}
