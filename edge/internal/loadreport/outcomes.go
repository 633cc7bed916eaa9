package loadreport

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Special values of wire.Outcomes.Failures, which has one entry for each recent call, failed or not. All
// other values are HTTP status codes.
const (
	codeSuccess    = 0
	codeNoResponse = 1
)

// encodeOutcomes converts recent call outcomes to the form in which they are reported to other edges.
func encodeOutcomes(calls health.RecentCalls, now time.Time) *wire.Outcomes {
	outcomes := &wire.Outcomes{
		AgesMs:   make([]uint64, len(calls.Latest)),
		Failures: make([]uint32, len(calls.Latest)),
		// Ended and Failed count the calls within health.RateWindow. AttemptAgeMs is the time since the last
		// async attempt, and AttemptTakesMs is a decaying maximum of the duration of successful attempts.
		Ended:          calls.FinishedInWindow,
		Failed:         calls.FailedInWindow,
		AttemptAgeMs:   ageMs(calls.LastAttemptAt, now),
		AttemptTakesMs: uint64(calls.PeakAttemptDuration.Milliseconds()),
	}
	for i, call := range calls.Latest {
		outcomes.AgesMs[i] = ageMs(call.FinishedAt, now)
		if call.Failed {
			outcomes.Failures[i] = uint32(max(call.Status, codeNoResponse))
		}
	}
	return outcomes
}

// DecodeOutcomes returns the recent call outcomes in another edge's report, which arrived at receivedAt.
func DecodeOutcomes(load *wire.FunctionLoad, receivedAt, now time.Time) health.RecentCalls {
	outcomes := load.GetOutcomes()
	calls := health.RecentCalls{
		LastAttemptAt:       timeFromAge(receivedAt, outcomes.GetAttemptAgeMs()),
		PeakAttemptDuration: time.Duration(outcomes.GetAttemptTakesMs()) * time.Millisecond,
	}
	calls.Latest = make([]health.Call, min(len(outcomes.GetAgesMs()), len(outcomes.GetFailures()), health.RecentCallCount))
	for i := range calls.Latest {
		call, failureCode := &calls.Latest[i], outcomes.GetFailures()[i]
		call.FinishedAt, call.Failed = timeFromAge(receivedAt, outcomes.GetAgesMs()[i]), failureCode != codeSuccess
		if failureCode > codeNoResponse {
			call.Status = int(failureCode)
		}
	}
	// An edge stops reporting an idle function, so ignore totals that have become stale.
	if n := len(calls.Latest); n > 0 && now.Sub(calls.Latest[n-1].FinishedAt) < health.RateWindow {
		calls.FinishedInWindow, calls.FailedInWindow = outcomes.GetEnded(), outcomes.GetFailed()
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
