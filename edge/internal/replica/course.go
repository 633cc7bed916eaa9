package replica

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Course is how a function's starts go, by its records. All edges get the same records, so all see the same course,
// whichever of them has the callers.
type Course struct {
	StartingSince time.Time     // replicas are wanted, and none is ready; zero: that is not so
	ReadySince    time.Time     // zero: no replica is ready
	StartSeen     bool          // else ReadySince is only when this edge first heard of the function
	Usual         time.Duration // of starts, weighted towards the last; 0: none was seen
	Crash         string        // what was said of a replica that has crashed, and is not ready again

	crashed string // the name of that replica
	known   bool   // there was a record
	timed   bool   // the start under way was seen from its beginning, and had no crash
}

// Course of the function up to its newest record.
func (f *Function) Course() Course { return f.view.Load().course }

func isReady(r *wire.Replica) bool { return r.GetState() == wire.ReplicaState_REPLICA_STATE_READY }

func isComing(r *wire.Replica) bool {
	s := r.GetState()
	return s == wire.ReplicaState_REPLICA_STATE_PENDING || s == wire.ReplicaState_REPLICA_STATE_STARTING
}

// after is the course with one more record.
func (c Course) after(record *wire.FunctionRecord, now time.Time) Course {
	next := Course{Usual: c.Usual, known: true}
	for _, r := range record.GetReplicas() {
		switch {
		case !isComing(r):
		case Crashes(r.GetDetail()):
			next.crashed, next.Crash = r.GetName(), r.GetDetail()
		case r.GetName() == c.crashed: // while the next start is under way, nobody speaks of the crash
			next.crashed, next.Crash = c.crashed, c.Crash
		}
	}
	switch {
	case slices.ContainsFunc(record.GetReplicas(), isReady):
		next.ReadySince, next.StartSeen = c.ReadySince, c.StartSeen
		if c.ReadySince.IsZero() {
			next.ReadySince, next.StartSeen = now, c.known
		}
		if took := now.Sub(c.StartingSince); c.timed && c.Usual == 0 {
			next.Usual = took
		} else if c.timed {
			next.Usual = (2*c.Usual + took) / 3
		}
	case record.GetWanted() == 0:
	case c.StartingSince.IsZero():
		next.StartingSince, next.timed = now, c.known && c.ReadySince.IsZero() && next.Crash == ""
	default:
		next.StartingSince, next.timed = c.StartingSince, c.timed && next.Crash == ""
	}
	return next
}
