package replica

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// StartHistory summarizes a function's cold starts. It is derived from the function's records in the function
// table, which all edges receive, so every edge sees the same history whether or not it has callers.
type StartHistory struct {
	// StartingSince is when the scaler began to want replicas while none was ready. It is zero at other
	// times.
	StartingSince time.Time
	ReadySince    time.Time // zero if no replica is ready
	// SawBecomeReady is false if the function was already ready in the first record that this edge received.
	// ReadySince is then the time of that record.
	SawBecomeReady       bool
	TypicalStartDuration time.Duration // moving average of start durations; 0 if none was seen
	// CrashCause and CrashDetail describe a crashed replica that is not ready again.
	CrashCause  function.Cause
	CrashDetail access.Restricted[string]

	crash             function.Condition
	crashedReplica    string // the replica that crash describes
	hasRecord         bool   // at least one record was applied
	isStartMeasurable bool   // the current start was seen from its beginning, without a crash
	isWanted          bool   // the desired replica count is above 0
	wakes             uint64 // how often isWanted has become true
}

// StartHistory returns the function's history up to its newest record.
func (f *Function) StartHistory() StartHistory {
	history := f.snapshot.Load().history
	history.CrashCause = history.crash.Cause
	history.CrashDetail = f.restrictDetail(history.crash)
	history.crash = function.Condition{}
	return history
}

func isReady(r *wire.Replica) bool { return r.GetState() == wire.ReplicaState_REPLICA_STATE_READY }

func isStarting(r *wire.Replica) bool {
	s := r.GetState()
	return s == wire.ReplicaState_REPLICA_STATE_PENDING || s == wire.ReplicaState_REPLICA_STATE_STARTING
}

// withRecord returns the history updated with a new record.
func (h StartHistory) withRecord(record *wire.FunctionRecord, now time.Time) StartHistory {
	updated := StartHistory{TypicalStartDuration: h.TypicalStartDuration, hasRecord: true, wakes: h.wakes}
	updated.isWanted = record.GetDesiredReplicas() > 0
	if updated.isWanted && !h.isWanted {
		updated.wakes++
	}
	for _, r := range record.GetReplicas() {
		switch {
		case !isStarting(r):
		case isBackingOff(r):
			updated.crashedReplica = r.GetName()
			updated.crash = r.Condition()
		case r.GetName() == h.crashedReplica: // the record omits the crash while the replica restarts
			updated.crashedReplica = h.crashedReplica
			updated.crash = h.crash
		}
	}
	switch {
	case slices.ContainsFunc(record.GetReplicas(), isReady):
		updated.ReadySince = h.ReadySince
		updated.SawBecomeReady = h.SawBecomeReady
		if h.ReadySince.IsZero() {
			updated.ReadySince = now
			updated.SawBecomeReady = h.hasRecord
		}
		if startDuration := now.Sub(h.StartingSince); h.isStartMeasurable && h.TypicalStartDuration == 0 {
			updated.TypicalStartDuration = startDuration
		} else if h.isStartMeasurable {
			updated.TypicalStartDuration = (2*h.TypicalStartDuration + startDuration) / 3
		}
	case record.GetDesiredReplicas() == 0:
	case h.StartingSince.IsZero():
		updated.StartingSince, updated.isStartMeasurable = now, h.hasRecord && h.ReadySince.IsZero() &&
			!updated.crash.IsBackingOff()
	default:
		updated.StartingSince = h.StartingSince
		updated.isStartMeasurable = h.isStartMeasurable && !updated.crash.IsBackingOff()
	}
	return updated
}
