package dispatch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// defaultAttemptTimeout limits an attempt, one delivery of a queued call, when the function sets no
	// timeout or no longer exists.
	defaultAttemptTimeout = 120 * time.Second
	// timeoutGrace is how long after an attempt's timeout the Raft leader ends the attempt itself. Normally the edge
	// has reported the timeout by then.
	timeoutGrace = 5 * time.Second

	// A function's Retry-After is clamped to this range.
	maxRetryAfter = 10 * time.Minute
	minRetryAfter = time.Second

	statusAccepted    = 202
	statusNotModified = 304
	statusNotFound    = 404
	// A function that responds with 202 can report its result later, in a callback. A callback reports only
	// success or failure, which are treated as responses with these statuses.
	statusCallbackOK    = 200
	statusCallbackError = 500
)

// attemptResult describes how an attempt ended, as reported by an edge, a callback or a timeout.
type attemptResult struct {
	outcome wire.TryOutcome
	status  uint32 // the function's HTTP status, if it responded
	reason  string // human-readable; for a status below 400, why it does not count as success
	// retryAfter is the response's Retry-After, or 0 if it had none.
	retryAfter   time.Duration
	response     []byte // the function's response if the caller asked to retain it, or else an excerpt
	isRefused    bool   // not sent, because an access rule forbids it or the payload is lost
	isUnreadable bool   // not sent, because the payload cannot be read at the moment
	isUnsent     bool   // the edge could not connect to the replica
	noCallback   bool   // the call was accepted as one that a 202 response completes
	isStarting   bool   // the replica had just started, and may not have had its routes
	fromCallback bool   // reported by callback; status is statusCallbackOK or statusCallbackError
}

// clampedRetryAfter returns Retry-After within the allowed range, or 0 if the response had none.
func (r attemptResult) clampedRetryAfter() time.Duration {
	if r.retryAfter <= 0 {
		return 0
	}
	return min(max(r.retryAfter, minRetryAfter), maxRetryAfter)
}

func noResponseResult(reason string) attemptResult {
	return attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, reason: reason}
}

// releasedResult returns the result of an attempt whose request was never sent. Such an attempt is not
// counted, and the call returns to its queue.
func releasedResult(reason string) attemptResult {
	return attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED, reason: reason}
}

// retryPolicy holds the function's settings and the state of one call. Together with an attempt's result,
// they decide what happens to the call next.
type retryPolicy struct {
	callID         raftcmd.ID
	spec           *function.Specification // settings at the time of the attempt; nil if unknown
	attemptCount   uint32                  // including this attempt
	maxAttempts    uint32                  // see AttemptLimit; used only if spec is nil
	furtherDelays  []int                   // see furtherRetries
	expiresAtMs    int64                   // no attempt starts after this time; 0 means no limit
	retainResponse bool                    // the caller asked for the response to be retained
	busyDuration   time.Duration           // time since the call's first consecutive busy response (such as 429)

	regularAttemptAtMs int64 // if this attempt is an extra one, when the call was due without it
}

// decideOutcome turns the result of an attempt into a Finish, the Raft command that ends the attempt. The
// caller fills in Finish.ID and Finish.Fence, which identify the call and the attempt. nowMs is the leader's
// wall clock.
func decideOutcome(nowMs int64, p retryPolicy, result attemptResult) raftcmd.Finish {
	if result.isUnreadable {
		return p.failIfExpired(raftcmd.Finish{
			Outcome:           raftcmd.OutcomePostponed,
			Error:             result.reason,
			NextAttemptUnixMs: nowMs + unreadableRetryDelay.Milliseconds(),
		})
	}
	if result.isRefused { // the function did not choose the status, so its settings for statuses do not apply
		return raftcmd.Finish{Outcome: raftcmd.OutcomeDead, Status: result.status, Error: result.reason}
	}
	switch result.outcome {
	case wire.TryOutcome_TRY_OUTCOME_RELEASED:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeReleased, Error: result.reason}
	case wire.TryOutcome_TRY_OUTCOME_ANSWERED:
		finish := p.finishForResponse(nowMs, result)
		if p.retainResponse && finish.Outcome != raftcmd.OutcomeRetry && finish.Outcome != raftcmd.OutcomePostponed {
			finish.Response = result.response
		}
		if !p.retainResponse && finish.Outcome == raftcmd.OutcomeDead && len(result.response) > 0 {
			finish.Response = result.response
			finish.IsExcerpt = true
		}
		return finish
	default:
		reason := result.reason
		if reason == "" {
			reason = "no response"
		}
		return p.retryOrFail(nowMs, 0, reason)
	}
}

