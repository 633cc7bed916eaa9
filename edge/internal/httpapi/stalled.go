package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// dispatchWithinStallBudget is dispatch for an HTTP/2 request that may stall. To its handler, an eviction looks
// like a caller that has left. If the handler has not responded by then, the caller is told the reason.
func (a *API) dispatchWithinStallBudget(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	r, stream := a.StallBudget.Open(w, r)
	defer stream.Close()
	info.stallStream = stream
	info.writer.ResponseWriter = &progressWriter{info.writer.ResponseWriter, stream}
	defer func() {
		if !stream.IsEvicted() || info.writer.Status != 0 {
			return
		}
		if cause := recover(); cause != nil && cause != any(http.ErrAbortHandler) {
			panic(cause)
		}
		stream.CloseConnIfCrowded()
		problem.Write(w, problem.Problem{
			Status:     http.StatusServiceUnavailable,
			Type:       problem.TypeFull,
			Title:      "Too many stalled streams",
			RetryAfter: time.Second,
			Detail: "This edge has reached its limit of HTTP/2 streams whose data is waiting to be read " +
				"(EDGE_MAX_STALLED_BYTES), and this caller has the most. The function may have received a part of the " +
				"request. Retry later, or send fewer requests at once.",
		})
	}()
	a.dispatch(w, r, info)
}

// progressWriter tells a stream about its response, which decides its place in the order of eviction.
type progressWriter struct {
	http.ResponseWriter
	stream *stall.Stream
}

func (w *progressWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.stream.RecordResponse()
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *progressWriter) Write(p []byte) (int, error) {
	w.stream.RecordResponse()
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *progressWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
