package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

// healthCheckTimeout is long enough to detect that the queue is not responding.
const healthCheckTimeout = 3 * time.Second

// addHealthIssues adds the health issues to the response of GET /?troubles, if the caller may use the
// operator routes.
func (a *API) addHealthIssues(h *homeResponse, r *http.Request, in *Request) {
	if a.HealthIssues == nil || !in.Caller.Operator || !in.OnInternalListener && !a.InternalOnPublic ||
		!r.URL.Query().Has("troubles") {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), healthCheckTimeout)
	defer cancel()
	issues, known := a.HealthIssues(ctx)
	if !known {
		return
	}
	h.Issues = health.Summarize(issues)
	worst := health.WorstByFunction(issues)
	for i := range h.Functions {
		entry := &h.Functions[i]
		entry.Issue, entry.IssueText = worst[entry.Name].Kind, worst[entry.Name].Text
	}
}
