package dispatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
)

// The state machine decides which call holds an ordering key. A blocked call is in none of the assigner's heaps, so it
// costs nothing here until a change says that it has got its key.

const (
	// stuckKeyThreshold is how long the retries of a call may take before its key counts as stuck. The default retries
	// end sooner.
	stuckKeyThreshold = 30 * time.Second
	// maxReportedKeys is how many blocked keys of a function are named, and maxExaminedKeys limits the search for them.
	maxReportedKeys = 3
	maxExaminedKeys = 10_000
)

// keyHistory has times, in Unix milliseconds, of the calls that hold ordering keys.
type keyHistory struct {
	unblockedAtMs map[uint64]int64          // by sequence number, until the call starts
	retries       map[uint64]retryingHolder // by key
}

// retryingHolder is a call that needs more than one attempt.
type retryingHolder struct {
	seq              uint64
	firstAttemptAtMs int64 // the first that this leader knows of
}

// update follows a change of a call that has a key.
func (h *keyHistory) update(c *fsm.Change, now time.Time) {
	key := c.Call.OrderingKey
	hasFinished := c.Call.FinishedUnixMs != 0
	if c.WasBlocked && !hasFinished {
		h.unblockedAtMs[c.Call.Seq] = now.UnixMilli()
	} else {
		delete(h.unblockedAtMs, c.Call.Seq)
	}
	switch {
	case hasFinished || c.Call.IsBlocked:
		if h.retries[key].seq == c.Call.Seq {
			delete(h.retries, key)
		}
	case c.Call.State == fsm.Delayed && c.Call.StartedUnixMs != 0 && h.retries[key].seq != c.Call.Seq:
		h.retries[key] = retryingHolder{seq: c.Call.Seq, firstAttemptAtMs: c.Call.StartedUnixMs}
	}
}

// BlockedKey describes an ordering key for which calls wait. See wire.BlockedKey.
type BlockedKey struct {
	Holder               fsm.Call
	Blocked              int
	IsStuck, FillsWindow bool
}

// blockedKeys returns the function's most important blocked keys: those that hold up a whole subscription, then the
// stuck ones, then those with the most calls.
func (q *functionQueue) blockedKeys(m *fsm.Machine, now time.Time) (described []BlockedKey) {
	var fillingWindows []uint64
	if q.hasSpareCapacity(now) { // otherwise, more messages could not start anyway
		fillingWindows = fsm.StateOf[*stream.State](m).KeysFillingWindows(q.Name)
	}
	var stuck, largest keyRanking
	for key := range q.keys.retries {
		if k := q.describeKey(m, key); k.IsStuck {
			stuck.add(key, k.Blocked)
		}
		if stuck.examine() {
			break
		}
	}
	for key, blocked := range m.BlockedKeys(q.Name) {
		largest.add(key, blocked)
		if largest.examine() {
			break
		}
	}
	keys := slices.Concat(fillingWindows, stuck.keys(), largest.keys())
	for i, key := range keys {
		if len(described) < maxReportedKeys && slices.Index(keys, key) == i {
			k := q.describeKey(m, key)
			k.FillsWindow = i < len(fillingWindows)
			described = append(described, k)
		}
	}
	return described
}

// hasSpareCapacity reports whether calls of other keys would start if there were any. One call that is running or
// about to start may be the key's own.
func (q *functionQueue) hasSpareCapacity(now time.Time) bool {
	if !q.hasDueCalls() {
		return q.rate.allows(now) && (q.usedSlots <= 1 || q.hasFreeReplica(now))
	}
	return q.rate.interval == 0 && q.dueCount() == 1 && q.hasFreeReplica(now)
}

func (q *functionQueue) hasFreeReplica(now time.Time) bool {
	_, ok := q.pickReplica(&q.dueCalls, now, nil)
	return ok
}

func (q *functionQueue) describeKey(m *fsm.Machine, key uint64) BlockedKey {
	id, blocked, _ := m.KeyHolder(q.Name, key)
	if blocked == 0 {
		return BlockedKey{}
	}
	k := BlockedKey{Blocked: blocked}
	k.Holder, _ = m.Call(id)
	if retry := q.keys.retries[key]; retry.seq == k.Holder.Seq {
		heldMs := max(k.Holder.StartedUnixMs, k.Holder.NextAttemptUnixMs) - retry.firstAttemptAtMs
		waitsForRateMs := int64(max(k.Holder.Attempts, 1)-1) * q.rate.interval.Milliseconds()
		k.IsStuck = heldMs-waitsForRateMs >= stuckKeyThreshold.Milliseconds()
	}
	return k
}

// keyRanking keeps the maxReportedKeys keys with the most blocked calls.
type keyRanking struct {
	top      []rankedKey
	examined int
}

type rankedKey struct {
	key     uint64
	blocked int
}

// examine counts a key, and reports whether the search must end.
func (r *keyRanking) examine() (isDone bool) {
	r.examined++
	return r.examined >= maxExaminedKeys
}

func (r *keyRanking) add(key uint64, blocked int) {
	r.top = append(r.top, rankedKey{key, blocked})
	slices.SortFunc(r.top, func(a, b rankedKey) int { return cmp.Or(b.blocked-a.blocked, cmp.Compare(a.key, b.key)) })
	r.top = r.top[:min(len(r.top), maxReportedKeys)]
}

func (r *keyRanking) keys() (keys []uint64) {
	for _, ranked := range r.top {
		keys = append(keys, ranked.key)
	}
	return keys
}
