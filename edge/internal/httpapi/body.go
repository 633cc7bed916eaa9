package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// enforceBodyLimit limits how much of the request body can be read. If Content-Length already exceeds the limit, it
// refuses the request and returns false.
func (a *API) enforceBodyLimit(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	functionMaxBytes := int64(0)
	if info.Function != nil {
		functionMaxBytes = info.Function.Spec().MaxBodySize
	}
	info.BodyLimit = storedrequest.SyncLimit(functionMaxBytes, a.MaxBodyBytes)
	if familyLimit, ok := a.bodyLimits[info.Family]; ok && familyLimit.Bytes < info.BodyLimit.Bytes {
		info.BodyLimit = familyLimit
	}
	maxBytes := info.BodyLimit.Bytes
	if r.ContentLength > maxBytes {
		if r.ProtoMajor == 1 {
			w.Header().Set("Connection", "close") // otherwise net/http would drain the body
		}
		problem.Write(w, info.BodyLimit.TooLargeProblem())
		return false
	}
	isDefaultLimit := functionMaxBytes <= 0 && !a.MaxBodyBytesIsExplicit
	if isDefaultLimit && info.writer.isGRPC {
		body := &storedrequest.LiftableBody{ReadCloser: r.Body, MaxBytes: maxBytes}
		r.Body = body
		info.LiftBodyLimit = body.Lift
		return true
	}
	// BodyOf returns the body if the server has already buffered all of it. Its length was checked above.
	if r.Body != http.NoBody && http1.BodyOf(r) == nil {
		// MaxBytesReader needs the server's own writer to close the connection when the limit is exceeded.
		r.Body = http.MaxBytesReader(httpserver.BaseWriter(info.writer.ResponseWriter), r.Body, maxBytes)
	}
	return true
}

// RefuseBody writes the response for an error from reading a request body, or from reserving memory for it.
func RefuseBody(w http.ResponseWriter, r *http.Request, err error, limit storedrequest.Limit) {
	switch {
	case errors.Is(err, storedrequest.ErrTooLarge):
		problem.Write(w, limit.TooLargeProblem())
	case errors.Is(err, storedrequest.ErrBudgetExhausted):
		refuseOverBudget(w)
	case errors.Is(err, storedrequest.ErrCallerQuota):
		RefuseOverQuota(w, "buffered requests")
	case errors.Is(err, os.ErrDeadlineExceeded): // checked first, because net/http then cancels the context too
		Refuse(w, validate.Refusal{
			Status: http.StatusRequestTimeout,
			Type:   "body-too-slow",
			Title:  "Request body too slow",
			Detail: "The request body stalled or arrived too slowly. The request was not processed. Send it again.",
		})
	case r.Context().Err() != nil:
		panic(http.ErrAbortHandler) // the caller has gone
	default:
		Refuse(w, validate.Refusal{
			Status: http.StatusBadRequest,
			Type:   "bad-request",
			Title:  "Bad request",
			Detail: "The request body was incomplete or malformed. The request was not processed.",
		})
	}
}

// refuseOverBudget refuses a request because the edge's memory budget for request bodies is exhausted.
func refuseOverBudget(w http.ResponseWriter) {
	p := problem.FromCode(wire.Code_CODE_FULL,
		"This edge has reached its limit of buffered requests (EDGE_ASYNC_TAKING, EDGE_ASYNC_TAKING_BYTES). The request "+
			"was not processed. Retry later.")
	w.Header().Set(HeaderOutcome, "none")
	p.Extra = map[string]any{"outcome": "none"}
	problem.Write(w, p)
}

// InlineBodyLimit returns the size in bytes of the largest body that fits into a single queue command,
// together with the largest allowed header and URI.
func InlineBodyLimit(limits validate.Limits) int64 {
	const overhead = 8 << 10 // header fields added by the edge, and the encoding
	return min(wire.MaxInlineBody, wire.MaxPayload-int64(limits.MaxHeaderBytes+limits.MaxURIBytes)-overhead)
}

// WorkerBodyLimit returns the body limit for r, given that the whole request must fit into a WebSocket
// message of maxMessageBytes.
func WorkerBodyLimit(maxMessageBytes int64, r *http.Request) storedrequest.Limit {
	return storedrequest.Limit{
		Bytes: protocol.MaxBodySize(maxMessageBytes, r.Host, r.RequestURI, r.Header),
		Setting: fmt.Sprintf("the worker's message limit is %d bytes; if its client supports more, add ?maxMessage=BYTES "+
			"to the worker's URL", maxMessageBytes),
	}
}
