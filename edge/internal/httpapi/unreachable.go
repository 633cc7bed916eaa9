package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// checkReachable refuses a call that no edge could deliver. An async one would keep the function awake for nothing.
func checkReachable(w http.ResponseWriter, info *RequestInfo) bool {
	isCall := info.Family == route.Function || info.Family == route.AsyncFunction
	if !isCall || info.Function == nil || info.Function.Record().GetUnreachableReason() == "" {
		return true
	}
	problem.Write(w, UnreachableProblem(info.Function, info))
	return false
}

// UnreachableProblem is the response to a call of a function that edges cannot connect to.
func UnreachableProblem(f *replica.Function, info *RequestInfo) problem.Problem {
	return problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   "urn:slimfaas:broken-function",
		Title:  "Function is unreachable",
		Detail: f.Name() + " cannot be called, because " + f.Record().GetUnreachableReason() + ". " +
			info.ExplainCommand(f.Name()) + " shows its state.",
	}
}
