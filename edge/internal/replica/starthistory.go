package replica

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// StartHistory summarizes a function's starts. It is derived from the records, which all edges receive, so
// every edge sees the same history whether or not it has callers.
type StartHistory struct {
	StartingSince time.Time     // since when replicas are wanted but none is ready; otherwise zero
	ReadySince    time.Time     // zero if no replica is ready
	StartSeen     bool          // if false, ReadySince is the first record's arrival
	TypicalStart  time.Duration // moving average of start durations; 0 if none was seen
	Crash         string        // status detail of a crashed replica that is not ready again

	crashedReplica string // the replica that Crash describes
	hasRecord      bool   // at least one record was applied
	measurable     bool   // the current start was seen from its beginning, without a crash
}

// StartHistory returns the function's history up to its newest record.
func (f *Function) StartHistory() StartHistory { return f.view.Load().history }

func isReady(r *wire.Replica) bool { return r.GetState() == wire.ReplicaState_REPLICA_STATE_READY }

func isStarting(r *wire.Replica) bool {
	s := r.GetState()
	return s == wire.ReplicaState_REPLICA_STATE_PENDING || s == wire.ReplicaState_REPLICA_STATE_STARTING
}

// withRecord returns the history updated with a new record.
func (h StartHistory) withRecord(record *wire.FunctionRecord, now time.Time) StartHistory {
	next := StartHistory{TypicalStart: h.TypicalStart, hasRecord: true}
	for _, r := range record.GetReplicas() {
		switch {
		case !isStarting(r):
		case IsCrashDetail(r.GetDetail()):
			next.crashedReplica, next.Crash = r.GetName(), r.GetDetail()
		case r.GetName() == h.crashedReplica: // the record omits the crash while the replica restarts
			next.crashedReplica, next.Crash = h.crashedReplica, h.Crash
		}
	}
	switch {
	case slices.ContainsFunc(record.GetReplicas(), isReady):
		next.ReadySince, next.StartSeen = h.ReadySince, h.StartSeen
		if h.ReadySince.IsZero() {
			next.ReadySince, next.StartSeen = now, h.hasRecord
		}
		if took := now.Sub(h.StartingSince); h.measurable && h.TypicalStart == 0 {
			next.TypicalStart = took
		} else if h.measurable {
			next.TypicalStart = (2*h.TypicalStart + took) / 3
		}
	case record.GetWanted() == 0:
	case h.StartingSince.IsZero():
		next.StartingSince, next.measurable = now, h.hasRecord && h.ReadySince.IsZero() && next.Crash == ""
	default:
		next.StartingSince, next.measurable = h.StartingSince, h.measurable && next.Crash == ""
	}
	return next
}
