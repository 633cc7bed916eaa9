package replica

import (
	"cmp"
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A function is in a crash loop if every starting replica has crashed crashLoopMinCrashes times since it was
// last ready, beginning at least crashLoopMinDuration ago. Fewer or more recent crashes may just be an
// application that is waiting for its database. If its calls have waited for followers, such as that database, it must
// also have crashed more than followerCrashDelay after that wait, because a start that began earlier proves nothing.
const (
	crashLoopMinCrashes  = 3
	crashLoopMinDuration = 30 * time.Second
	followerCrashDelay   = 10 * time.Second
)

// crashTracker counts the crashes of a function's replicas since each was last ready. The zero value is ready
// to use. It is not safe for concurrent use.
type crashTracker struct {
	byReplica        map[string]replicaCrashes // keyed by replica name
	lastStartCrashed bool                      // stays set while the function sleeps
	lastCrash        function.Condition        // kept because the function's record omits it during a restart

	awaitsFollowers     bool
	followerWaitEndedAt time.Time
}

type replicaCrashes struct {
	reportedCount int // the orchestrator's count, which may include earlier crashes
	count         int
	firstCrashAt  time.Time
	// exitSeenAt is when an exit was first reported that has not been counted yet, or zero. The kubelet reports the
	// back-off, which has the count, about 15 s after the exit.
	exitSeenAt time.Time
	// hasCrashedAfterWait means that one of the crashes cannot be explained by a follower that was starting.
	hasCrashedAfterWait bool
}

// observe updates the counts from the function's newest record in the function table. It returns the time
// from which the function counts as being in a crash loop, or the zero time if it can be expected to start.
func (c *crashTracker) observe(now time.Time, record *wire.FunctionRecord) (crashLoopStartsAt time.Time) {
	if c.awaitsFollowers {
		c.followerWaitEndedAt = now // at the earliest
	}
	c.awaitsFollowers = record.AwaitsFollowers()
	startingCount, crashLoopingCount := 0, 0
	isListed := map[string]bool{}
	for _, r := range record.GetReplicas() {
		name := r.GetName()
		isListed[name] = true
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_READY:
			delete(c.byReplica, name)
			c.lastStartCrashed = false
			c.lastCrash = function.Condition{}
			continue
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			startingCount++
		default:
			continue
		}
		crashes := c.observeReplica(now, name, r.Condition())
		if crashes.count >= crashLoopMinCrashes && crashes.hasCrashedAfterWait {
			crashLoopingCount++
			if startsAt := crashes.firstCrashAt.Add(crashLoopMinDuration); startsAt.After(crashLoopStartsAt) {
				crashLoopStartsAt = startsAt
			}
		}
	}
	maps.DeleteFunc(c.byReplica, func(name string, _ replicaCrashes) bool { return !isListed[name] })
	if crashLoopingCount < startingCount {
		return time.Time{}
	}
	return crashLoopStartsAt
}

// observeReplica updates and returns the crashes of a replica that is starting.
func (c *crashTracker) observeReplica(now time.Time, name string, condition function.Condition) replicaCrashes {
	crashes := c.byReplica[name]
	exitedAt := cmp.Or(crashes.exitSeenAt, now)
	crashes.exitSeenAt = time.Time{}
	switch {
	case condition.IsBackingOff() && condition.CrashCount != crashes.reportedCount:
		crashes.firstCrashAt = cmp.Or(crashes.firstCrashAt, now)
		crashes.reportedCount = condition.CrashCount
		crashes.count++
		if !c.awaitsFollowers && exitedAt.Sub(c.followerWaitEndedAt) > followerCrashDelay {
			crashes.hasCrashedAfterWait = true
		}
		c.lastStartCrashed = true
		c.lastCrash = condition
	case !condition.IsBackingOff() && condition.Cause.IsFailure():
		crashes.exitSeenAt = exitedAt
	}
	if c.byReplica == nil {
		c.byReplica = map[string]replicaCrashes{}
	}
	c.byReplica[name] = crashes
	return crashes
}
