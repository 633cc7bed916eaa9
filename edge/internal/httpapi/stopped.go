package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/function"
)

// StoppedProblem is the error response to a request for a function that was stopped manually, or depends on one that
// was.
func StoppedProblem(f *replica.Function, info *RequestInfo) problem.Problem {
	p := problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   problem.TypeNoReplica,
		Title:  "Function stopped",
		Detail: f.Name() + " was stopped manually, and no request starts it.",
	}
	if dependency := f.Record().GetStoppedBy(); dependency != "" && dependency != f.Name() {
		p.Title = "Dependency stopped"
		if !info.Caller.May(access.SeeDependencies) {
			p.Detail = f.Name() + " cannot start: it depends on another function, which was stopped manually."
			return p
		}
		p.Detail = f.Name() + " cannot start: it depends on " + dependency + ", which was stopped manually."
	}
	p.Detail += " An operator can start it with " + function.HowToStartStopped + "."
	return p
}
