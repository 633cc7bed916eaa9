package dispatch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// unknownTimeout is the timeout for an attempt of a function that has left the table, because
	// the configured timeout is unknown.
	unknownTimeout = 120 * time.Second
	// backstop is how long after the timeout the leader ends an attempt. The edge should have done
	// so by then.
	backstop = 5 * time.Second

	// A function's Retry-After counts as at least minPause and at most maxPause.
	maxPause = 10 * time.Minute
	minPause = time.Second

	statusAccepted      = 202
	statusNotModified   = 304
	statusCallbackOK    = 200
	statusCallbackError = 500
)

// ending is how one attempt ended, as an edge, a callback or a timer reports it.
type ending struct {
	outcome wire.TryOutcome
	status  uint32 // the function's status, with ANSWERED
	text    string // the reason, for people; with ANSWERED why an answer below 400 does not count as done
	// later is the function's Retry-After, with ANSWERED; 0: there was none.
	later  time.Duration
	answer []byte // the function's answer, if the caller asked to keep it
	called bool   // the function called back, and status stands for the callback's verdict
}

// pause returns how long a busy function wants no calls, according to Retry-After; 0: no
// Retry-After.
func (e ending) pause() time.Duration {
	if e.later <= 0 {
		return 0
	}
	return min(max(e.later, minPause), maxPause)
}

func noAnswer(text string) ending {
	return ending{outcome: wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, text: text}
}

func released(text string) ending {
	return ending{outcome: wire.TryOutcome_TRY_OUTCOME_RELEASED, text: text}
}

// policy holds the inputs for deciding how an attempt ends: the attempt's number, and the settings
// of the function at the time of the attempt, or nil if they are not known.
type policy struct {
	id          raftcmd.ID
	spec        *function.Specification
	attempts    uint32        // including this attempt
	maxAttempts uint32        // from when the attempt was granted; used only without spec
	expire      int64         // no attempt begins later than this, in UTC milliseconds; 0: no limit
	keep        bool          // the caller asked to keep the answer
	refused     time.Duration // how long the function has kept saying "later" to this call
}

// decide turns the end of an attempt into a command for the state machine. nowMs is the leader's wall clock.
func decide(nowMs int64, a policy, e ending) raftcmd.Finish {
	switch e.outcome {
	case wire.TryOutcome_TRY_OUTCOME_RELEASED:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeReleased, Error: e.text}
	case wire.TryOutcome_TRY_OUTCOME_ANSWERED:
		f := a.answered(nowMs, e)
		if a.keep && f.Outcome != raftcmd.OutcomeRetry && f.Outcome != raftcmd.OutcomePostponed {
			f.Answer = e.answer
		}
		return f
	default:
		text := e.text
		if text == "" {
			text = "no answer"
		}
		return a.again(nowMs, 0, text)
	}
}

func (a policy) answered(nowMs int64, e ending) raftcmd.Finish {
	asked, status := a.asked(), int(e.status)
	switch {
	case slices.Contains(asked.HttpStatusSuccess, status) && !e.called:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case a.later(e):
		return a.busy(nowMs, e)
	case e.status == statusAccepted && a.callsBack():
		return raftcmd.Finish{Outcome: raftcmd.OutcomeAwaiting, Status: e.status}
	case e.status == statusAccepted:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case asked.Retries(status):
		return a.again(nowMs, e.status, fmt.Sprintf("status %d", e.status))
	case status >= 200 && status < 300, status == statusNotModified:
		return raftcmd.Finish{Outcome: raftcmd.OutcomeSucceeded, Status: e.status}
	case status < 400:
		text := cmp.Or(e.text, function.Undone("DefaultAsync", status, "")) // edges of an older release do not say why
		return raftcmd.Finish{Outcome: raftcmd.OutcomeDead, Status: e.status, Error: text}
	default:
		return raftcmd.Finish{
			Outcome: raftcmd.OutcomeDead, Status: e.status, Error: fmt.Sprintf("status %d is not retried", e.status),
		}
	}
}

// busy lets the call wait, as long as the function asks for. If the function does not say for how long, the pauses
// grow, and after busyFor the usual tries begin.
func (a policy) busy(nowMs int64, e ending) raftcmd.Finish {
	pause := e.pause()
	if pause == 0 {
		if a.refused >= busyFor {
			return a.again(nowMs, e.status, fmt.Sprintf("status %d, for more than %s", e.status, busyFor))
		}
		pause = spread(growing(a.refused, leastWait, mostWait), a.id, nowMs)
		if a.expire != 0 { // keep trying until the call's maximum age
			left := time.Duration(a.expire-nowMs) * time.Millisecond
			pause = min(pause, max(left/2, leastWait))
		}
	}
	return a.unlessExpired(raftcmd.Finish{
		Outcome: raftcmd.OutcomePostponed, Status: e.status, NextAttemptUnixMs: nowMs + pause.Milliseconds(),
		Error: fmt.Sprintf("status %d, to be tried again after %s", e.status, pause.Round(time.Millisecond)),
	})
}

// callsBack reports whether a 202 of the function promises a callback, which will end the call.
// This holds unless the function's configuration has "WaitForCallback": false.
func (a policy) callsBack() bool {
	return a.spec == nil || !a.spec.Configuration.DefaultAsync.NoCallback
}

// again returns a retry after the function's next delay, or the end of the call after its last attempt.
func (a policy) again(nowMs int64, status uint32, text string) raftcmd.Finish {
	f := raftcmd.Finish{Outcome: raftcmd.OutcomeRetry, Status: status, Error: text, NextAttemptUnixMs: nowMs}
	if a.spec == nil {
		if a.attempts >= a.maxAttempts {
			f.Outcome, f.NextAttemptUnixMs = raftcmd.OutcomeDead, 0
		}
		return a.unlessExpired(f)
	}
	delays := a.spec.Configuration.DefaultAsync.TimeoutRetries
	if int(a.attempts) > len(delays) {
		f.Outcome, f.NextAttemptUnixMs = raftcmd.OutcomeDead, 0
		return f
	}
	f.NextAttemptUnixMs += int64(max(0, delays[a.attempts-1])) * 1000
	return a.unlessExpired(f)
}

// expired begins the last error of a call whose maximum age has ended.
const expired = "expired: over its maximum age"

// unlessExpired ends the call instead, if its next attempt would begin too late.
func (a policy) unlessExpired(f raftcmd.Finish) raftcmd.Finish {
	if a.expire != 0 && f.NextAttemptUnixMs > a.expire {
		return raftcmd.Finish{
			Outcome: raftcmd.OutcomeDead, Status: f.Status, Error: fmt.Sprintf("%s before its next try (%s)", expired, f.Error),
		}
	}
	return f
}

// maxAttempts is how many attempts a call of this function has: the first, and one for each delay.
func maxAttempts(spec *function.Specification) uint32 {
	if spec == nil {
		return 1
	}
	return uint32(1 + len(spec.Configuration.DefaultAsync.TimeoutRetries))
}

// timeout is how long one attempt may take.
func timeout(spec *function.Specification) time.Duration {
	if spec == nil || spec.Configuration.DefaultAsync.HttpTimeout <= 0 {
		return unknownTimeout
	}
	return time.Duration(spec.Configuration.DefaultAsync.HttpTimeout) * time.Second
}
