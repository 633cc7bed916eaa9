package load

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Special values of wire.Outcomes.Failures. All others are HTTP status codes.
const (
	codeSuccess    = 0
	codeNoResponse = 1
)

// encodeOutcomes converts recent call outcomes to the form in which they are reported to other edges.
func encodeOutcomes(calls health.Calls, now time.Time) *wire.Outcomes {
	outcomes := &wire.Outcomes{
		AgesMs: make([]uint64, len(calls.Last)), Failures: make([]uint32, len(calls.Last)),
		Ended: calls.Ended, Failed: calls.Failed,
		AttemptAgeMs: ageMs(calls.LastAttemptAt, now), AttemptTakesMs: uint64(calls.AttemptDuration.Milliseconds()),
	}
	for i, call := range calls.Last {
		outcomes.AgesMs[i] = ageMs(call.At, now)
		if call.Failed {
			outcomes.Failures[i] = uint32(max(call.Status, codeNoResponse))
		}
	}
	return outcomes
}

// DecodeOutcomes returns the recent call outcomes in another edge's report, which arrived at receivedAt.
func DecodeOutcomes(load *wire.FunctionLoad, receivedAt, now time.Time) health.Calls {
	outcomes := load.GetOutcomes()
	if outcomes == nil { // older edges report no outcomes; assume that the last activity was an async attempt
		return health.Calls{LastAttemptAt: timeFromAge(receivedAt, load.GetAgeMs()+1)}
	}
	calls := health.Calls{
		LastAttemptAt:   timeFromAge(receivedAt, outcomes.GetAttemptAgeMs()),
		AttemptDuration: time.Duration(outcomes.GetAttemptTakesMs()) * time.Millisecond,
	}
	calls.Last = make([]health.Call, min(len(outcomes.GetAgesMs()), len(outcomes.GetFailures()), health.RecentCallCount))
	for i := range calls.Last {
		call, failureCode := &calls.Last[i], outcomes.GetFailures()[i]
		call.At, call.Failed = timeFromAge(receivedAt, outcomes.GetAgesMs()[i]), failureCode != codeSuccess
		if failureCode > codeNoResponse {
			call.Status = int(failureCode)
		}
	}
	// An edge stops reporting an idle function, so ignore totals that have become stale.
	if n := len(calls.Last); n > 0 && now.Sub(calls.Last[n-1].At) < health.RateWindow {
		calls.Ended, calls.Failed = outcomes.GetEnded(), outcomes.GetFailed()
	}
	return calls
}

// ReportedPendingSince returns since when requests on another edge have been waiting for a replica without
// progress (see Function.PendingSince), from its report that arrived at receivedAt.
func ReportedPendingSince(load *wire.FunctionLoad, receivedAt time.Time) time.Time {
	stalledForMs := load.GetParkedStillMs()
	return timeFromAge(receivedAt, stalledForMs)
}

// ageMs returns the milliseconds from at to now. It returns 0 only for the zero time.
func ageMs(at, now time.Time) uint64 {
	if at.IsZero() {
		return 0
	}
	return uint64(max(1, now.Sub(at).Milliseconds()))
}

// timeFromAge is the inverse of ageMs.
func timeFromAge(now time.Time, ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return now.Add(-time.Duration(ms) * time.Millisecond)
}