// finishForResponse returns the Finish command for an attempt in which the function responded.
func (p retryPolicy) finishForResponse(nowMs int64, result attemptResult) raftcmd.Finish {
	config, status := p.asyncConfig(), int(result.status)
	switch {
	// HttpStatusSuccess lists extra statuses that count as success. It does not apply to callbacks, or
	// listing 500 would turn statusCallbackError into a success.
	case slices.Contains(config.HttpStatusSuccess, status) && !result.fromCallback:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: result.status}
	case p.isBusyResponse(result):
		return p.postponeCall(nowMs, result)
	case result.status == statusAccepted && p.expectsCallback(result):
		return raftcmd.Finish{Outcome: raftcmd.OutcomeAwaitingCallback, Status: result.status}
	case result.status == statusAccepted:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: result.status}
	case config.RetriesStatus(status):
		return p.retryOrFail(nowMs, result.status, fmt.Sprintf("status %d", result.status))
	case status == statusNotFound && result.isStarting:
		return p.retryOrFail(nowMs, result.status, "status 404 from a replica that had just started")
	case status >= 200 && status < 300, status == statusNotModified:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: result.status}
	case status < 400:
		// The edge sends no reason if its copy of the configuration counts the status as a success. "DefaultAsync" is
		// the configuration section that the generic reason tells the user to change, and "" stands for the unknown
		// redirect target. OutcomeDead fails the call permanently, which makes it a dead letter.
		reason := cmp.Or(result.reason, function.ExplainUnsuccessfulStatus("DefaultAsync", status, ""))
		return raftcmd.Finish{Outcome: raftcmd.OutcomeDead, Status: result.status, Error: reason}
	default:
		// There is a reason if a worker's edge responded in place of the worker.
		reason := cmp.Or(result.reason, fmt.Sprintf("status %d is not retried", result.status))
		return raftcmd.Finish{Outcome: raftcmd.OutcomeDead, Status: result.status, Error: reason}
	}
}

// postponeCall delays a call after a busy response (such as 429 or 503), for the time given in Retry-After.
// Without that header the delays grow, and after maxBusyDuration the normal retry rules apply.
func (p retryPolicy) postponeCall(nowMs int64, result attemptResult) raftcmd.Finish {
	delay := result.clampedRetryAfter()
	if delay == 0 {
		if p.busyDuration >= maxBusyDuration {
			return p.retryOrFail(nowMs, result.status,
				fmt.Sprintf("status %d, for more than %s", result.status, userinput.FormatDuration(maxBusyDuration)))
		}
		// The delay equals the time waited so far, clamped to the two bounds, so it grows exponentially. The
		// ID and time seed the jitter.
		delay = addJitter(backoffAfter(p.busyDuration, minCallBackoff, maxCallBackoff), p.callID, nowMs)
		if p.expiresAtMs != 0 { // shorten the delay, so that attempts continue until the call expires
			remaining := time.Duration(p.expiresAtMs-nowMs) * time.Millisecond
			delay = min(delay, max(remaining/2, minCallBackoff))
		}
	}
	return p.failIfExpired(raftcmd.Finish{
		Outcome:           raftcmd.OutcomePostponed,
		Status:            result.status,
		NextAttemptUnixMs: nowMs + delay.Milliseconds(),
		Error:             fmt.Sprintf("status %d, retrying after %s", result.status, delay.Round(time.Millisecond)),
	})
}

