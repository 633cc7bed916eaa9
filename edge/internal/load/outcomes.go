package load

import (
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Values of wire.Outcomes.Failures that are no status.
const (
	succeeded = 0
	noAnswer  = 1
)

// tell other edges how calls have ended.
func tell(calls health.Calls, now time.Time) *wire.Outcomes {
	m := &wire.Outcomes{
		AgesMs: make([]uint64, len(calls.Last)), Failures: make([]uint32, len(calls.Last)),
		Ended: calls.Ended, Failed: calls.Failed,
		AttemptAgeMs: age(calls.Attempted, now), AttemptTakesMs: uint64(calls.AttemptTakes.Milliseconds()),
	}
	for i, call := range calls.Last {
		m.AgesMs[i] = age(call.At, now)
		if call.Failed {
			m.Failures[i] = uint32(max(call.Status, noAnswer))
		}
	}
	return m
}

// Calls is how calls have ended on another edge, by a report that was heard at some time before now.
func Calls(load *wire.FunctionLoad, heard, now time.Time) health.Calls {
	m := load.GetOutcomes()
	if m == nil { // an older edge: whatever has ended last there may have been an attempt
		return health.Calls{Attempted: before(heard, load.GetAgeMs()+1)}
	}
	calls := health.Calls{
		Attempted:    before(heard, m.GetAttemptAgeMs()),
		AttemptTakes: time.Duration(m.GetAttemptTakesMs()) * time.Millisecond,
	}
	calls.Last = make([]health.Call, min(len(m.GetAgesMs()), len(m.GetFailures()), health.LastCalls))
	for i := range calls.Last {
		call, failure := &calls.Last[i], m.GetFailures()[i]
		call.At, call.Failed = before(heard, m.GetAgesMs()[i]), failure != succeeded
		if failure > noAnswer {
			call.Status = int(failure)
		}
	}
	// An edge speaks no more of what rests, so its sums get old here.
	if n := len(calls.Last); n > 0 && now.Sub(calls.Last[n-1].At) < health.Lately {
		calls.Ended, calls.Failed = m.GetEnded(), m.GetFailed()
	}
	return calls
}

// ParkedSince is Function.ParkedSince of another edge, by a report and the time at which it was heard.
func ParkedSince(load *wire.FunctionLoad, heard time.Time) time.Time {
	return before(heard, load.GetParkedStillMs())
}

// age of a moment in milliseconds; 0 only for the zero time.
func age(at, now time.Time) uint64 {
	if at.IsZero() {
		return 0
	}
	return uint64(max(1, now.Sub(at).Milliseconds()))
}

// before is the way back from an age.
func before(now time.Time, ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return now.Add(-time.Duration(ms) * time.Millisecond)
}
