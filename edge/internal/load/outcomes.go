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
	m := &wire.Outcomes{
		AgesMs: make([]uint64, len(calls.Last)), Failures: make([]uint32, len(calls.Last)),
		Ended: calls.Ended, Failed: calls.Failed,
		AttemptAgeMs: ageMs(calls.LastAttemptAt, now), AttemptTakesMs: uint64(calls.AttemptDuration.Milliseconds()),
	}
	for i, call := range calls.Last {
		m.AgesMs[i] = ageMs(call.At, now)
		if call.Failed {
			m.Failures[i] = uint32(max(call.Status, codeNoResponse))
		}
	}
	return m
}

// DecodeOutcomes returns the recent call outcomes in another edge's report, which arrived at receivedAt.
func DecodeOutcomes(load *wire.FunctionLoad, receivedAt, now time.Time) health.Calls {
	m := load.GetOutcomes()
	if m == nil { // an older edge: assume that its last activity was an attempt
		return health.Calls{LastAttemptAt: timeFromAge(receivedAt, load.GetAgeMs()+1)}
	}
	calls := health.Calls{
		LastAttemptAt:   timeFromAge(receivedAt, m.GetAttemptAgeMs()),
		AttemptDuration: time.Duration(m.GetAttemptTakesMs()) * time.Millisecond,
	}
	calls.Last = make([]health.Call, min(len(m.GetAgesMs()), len(m.GetFailures()), health.RecentCallCount))
	for i := range calls.Last {
		call, failure := &calls.Last[i], m.GetFailures()[i]
		call.At, call.Failed = timeFromAge(receivedAt, m.GetAgesMs()[i]), failure != codeSuccess
		if failure > codeNoResponse {
			call.Status = int(failure)
		}
	}
	// An edge stops reporting an idle function, so ignore totals that have become stale.
	if n := len(calls.Last); n > 0 && now.Sub(calls.Last[n-1].At) < health.RateWindow {
		calls.Ended, calls.Failed = m.GetEnded(), m.GetFailed()
	}
	return calls
}

// ReportedPendingSince returns the value of Function.PendingSince on another edge, from its report that
// arrived at receivedAt.
func ReportedPendingSince(load *wire.FunctionLoad, receivedAt time.Time) time.Time {
	return timeFromAge(receivedAt, load.GetParkedStillMs())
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
