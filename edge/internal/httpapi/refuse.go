package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// Refuse writes a validate.Refusal as an application/problem+json response.
func Refuse(w http.ResponseWriter, refused validate.Refusal) {
	if len(refused.Allow) > 0 {
		w.Header().Set("Allow", strings.Join(refused.Allow, ", "))
	}
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:" + refused.Type, Title: refused.Title, Status: refused.Status, Detail: refused.Detail,
	})
}

func badRequest(w http.ResponseWriter, detail string) {
	Refuse(w, validate.Refusal{Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request", Detail: detail})
}

// NotImplemented responds with 501 to a route that is recognized but not implemented.
func NotImplemented(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:not-yet", Title: "Not built yet", Status: http.StatusNotImplemented, Detail: detail,
	})
}

// RefuseOverQuota refuses a caller who has reached the per-caller limit of a resource. what names the
// resource, in the plural.
func RefuseOverQuota(w http.ResponseWriter, what string) {
	problem.Write(w, problem.Problem{
		Status: http.StatusTooManyRequests, Type: "urn:slimfaas:caller-limit", Title: "You use as much as one caller may",
		RetryAfter: time.Second,
		Detail: "Of " + what + " one caller may have EDGE_CALLER_PERCENT of all that this edge allows. " +
			"Nothing was done with this request; let others end first.",
		Extra: map[string]any{"outcome": "none"},
	})
}

// refuseNotSynced refuses a request because this edge has not read the function table yet.
func refuseNotSynced(w http.ResponseWriter) {
	problem.Write(w, problem.Problem{
		RetryAfter: time.Second,
		Type:       "urn:slimfaas:no-table", Title: "The edge is starting", Status: http.StatusServiceUnavailable,
		Detail: "This edge has not read the function table yet, so it cannot tell which functions exist. " +
			"Try again in a second.",
	})
}
