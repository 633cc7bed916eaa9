package dispatch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// defaultAttemptTimeout applies when the function's timeout is unset, or unknown because it has left the
	// table.
	defaultAttemptTimeout = 120 * time.Second
	// timeoutGrace is how long after the timeout the leader ends an attempt itself. The edge should have done
	// so by then.
	timeoutGrace = 5 * time.Second

	// A function's Retry-After is clamped to this range.
	maxRetryAfter = 10 * time.Minute
	minRetryAfter = time.Second

	statusAccepted      = 202
	statusNotModified   = 304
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
	response     []byte // the function's response, if the caller asked to retain it
	fromCallback bool   // the result comes from a callback, and status stands for success or failure
}

// clampedRetryAfter returns Retry-After within the allowed range, or 0 if the response had none.
func (r attemptResult) clampedRetryAfter() time.Duration {
	if r.retryAfter <= 0 {
		return 0
	}
	return min(max(r.retryAfter, minRetryAfter), maxRetryAfter)
}

func noResponseResult(text string) attemptResult {
	return attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, reason: text}
}

// releasedResult returns the result of an attempt whose request was never sent, and that is therefore not
// counted.
func releasedResult(text string) attemptResult {
	return attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED, reason: text}
}

// retryPolicy holds the inputs, apart from the result itself, for deciding what happens after an attempt.
type retryPolicy struct {
	id             raftcmd.ID
	spec           *function.Specification // settings at the time of the attempt; nil if unknown
	attempts       uint32                  // including this attempt
	maxAttempts    uint32                  // as recorded in the grant; used only if spec is nil
	expiresAtMs    int64                   // no attempt starts after this time; 0 means no limit
	retainResponse bool                    // the caller asked for the response to be retained
	busyDuration   time.Duration           // how long the function has been giving busy responses to this call
}

// decideOutcome turns the result of an attempt into a Finish command, without its ID and fence. nowMs is the
// leader's wall clock.
func decideOutcome(nowMs int64, p retryPolicy, e attemptResult) raftcmd.Finish {
	switch e.outcome {
	case wire.TryOutcome_TRY_OUTCOME_RELEASED:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeReleased, Error: e.reason}
	case wire.TryOutcome_TRY_OUTCOME_ANSWERED:
		f := p.finishForResponse(nowMs, e)
		if p.retainResponse && f.Outcome != raftcmd.OutcomeRetry && f.Outcome != raftcmd.OutcomePostponed {
			f.Response = e.response
		}
		return f
	default:
		text := e.reason
		if text == "" {
			text = "no answer"
		}
		return p.retryOrFail(nowMs, 0, text)
	}
}

func (p retryPolicy) finishForResponse(nowMs int64, e attemptResult) raftcmd.Finish {
	config, status := p.asyncConfig(), int(e.status)
	switch {
	case slices.Contains(config.HttpStatusSuccess, status) && !e.fromCallback:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case p.isBusyResponse(e):
		return p.postponeCall(nowMs, e)
	case e.status == statusAccepted && p.expectsCallback():
		return raftcmd.Finish{Outcome: raftcmd.OutcomeAwaiting, Status: e.status}
	case e.status == statusAccepted:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case config.Retries(status):
		return p.retryOrFail(nowMs, e.status, fmt.Sprintf("status %d", e.status))
	case status >= 200 && status < 300, status == statusNotModified:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case status < 400:
		text := cmp.Or(e.reason, function.ExplainUnsuccessfulStatus("DefaultAsync", status, "")) // older edges send no reason
		return raftcmd.Finish{Outcome: raftcmd.OutcomeDead, Status: e.status, Error: text}
	default:
		return raftcmd.Finish{
			Outcome: raftcmd.OutcomeDead, Status: e.status, Error: fmt.Sprintf("status %d is not retried", e.status),
		}
	}
}

// postponeCall delays a call after a busy response, for the time given in Retry-After. Without that header
// the delays grow, and after maxBusyTime the normal retry rules apply.
func (p retryPolicy) postponeCall(nowMs int64, e attemptResult) raftcmd.Finish {
	delay := e.clampedRetryAfter()
	if delay == 0 {
		if p.busyDuration >= maxBusyTime {
			return p.retryOrFail(nowMs, e.status, fmt.Sprintf("status %d, for more than %s", e.status, maxBusyTime))
		}
		delay = addJitter(backoffAfter(p.busyDuration, minCallBackoff, maxCallBackoff), p.id, nowMs)
		if p.expiresAtMs != 0 { // keep trying until the call's maximum age
			remaining := time.Duration(p.expiresAtMs-nowMs) * time.Millisecond
			delay = min(delay, max(remaining/2, minCallBackoff))
		}
	}
	return p.failIfExpired(raftcmd.Finish{
		Outcome: raftcmd.OutcomePostponed, Status: e.status, NextAttemptUnixMs: nowMs + delay.Milliseconds(),
		Error: fmt.Sprintf("status %d, to be tried again after %s", e.status, delay.Round(time.Millisecond)),
	})
}

// expectsCallback reports whether a 202 response means that the function will report the result by callback.
// This is the case unless its configuration has "WaitForCallback": false.
func (p retryPolicy) expectsCallback() bool {
	return p.spec == nil || !p.spec.Configuration.DefaultAsync.NoCallback
}

// retryOrFail schedules a retry after the function's next configured delay, or dead-letters the call if this
// was its last attempt.
func (p retryPolicy) retryOrFail(nowMs int64, status uint32, text string) raftcmd.Finish {
	f := raftcmd.Finish{Outcome: raftcmd.OutcomeRetry, Status: status, Error: text, NextAttemptUnixMs: nowMs}
	if p.spec == nil {
		if p.attempts >= p.maxAttempts {
			f.Outcome, f.NextAttemptUnixMs = raftcmd.OutcomeDead, 0
		}
		return p.failIfExpired(f)
	}
	delays := p.spec.Configuration.DefaultAsync.TimeoutRetries
	if int(p.attempts) > len(delays) {
		f.Outcome, f.NextAttemptUnixMs = raftcmd.OutcomeDead, 0
		return f
	}
	f.NextAttemptUnixMs += int64(max(0, delays[p.attempts-1])) * 1000
	return p.failIfExpired(f)
}

// expiredErrorText is the start of the stored error of a call that exceeded its maximum age.
const expiredErrorText = "expired: over its maximum age"

// failIfExpired returns f, or a Finish that dead-letters the call if its next attempt would start after it
// expires.
func (p retryPolicy) failIfExpired(f raftcmd.Finish) raftcmd.Finish {
	if p.expiresAtMs != 0 && f.NextAttemptUnixMs > p.expiresAtMs {
		return raftcmd.Finish{
			Outcome: raftcmd.OutcomeDead, Status: f.Status,
			Error: fmt.Sprintf("%s before its next try (%s)", expiredErrorText, f.Error),
		}
	}
	return f
}

// maxAttempts returns the number of attempts that a function allows: the first, plus one for each retry
// delay.
func maxAttempts(spec *function.Specification) uint32 {
	if spec == nil {
		return 1
	}
	return uint32(1 + len(spec.Configuration.DefaultAsync.TimeoutRetries))
}

// attemptTimeout returns how long one attempt may take.
func attemptTimeout(spec *function.Specification) time.Duration {
	if spec == nil || spec.Configuration.DefaultAsync.HttpTimeout <= 0 {
		return defaultAttemptTimeout
	}
	return time.Duration(spec.Configuration.DefaultAsync.HttpTimeout) * time.Second
}
