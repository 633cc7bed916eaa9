package fsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Of a function's unfinished calls with the same ordering key, one holds the key and the others are blocked. The holder
// is the call that has an attempt in progress, or else the oldest. That follows from the calls' records, so nothing
// else is stored. The machine grants no attempt to a blocked call, whatever a leader proposes.

// MetaKeyOrdering is the key of a record in BucketMeta that is written with the first ordering key. From then on, older
// releases must not open the state.
const MetaKeyOrdering = "ordering-keys"

// orderingKeys holds the keys of one function's unfinished calls. The zero value is empty.
type orderingKeys struct {
	holders map[uint64]raftcmd.ID
	blocked map[uint64]*blockedCalls // only for the keys that have any
}

// blockedCalls are the calls that wait for one key.
type blockedCalls struct {
	count int
	// entries also has calls that have finished, which are removed lazily, and may have a redriven call twice.
	entries priority.Heap[callRef]
}

type callRef struct {
	seq uint64
	id  raftcmd.ID
}

func (r callRef) isOlderThan(other callRef) bool { return r.seq < other.seq }

// minEntriesToCompact keeps small heaps from being rebuilt.
const minEntriesToCompact = 64

// KeyHolder returns the ID of the call that holds an ordering key, and the number of calls that it blocks.
func (m *Machine) KeyHolder(function string, key uint64) (id raftcmd.ID, blocked int, isHeld bool) {
	f := m.functions[function]
	if f == nil {
		return id, 0, false
	}
	if calls := f.keys.blocked[key]; calls != nil {
		blocked = calls.count
	}
	id, isHeld = f.keys.holders[key]
	return id, blocked, isHeld
}

// BlockedKeys yields a function's ordering keys that have blocked calls, and their number, in random order.
func (m *Machine) BlockedKeys(function string) iter.Seq2[uint64, int] {
	return func(yield func(uint64, int) bool) {
		f := m.functions[function]
		if f == nil {
			return
		}
		for key, calls := range f.keys.blocked {
			if !yield(key, calls.count) {
				return
			}
		}
	}
}

// UseOrderingKeys must be called by a kind that stores an ordering key in its own records.
func (e *Entry) UseOrderingKeys() { e.applier.useOrderingKeys() }

func (a *applier) useOrderingKeys() {
	if !a.usesOrderingKeys {
		a.usesOrderingKeys = true
		a.putRecord(BucketMeta, []byte(MetaKeyOrdering), []byte{1})
	}
}

func (c *call) isBlocked() bool {
	return c.orderingKey != 0 && (c.state == Queued || c.state == Delayed) &&
		c.function.keys.holders[c.orderingKey] != c.id
}

// addToKey registers an unfinished call. It gets its key only if that is free.
func (c *call) addToKey() {
	keys := &c.function.keys
	if keys.holders == nil {
		*keys = orderingKeys{holders: map[uint64]raftcmd.ID{}, blocked: map[uint64]*blockedCalls{}}
	}
	if _, isHeld := keys.holders[c.orderingKey]; isHeld {
		keys.block(c.orderingKey, callRef{c.seq, c.id})
	} else {
		keys.holders[c.orderingKey] = c.id
	}
}

func (k *orderingKeys) block(key uint64, ref callRef) {
	calls := k.blocked[key]
	if calls == nil {
		calls = &blockedCalls{entries: priority.New(callRef.isOlderThan)}
		k.blocked[key] = calls
	}
	calls.count++
	calls.entries.Push(ref)
}

// loadOrderingKey registers an unfinished call for Load, which sees the calls in order of acceptance.
func (m *Machine) loadOrderingKey(c *call) {
	keys := &c.function.keys
	holderID, isHeld := keys.holders[c.orderingKey]
	if !isHeld || c.attempt == nil {
		c.addToKey()
		return
	}
	redriven, _ := m.Call(holderID)
	keys.block(c.orderingKey, callRef{redriven.Seq, redriven.ID})
	keys.holders[c.orderingKey] = c.id
}

// updateOrderingKey follows a call with a key to its new state. It returns the other call that has thereby got or lost
// the key, if there is one.
func (a *applier) updateOrderingKey(c *call, previousState State) (other raftcmd.ID, hasOther bool) {
	keys := &c.function.keys
	switch {
	case previousState == 0:
		a.useOrderingKeys()
		c.addToKey()
	case previousState == Dead:
		c.addToKey()
		return a.yieldToOldest(c)
	case c.state.isUnfinished():
		return a.yieldToOldest(c)
	case keys.holders[c.orderingKey] != c.id:
		a.uncountBlocked(keys, c.orderingKey)
	case keys.blocked[c.orderingKey] != nil:
		return a.passKey(keys, c.orderingKey), true
	case len(keys.holders) == 1:
		*keys = orderingKeys{} // maps do not shrink
	default:
		delete(keys.holders, c.orderingKey)
	}
	return other, false
}

// yieldToOldest passes the key of c to a redriven call that is older than the holder, unless an attempt is in progress.
// c is one of the two, and the other is returned.
func (m *Machine) yieldToOldest(c *call) (other raftcmd.ID, hasYielded bool) {
	keys := &c.function.keys
	calls := keys.blocked[c.orderingKey]
	if calls == nil || c.attempt != nil {
		return other, false
	}
	holder, _ := m.Call(keys.holders[c.orderingKey])
	if holder.State == Running || holder.State == AwaitingCallback || holder.Seq < m.oldestBlocked(calls).seq {
		return other, false
	}
	keys.block(c.orderingKey, callRef{holder.Seq, holder.ID})
	if next := m.passKey(keys, c.orderingKey); next != c.id {
		return next, true
	}
	return holder.ID, true
}

// passKey makes the oldest blocked call the holder, and returns its ID.
func (m *Machine) passKey(keys *orderingKeys, key uint64) raftcmd.ID {
	next := m.oldestBlocked(keys.blocked[key])
	keys.blocked[key].entries.Pop()
	keys.holders[key] = next.id
	m.uncountBlocked(keys, key)
	return next.id
}

// oldestBlocked removes obsolete entries until the oldest blocked call is at the top, and returns that.
func (m *Machine) oldestBlocked(calls *blockedCalls) callRef {
	for m.isObsolete(calls.entries.Top()) {
		calls.entries.Pop()
	}
	return calls.entries.Top()
}

func (m *Machine) isObsolete(entry callRef) bool {
	c, _ := m.Call(entry.id)
	return c.Seq != entry.seq || !c.IsBlocked
}

// uncountBlocked records that one of a key's calls is no longer blocked.
func (m *Machine) uncountBlocked(keys *orderingKeys, key uint64) {
	calls := keys.blocked[key]
	calls.count--
	if calls.count == 0 {
		delete(keys.blocked, key)
		return
	}
	if calls.entries.Len() < 2*calls.count+minEntriesToCompact {
		return
	}
	entries := slices.DeleteFunc(calls.entries.TakeAll(), m.isObsolete)
	slices.SortFunc(entries, func(a, b callRef) int { return cmp.Compare(a.seq, b.seq) })
	for _, entry := range slices.Compact(entries) {
		calls.entries.Push(entry)
	}
}
