package streams

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The fields that SlimFaas for .NET has in its error responses. Every problem of a stream route has them too.
const (
	fieldError    = "Error"
	fieldEarliest = "EarliestMessageId"
)

// WithErrorFields returns p with the fields Error and EarliestMessageId. By default, Error repeats the detail, and
// EarliestMessageId is null.
func WithErrorFields(p problem.Problem) problem.Problem {
	extra := map[string]any{fieldError: cmp.Or(p.Detail, p.Title), fieldEarliest: nil}
	maps.Copy(extra, p.Extra)
	p.Extra = extra
	return p
}

// BadRequest returns a 400. errorText is the text of SlimFaas for .NET, which clients may compare.
func BadRequest(errorText, detail string) problem.Problem {
	return problem.Problem{
		Status: http.StatusBadRequest,
		Type:   "urn:slimfaas:bad-request",
		Title:  "Bad request",
		Detail: detail,
		Extra:  map[string]any{fieldError: errorText},
	}
}

// InvalidName returns the problem for a name that SplitName rejects.
func InvalidName() problem.Problem {
	return BadRequest("Invalid Stream name.", "A stream's name must consist of "+NameRule+".")
}

// NotFound returns the problem for a missing stream. A caller without access gets the same one, so that it cannot tell
// which streams exist.
func NotFound() problem.Problem {
	return problem.FromCode(wire.Code_CODE_NOT_FOUND,
		"This stream does not exist, or the caller may not access it. A private stream is only for internal callers in "+
			"its namespace. Unless EDGE_STREAMS_VISIBILITY is Public, only internal callers may read streams, and only "+
			"operators may change them.")
}

// Gone returns the problem for a message that has left its stream. earliestID is nil if the stream is empty.
func Gone(earliestID *string) problem.Problem {
	return problem.Problem{
		Status: http.StatusGone,
		Type:   "urn:slimfaas:message-expired",
		Title:  "Message expired",
		Detail: "This position is no longer in the stream: the message has expired, the stream was deleted and " +
			"created again, or the queue was restored from a backup that is older than the message. " +
			"EarliestMessageId is the oldest message that is left.",
		Extra: map[string]any{fieldEarliest: earliestID},
	}
}

// TooLarge returns the problem for a body of more than maxBytes.
func TooLarge(maxBytes int64) problem.Problem {
	return problem.Problem{
		Status: http.StatusRequestEntityTooLarge,
		Type:   "urn:slimfaas:body-too-large",
		Title:  "Request body too large",
		Detail: fmt.Sprintf("A message is limited to %d bytes. Store larger content with POST /data/files, and publish "+
			"its ID.", maxBytes),
	}
}

// Unavailable returns the problem for a request that had no effect because the queue cannot serve it now.
func Unavailable(reason string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "Nothing was changed: "+reason)
	p.Extra = map[string]any{"outcome": "none"}
	return p
}

// Full returns the problem for a request that had no effect because a limit is reached.
func Full(reason string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_FULL, "Nothing was changed: "+reason)
	p.Extra = map[string]any{"outcome": "none"}
	return p
}

// OutcomeUnknown returns the problem for a change that the queue may or may not have applied.
func OutcomeUnknown(advice string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_UNKNOWN,
		"The queue did not confirm the request, so it may or may not have been applied. "+advice)
	p.Extra = map[string]any{"outcome": "unknown"}
	return p
}

// WriteProblem writes p as the response of a stream route. Its "outcome" field is repeated in the Outcome header.
func WriteProblem(w http.ResponseWriter, p problem.Problem) {
	if outcome, ok := p.Extra["outcome"].(string); ok {
		w.Header().Set("Outcome", outcome)
	}
	problem.Write(w, WithErrorFields(p))
}
