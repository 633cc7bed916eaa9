package httpapi

import (
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// HandleHealth registers /health and /ready, which respond as in SlimFaas for .NET. ready returns nil if the
// edge is ready. If metrics is not nil, it serves /metrics.
func (a *API) HandleHealth(ready func() error, metrics http.Handler) {
	a.Handle(route.Health, func(w http.ResponseWriter, _ *http.Request, _ *Request) { writeText(w, http.StatusOK, "OK") })
	a.Handle(route.Ready, func(w http.ResponseWriter, _ *http.Request, _ *Request) {
		if ready() != nil { // only the admin listener gives the reason
			writeText(w, http.StatusServiceUnavailable, "NOT_READY")
			return
		}
		writeText(w, http.StatusOK, "READY")
	})
	if metrics != nil {
		a.Handle(route.Metrics, func(w http.ResponseWriter, r *http.Request, _ *Request) { metrics.ServeHTTP(w, r) })
	}
}

func writeText(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body) // fails only if the caller is gone
}

// RefuseOverQuota refuses a caller who has reached the per-caller limit of a resource. what names the
// resource, in the plural.
func RefuseOverQuota(w http.ResponseWriter, what string) {
	problem.Write(w, problem.Problem{
		Status: http.StatusTooManyRequests, Type: "urn:slimfaas:caller-limit", Title: "You use as much as one caller may", RetryAfter: time.Second,
		Detail: "Of " + what + " one caller may have EDGE_CALLER_PERCENT of all that this edge allows. Nothing was done with this request; let others end first.",
		Extra:  map[string]any{"outcome": "none"},
	})
}

// refuseNotSynced refuses a request because this edge has not read the function table yet.
func refuseNotSynced(w http.ResponseWriter) {
	problem.Write(w, problem.Problem{
		RetryAfter: time.Second,
		Type:       "urn:slimfaas:no-table", Title: "The edge is starting", Status: http.StatusServiceUnavailable,
		Detail: "This edge has not read the function table yet, so it cannot tell which functions exist. Try again in a second.",
	})
}
