package storedrequest

import (
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// Limit is a limit on the size of a request body.
type Limit struct {
	Bytes   int64
	Setting string // the setting to name in the error, such as "EDGE_MAX_ASYNC_BODY"; may be empty
}

// SyncLimit returns the body limit of a sync call: the function's limit if it is positive, and otherwise the
// edge's.
func SyncLimit(functionLimit, edgeLimit int64) Limit {
	if functionLimit > 0 {
		return Limit{functionLimit, "SlimFaas/MaxBodySize of this function"}
	}
	return Limit{edgeLimit, "EDGE_MAX_BODY_BYTES, or SlimFaas/MaxBodySize for one function"}
}

// TooLargeProblem returns the error response for a body over the limit.
func (l Limit) TooLargeProblem() problem.Problem {
	detail := fmt.Sprintf("The request body exceeds the limit of %d bytes", l.Bytes)
	if l.Setting != "" {
		detail += " (" + l.Setting + ")"
	}
	return problem.Problem{
		Type:   "urn:slimfaas:body-too-large",
		Title:  "Request body too large",
		Status: http.StatusRequestEntityTooLarge,
		Detail: detail + ".",
	}
}
