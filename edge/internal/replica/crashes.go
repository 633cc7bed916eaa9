package replica

import (
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A function is in a crash loop if every starting replica has crashed crashLoopCount times since it was last
// ready, beginning at least crashLoopDuration ago. Anything less may be an application waiting for its
// database.
const (
	crashLoopCount    = 3
	crashLoopDuration = 30 * time.Second
)

// crashTracker counts the crashes of a function's replicas since each was last ready. The zero value is ready
// to use. It is not safe for concurrent use.
type crashTracker struct {
	byReplica        map[string]replicaCrashes // keyed by replica name
	lastStartCrashed bool                      // stays set while the function sleeps
	lastDetail       string                    // kept because the record omits it during a restart
}

type replicaCrashes struct {
	detail string // from the orchestrator; changes with each crash (restart count or backoff)
	count  int
	first  time.Time
}

// observe updates the counts from a record. It returns the time from which the function counts as being in a
// crash loop, or the zero time if it can be expected to start.
func (c *crashTracker) observe(now time.Time, record *wire.FunctionRecord) (crashLoopFrom time.Time) {
	starting, failing := 0, 0
	present := map[string]bool{}
	for _, r := range record.GetReplicas() {
		name, detail := r.GetName(), r.GetDetail()
		present[name] = true
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_READY:
			delete(c.byReplica, name)
			c.lastStartCrashed, c.lastDetail = false, ""
			continue
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			starting++
		default:
			continue
		}
		entry := c.byReplica[name]
		if IsCrashDetail(detail) && detail != entry.detail {
			if entry.count == 0 {
				entry.first = now
			}
			entry.detail, entry.count, c.lastStartCrashed, c.lastDetail = detail, entry.count+1, true, detail
			if c.byReplica == nil {
				c.byReplica = map[string]replicaCrashes{}
			}
			c.byReplica[name] = entry
		}
		if entry.count >= crashLoopCount {
			failing++
			if at := entry.first.Add(crashLoopDuration); at.After(crashLoopFrom) {
				crashLoopFrom = at
			}
		}
	}
	maps.DeleteFunc(c.byReplica, func(name string, _ replicaCrashes) bool { return !present[name] })
	if failing < starting {
		return time.Time{}
	}
	return crashLoopFrom
}
