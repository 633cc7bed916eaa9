package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// Refuse writes a validate.Refusal as an application/problem+json response.
func Refuse(w http.ResponseWriter, refusal validate.Refusal) {
	if len(refusal.Allow) > 0 {
		w.Header().Set("Allow", strings.Join(refusal.Allow, ", "))
	}
	problem.Write(w, problem.Problem{
		Type:   "urn:slimfaas:" + refusal.Type,
		Title:  refusal.Title,
		Status: refusal.Status,
		Detail: refusal.Detail,
	})
}

// WriteBadRequest responds with 400.
func WriteBadRequest(w http.ResponseWriter, detail string) {
	Refuse(w, validate.Refusal{Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request", Detail: detail})
}

// WriteNotImplemented responds with 501 to a route that is recognized but not implemented.
func WriteNotImplemented(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.Problem{
		Type:   "urn:slimfaas:not-yet",
		Title:  "Not implemented",
		Status: http.StatusNotImplemented,
		Detail: detail,
	})
}

// RefuseOverQuota responds with 429 to a caller who has reached the per-caller limit of a resource.
// resourceName is a plural, such as "upgraded connections".
func RefuseOverQuota(w http.ResponseWriter, resourceName string) {
	problem.Write(w, problem.Problem{
		Status:     http.StatusTooManyRequests,
		Type:       "urn:slimfaas:caller-limit",
		Title:      "Per-caller limit reached",
		RetryAfter: time.Second,
		Detail: "This caller has reached its share of the edge's capacity for " + resourceName + " (EDGE_CALLER_PERCENT). " +
			"The request was not processed. Retry after other requests have finished.",
		Extra: map[string]any{"outcome": "none"},
	})
}

// RefuseFunctionTableNotSynced responds with 503 because this edge has just started and has not received the function
// table.
func RefuseFunctionTableNotSynced(w http.ResponseWriter) {
	problem.Write(w, problem.Problem{
		RetryAfter: time.Second,
		Type:       "urn:slimfaas:no-table",
		Title:      "Edge is starting",
		Status:     http.StatusServiceUnavailable,
		Detail:     "This edge has not loaded the function table yet. Retry in a second.",
	})
}

// RefuseAccess responds to a request whose action the policy has denied.
func RefuseAccess(w http.ResponseWriter, action access.Action, decision access.Decision) {
	switch {
	case decision == access.DenyNoKey:
		refuseMissingKey(w, action)
	case decision == access.DenyKeyHolder:
		Refuse(w, validate.Refusal{
			Status: http.StatusForbidden,
			Type:   "key-not-for-this",
			Title:  "API key not authorized",
			Detail: "This API key may not call the function. Use a key whose name is listed in the function's " +
				"SlimFaas/RequireKey annotation.",
		})
	case decision == access.DenyOtherAddress:
		refusal := validate.NotFound()
		refusal.Detail = "This function has a host name or a Service of its own, and serves external callers only there."
		Refuse(w, refusal)
	case action == access.UseData:
		problem.Write(w, data.NotFound())
	case action == access.UseStreams:
		streams.WriteProblem(w, streams.NotFound())
	default:
		Refuse(w, validate.NotFound())
	}
}

func refuseMissingKey(w http.ResponseWriter, action access.Action) {
	detail := "Send an API key in the SlimFaas-Api-Key header or as Authorization: Bearer. The operator of this " +
		"installation issues keys (EDGE_API_KEYS_FILE)."
	if action == access.RegisterWorker {
		detail = "An external worker must send an API key from EDGE_API_KEYS_FILE, as ws://name:key@host/ws or as ?key=. " +
			"EDGE_WORKERS lists the function names that each key may register."
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="slimfaas"`)
	Refuse(w, validate.Refusal{
		Status: http.StatusUnauthorized,
		Type:   "key-required",
		Title:  "API key required",
		Detail: detail,
	})
}

// PausedProblem is the error response to a request for a function that is paused, or depends on a paused
// function.
func PausedProblem(f *replica.Function, info *RequestInfo) problem.Problem {
	p := problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   problem.TypePaused,
		Title:  "Function paused",
		Detail: "An operator has paused " + f.Name() + " for maintenance. Async calls are accepted, and wait until " +
			info.suggester().Command("resume", f.Name()) + ".",
	}
	if pausedFunction := f.PausedBy(); pausedFunction != "" && pausedFunction != f.Name() {
		if !info.Caller.May(access.SeeDependencies) {
			pausedFunction = "another function"
		}
		p.Title = "Dependency paused"
		p.Detail = f.Name() + " cannot start: it depends on " + pausedFunction + ", which an operator has paused."
	}
	return p
}
