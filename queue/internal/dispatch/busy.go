package dispatch

import (
	"encoding/binary"
	"slices"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A busy function answers with a status from saysLater. The function's calls then wait without
// losing a try, and the replica is limited to the number of calls it was handling at the time. The
// limit keeps waiting cheap: nearly all waiting calls are never sent.

const (
	// busyFor is how long a function may say "later" to a call, without Retry-After, before the
	// call uses up tries.
	busyFor = time.Hour
	// A call to a busy function pauses for as long as the call has waited so far, within these
	// bounds.
	leastWait, mostWait = 100 * time.Millisecond, time.Minute
	// A replica that refuses calls while handling none of ours is paused by the same rule, within
	// these bounds.
	leastRest, mostRest = 50 * time.Millisecond, 10 * time.Second
	// roomAfter is how many consecutive answers raise a replica's concurrency limit by 1.
	roomAfter = 20
)

// saysLater are the statuses of a function that is busy or not ready for this request. They say
// nothing about the request itself.
var saysLater = []uint32{408, 423, 425, 429, 503}

// later says whether the function is busy. Without Retry-After, the function's own retry settings
// take precedence.
func (a policy) later(e ending) bool {
	if e.outcome != wire.TryOutcome_TRY_OUTCOME_ANSWERED || e.called || !slices.Contains(saysLater, e.status) {
		return false
	}
	asked, status := a.asked(), int(e.status)
	return !slices.Contains(asked.HttpStatusSuccess, status) &&
		(e.later > 0 || a.spec == nil || !asked.OwnRetries(status))
}

// asked returns the function's settings for async calls, or the zero value if they are unknown.
func (a policy) asked() (c function.RetryConfiguration) {
	if a.spec != nil {
		c = a.spec.Configuration.DefaultAsync
	}
	return c
}

// growing returns the next pause: as long as the time waited so far, within the bounds.
func growing(waited, least, most time.Duration) time.Duration { return min(max(waited, least), most) }

// spread shortens a pause by up to a quarter, so calls refused together do not come back together.
func spread(pause time.Duration, id raftcmd.ID, nowMs int64) time.Duration {
	mixed := (binary.BigEndian.Uint64(id[8:]) ^ uint64(nowMs)) * 0x9E3779B97F4A7C15
	return pause - time.Duration(mixed>>54)*pause/4096
}

// busy is what the leader knows of a replica that has said "later". A new leader starts without
// this knowledge and learns anew.
type busy struct {
	limit   int       // how many calls the replica gets at once
	answers int       // in a row, since the limit has changed
	done    int       // answers in all
	status  uint32    // the status of the last "later"
	at      time.Time // the time of the last "later"
	// idle is when the replica began to refuse calls while handling none of ours. until is when the
	// replica gets the next call. Both are zero while the replica works.
	idle, until time.Time
}

// learn records a replica's answer to an attempt that still holds a slot. before is the result of
// answered when the attempt began.
func (l *functionQueue) learn(replica string, before int, e ending, later bool, now time.Time) {
	b := l.busy[replica]
	if !later {
		if b == nil || e.outcome != wire.TryOutcome_TRY_OUTCOME_ANSWERED {
			return
		}
		b.idle, b.until = time.Time{}, time.Time{}
		b.done++
		b.answers++
		if b.answers < roomAfter {
			return
		}
		b.answers = 0
		b.limit++
		if b.limit >= l.perReplica() {
			delete(l.busy, replica)
		}
		return
	}
	if b == nil {
		b = &busy{limit: l.perReplica()}
		l.busy[replica] = b
	}
	// Calls that have ended since the attempt began were still running then. The attempt fitted
	// within the limit, so the other calls were fewer than the limit.
	others := min(l.onReplica[replica]-1+b.done-before, b.limit-1)
	b.limit, b.answers, b.status, b.at = max(1, others), 0, e.status, now
	if others > 0 {
		return
	}
	if b.idle.IsZero() {
		b.idle = now
	}
	rest := growing(now.Sub(b.idle), leastRest, mostRest)
	if asked := e.pause(); asked > 0 {
		rest = asked
	}
	b.until = now.Add(rest)
}

// answered counts the answers of a replica that has been busy.
func (l *functionQueue) answered(replica string) int {
	if b := l.busy[replica]; b != nil {
		return b.done
	}
	return 0
}

// perReplica is how many calls a replica gets at once while not busy.
func (l *functionQueue) perReplica() int {
	if l.Spec == nil {
		return 1
	}
	return max(1, l.Spec.NumberParallelRequestPerPod)
}

// limited adds the function's concurrency limit and the reason to d, if the limit is lower than
// configured.
func (l *functionQueue) limited(d *wire.FunctionDemand, now time.Time) {
	if len(l.busy) == 0 || l.Spec == nil {
		return
	}
	total := 0
	var last *busy
	for _, name := range l.Ready {
		b := l.busy[name]
		if b == nil {
			total += l.perReplica()
			continue
		}
		total += min(b.limit, l.perReplica())
		if last == nil || b.at.After(last.at) {
			last = b
		}
	}
	if last != nil && total < max(1, l.Spec.NumberParallelRequest) {
		d.AtOnce, d.BusyStatus = uint32(total), last.status
		d.BusyAgoMs = uint64(max(now.Sub(last.at), 0).Milliseconds())
	}
}
