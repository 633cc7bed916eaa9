package asyncapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// checkDelayAllowed reports whether the caller may request a delay, and refuses the request if not. If
// API keys are configured, callers without one are limited to MaxKeylessDelay, so that they cannot fill the
// queue with calls that are not due for weeks.
func (a Routes) checkDelayAllowed(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, delay time.Duration,
) bool {
	if a.MaxKeylessDelay <= 0 || delay <= a.MaxKeylessDelay {
		return true
	}
	if info.Caller.May(access.DelayFreely) || a.api.FindLocalProcess(r, info) {
		return true
	}
	httpapi.Refuse(w, validate.Refusal{
		Status: http.StatusForbidden,
		Type:   "key-required",
		Title:  "API key required for this delay",
		Detail: "Without an API key, SlimFaas-Delay is limited to " +
			userinput.FormatDuration(a.MaxKeylessDelay.Round(time.Second)) +
			" (EDGE_KEYLESS_MAX_DELAY). Send a key in the SlimFaas-Api-Key header or as Authorization: Bearer.",
	})
	return false
}

// limitNames describes the queue's limits to callers.
var limitNames = map[wire.QueueLimit]string{
	wire.QueueLimit_QUEUE_LIMIT_CALLS:   "unfinished calls (QUEUE_MAX_UNFINISHED)",
	wire.QueueLimit_QUEUE_LIMIT_BYTES:   "bytes on disk",
	wire.QueueLimit_QUEUE_LIMIT_KEYS:    "idempotency keys (QUEUE_MAX_IDEMPOTENCY_KEYS)",
	wire.QueueLimit_QUEUE_LIMIT_UPLOADS: "bytes of unfinished uploads (QUEUE_MAX_UPLOAD_BYTES)",
}

// queueFullDetail returns the error message for a call that the queue rejected because it is full. err must
// be the EnqueueError itself, not an error that wraps it.
func queueFullDetail(err error, hasIdempotencyKey bool) string {
	var reason wire.Reason
	var limit wire.QueueLimit
	if refusal, ok := err.(interface {
		Reason() wire.Reason
		Limit() wire.QueueLimit
	}); ok {
		reason = refusal.Reason()
		limit = refusal.Limit()
	}
	name, isKnown := limitNames[limit]
	name = cmp.Or(name, "calls, bytes or idempotency keys")
	var text string
	switch reason {
	case wire.Reason_REASON_DISK:
		return "The call was not enqueued: " + httpapi.ReasonDiskFull
	case wire.Reason_REASON_FUNCTION:
		text = "the function has used its quota (QUEUE_SHARE_PERCENT) of the queue's " + name
	case wire.Reason_REASON_OUTSIDE:
		text = "callers without an API key have used their shared quota (QUEUE_SHARE_PERCENT) of the queue's " + name
	default:
		text = "the queue has reached its limit of " + name
	}
	text = "The call was not enqueued: " + text + ". Retry later"
	if hasIdempotencyKey && (!isKnown || limit == wire.QueueLimit_QUEUE_LIMIT_KEYS) {
		text += ", or without " + storedrequest.HeaderIdempotencyKey
	}
	return text + "."
}

// checkCallFitsWorkers lowers the body limit of an async call to what the function's workers accept. If
// Content-Length exceeds it, it refuses the request and returns false.
func checkCallFitsWorkers(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) bool {
	maxMessageBytes := info.Function.Spec().MaxMessage
	if maxMessageBytes == 0 {
		return true
	}
	if limit := httpapi.WorkerBodyLimit(maxMessageBytes, r); limit.Bytes < info.BodyLimit.Bytes {
		info.BodyLimit = limit
	}
	if r.ContentLength > info.BodyLimit.Bytes {
		problem.Write(w, info.BodyLimit.TooLargeProblem())
		return false
	}
	return true
}
