package statusapi

import (
	"context"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// healthCheckTimeout limits the wait for the health issues. It exceeds the health checker's own timeout for
// the queue, so that an unresponsive queue is reported as an issue.
const healthCheckTimeout = 3 * time.Second

// addHealthIssues adds the health issues, and each function's address and summary, to the response of GET /,
// if the request has the query parameter "troubles" and the caller may use the operator routes.
// With the parameter "checks" too, it adds the checks of `slimfaas doctor` instead.
func (h *Home) addHealthIssues(response *statusview.Overview, r *http.Request, info *httpapi.RequestInfo) {
	if h.HealthChecker == nil || !info.Caller.May(access.Operate) || !r.URL.Query().Has("troubles") {
		return
	}
	program := r.URL.Query().Get("program")
	if h.Doctor != nil && r.URL.Query().Has("checks") {
		response.Checks = h.Doctor.Diagnose(r.Context(), program)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), healthCheckTimeout)
	defer cancel()
	issues, ok := h.HealthChecker.IssuesFor(ctx, program)
	if !ok {
		return
	}
	response.Issues = health.SummarizeFor(issues, program)
	worstIssues := health.WorstByFunction(issues)
	response.NowUnixMs = time.Now().UnixMilli()
	summaries := h.HealthChecker.Summaries()
	listeners := dashboard.Listeners{
		Public:       h.PublicListener,
		InternalPort: h.api.InternalPort,
	}
	for i := range response.Functions {
		entry := &response.Functions[i]
		entry.IssueKind = worstIssues[entry.Name].Kind
		entry.IssueText = worstIssues[entry.Name].Text
		entry.FunctionSummary = summaries[entry.Name]
		if f, ok := h.api.FindFunction(entry.Name); ok {
			entry.Address = listeners.AddressOf(f)
			entry.Ports, entry.TCPOnly = portview.FromGrants(f.Record().GetPorts()), f.IsTCPOnly()
			entry.Unreachable = f.Record().GetUnreachableReason()
		}
	}
}
