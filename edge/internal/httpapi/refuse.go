package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// Refuse writes a validate.Refusal as an application/problem+json response.
func Refuse(w http.ResponseWriter, refusal validate.Refusal) {
	if len(refusal.Allow) > 0 {
		w.Header().Set("Allow", strings.Join(refusal.Allow, ", "))
	}
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:" + refusal.Type, Title: refusal.Title, Status: refusal.Status, Detail: refusal.Detail,
	})
}

func writeBadRequest(w http.ResponseWriter, detail string) {
	Refuse(w, validate.Refusal{Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request", Detail: detail})
}

// WriteNotImplemented responds with 501 to a route that is recognized but not implemented.
func WriteNotImplemented(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:not-yet", Title: "Not built yet", Status: http.StatusNotImplemented, Detail: detail,
	})
}

// RefuseOverQuota responds with 429 to a caller who has reached the per-caller limit of a resource.
// resourceName is a plural, such as "upgraded connections".
func RefuseOverQuota(w http.ResponseWriter, resourceName string) {
	problem.Write(w, problem.Problem{
		Status: http.StatusTooManyRequests, Type: "urn:slimfaas:caller-limit", Title: "You use as much as one caller may",
		RetryAfter: time.Second,
		Detail: "Of " + resourceName + " one caller may have EDGE_CALLER_PERCENT of all that this edge allows. " +
			"Nothing was done with this request; let others end first.",
		Extra: map[string]any{"outcome": "none"},
	})
}

// refuseFunctionTableNotSynced responds with 503 because this edge has just started and has not received the
// function table, the scaler's list of functions and replicas.
func refuseFunctionTableNotSynced(w http.ResponseWriter) {
	problem.Write(w, problem.Problem{
		RetryAfter: time.Second,
		Type:       "urn:slimfaas:no-table", Title: "The edge is starting", Status: http.StatusServiceUnavailable,
		Detail: "This edge has not read the function table yet, so it cannot tell which functions exist. " +
			"Try again in a second.",
	})
}