// expectsCallback reports whether a 202 response means that the function will report the result by callback.
// This is the case unless the call was accepted without that meaning, or the function has "WaitForCallback": false.
func (p retryPolicy) expectsCallback(result attemptResult) bool {
	if result.noCallback {
		return false
	}
	return p.spec == nil || !p.spec.Configuration.DefaultAsync.NoCallback
}

// retryOrFail schedules a retry after the function's next configured delay, or dead-letters the call if this
// was its last attempt.
func (p retryPolicy) retryOrFail(nowMs int64, status uint32, reason string) raftcmd.Finish {
	finish := raftcmd.Finish{Outcome: raftcmd.OutcomeRetry, Status: status, Error: reason, NextAttemptUnixMs: nowMs}
	if p.regularAttemptAtMs != 0 {
		finish.NextAttemptUnixMs = max(nowMs, p.regularAttemptAtMs)
		return p.failIfExpired(finish)
	}
	if p.spec == nil {
		if p.attemptCount >= p.maxAttempts {
			finish.Outcome = raftcmd.OutcomeDead
			finish.NextAttemptUnixMs = 0
		}
		return p.failIfExpired(finish)
	}
	delays := slices.Concat(p.spec.Configuration.DefaultAsync.TimeoutRetries, p.furtherDelays)
	if int(p.attemptCount) > len(delays) {
		finish.Outcome = raftcmd.OutcomeDead
		finish.NextAttemptUnixMs = 0
		return finish
	}
	finish.NextAttemptUnixMs += int64(max(0, delays[p.attemptCount-1])) * 1000
	return p.failIfExpired(finish)
}

// expiredErrorText is the start of the stored error of a call that exceeded its maximum age.
const expiredErrorText = "expired: over its maximum age"

// failIfExpired returns finish, or a Finish that dead-letters the call if its next attempt would start after
// it expires.
func (p retryPolicy) failIfExpired(finish raftcmd.Finish) raftcmd.Finish {
	if p.expiresAtMs != 0 && finish.NextAttemptUnixMs > p.expiresAtMs {
		return raftcmd.Finish{
			Outcome: raftcmd.OutcomeDead,
			Status:  finish.Status,
			Error:   fmt.Sprintf("%s before its next attempt (%s)", expiredErrorText, finish.Error),
		}
	}
	return finish
}

// maxAttempts returns the number of attempts that a function allows: the first, plus one for each retry
// delay.
func maxAttempts(spec *function.Specification) uint32 {
	if spec == nil {
		return 1
	}
	return uint32(1 + len(spec.Configuration.DefaultAsync.TimeoutRetries))
}

// furtherRetries returns the delays in seconds of the retries that a webhook gets after those of every call. spec is
// nil if the function is unknown.
func furtherRetries(c *fsm.Call, spec *function.Specification) []int {
	if c.Attributes == "" {
		return nil
	}
	var attributes wire.CallAttributes
	if proto.Unmarshal([]byte(c.Attributes), &attributes) != nil || !attributes.GetIsWebhook() {
		return nil
	}
	if spec == nil {
		spec = new(function.Default())
	}
	return spec.Configuration.DefaultAsync.WebhookRetries()
}

// AttemptLimit returns how many attempts a call may have, or 0 if that is not known yet. spec is nil if the function
// is unknown.
func AttemptLimit(c *fsm.Call, spec *function.Specification) uint32 {
	limit := c.MaxAttempts // 0 until the first attempt
	switch {
	case limit == 0 && spec == nil:
		return 0
	case limit == 0:
		limit = maxAttempts(spec)
	}
	return limit + uint32(len(furtherRetries(c, spec)))
}

// attemptTimeout returns how long one attempt may take.
func attemptTimeout(spec *function.Specification) time.Duration {
	if spec == nil || spec.Configuration.DefaultAsync.HttpTimeout <= 0 {
		return defaultAttemptTimeout
	}
	return time.Duration(spec.Configuration.DefaultAsync.HttpTimeout) * time.Second
}
