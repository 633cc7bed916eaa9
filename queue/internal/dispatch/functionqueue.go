package dispatch

import (
	"cmp"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Function is the dispatcher's view of an entry in the function table.
type Function struct {
	Name  string                  // the name under which its calls are stored
	Spec  *function.Specification // nil if the function is not in the table
	Ready []string                // replicas that may be called, in the table's order
	// WorkerSessions maps each replica that is a worker to the session of the edge that holds its connection.
	WorkerSessions map[string]uint64
	// TableName is the name that edges and scalers use. If it is empty, they use Name.
	TableName string
	// Workload is name.namespace of a Kubernetes workload, or empty.
	Workload string
}

func (f *Function) tableName() string { return cmp.Or(f.TableName, f.Name) }

// queuedCall is a call in a function's queue. It takes only 24 bytes, because a million of them must fit in
// memory.
type queuedCall struct {
	seq uint64
	id  raftcmd.ID
}

// delayedCall is a call that is not due yet.
type delayedCall struct {
	dueAtMs int64 // Unix milliseconds
	queuedCall
}

// functionQueue is the leader's state for one function: its queued calls and its concurrency slots.
type functionQueue struct {
	Function

	due     priority.Heap[queuedCall]  // Queued, or Waiting and due; FIFO by seq
	waiting priority.Heap[delayedCall] // Waiting and not yet due, by due time
	// cancelled holds the sequence numbers of calls that have finished but are still in one of the heaps.
	// They are removed lazily.
	cancelled map[uint64]struct{}

	counts         callCounts
	usedSlots      int // held by attempts and pending grants
	slotsByReplica map[string]int
	// avoidUntil holds the replicas for which an edge has just released a call, usually because the edge's
	// function table is newer than ours. They are skipped until the given time.
	avoidUntil map[string]time.Time
	throttles  map[string]*replicaThrottle // by replica name

	runnable      bool      // the queue is in assigner.runnable
	countsChanged bool      // counts have changed since the last demand report
	timerAt       time.Time // time of the pending queueTimer, or zero
	missingSince  time.Time // when the function left the table; zero while it is present
	redrivenAt    time.Time // when dead letters were last redriven under this leader, or zero
}

// callCounts holds the number of unfinished calls in each state.
type callCounts struct{ queued, running, awaiting, waiting uint64 }

// counterFor returns the counter for a state, or nil for a final state.
func (c *callCounts) counterFor(s fsm.State) *uint64 {
	switch s {
	case fsm.Queued:
		return &c.queued
	case fsm.Running:
		return &c.running
	case fsm.Awaiting:
		return &c.awaiting
	case fsm.Waiting:
		return &c.waiting
	default:
		return nil
	}
}

func newFunctionQueue(name string) *functionQueue {
	return &functionQueue{
		Function: Function{Name: name},
		due:      priority.New(func(a, b queuedCall) bool { return a.seq < b.seq }),
		waiting: priority.New(func(a, b delayedCall) bool {
			return a.dueAtMs < b.dueAtMs || a.dueAtMs == b.dueAtMs && a.seq < b.seq
		}),
		cancelled:      map[uint64]struct{}{},
		slotsByReplica: map[string]int{},
		avoidUntil:     map[string]time.Time{},
		throttles:      map[string]*replicaThrottle{},
	}
}

// promoteDue moves the calls that have become due from waiting to due. next is when the earliest remaining
// call is due, or 0 if there is none.
func (q *functionQueue) promoteDue(nowMs int64) (moved bool, next int64) {
	for q.waiting.Len() > 0 {
		first := q.waiting.Top()
		if q.consumeCancelled(first.seq) {
			q.waiting.Pop()
			continue
		}
		if first.dueAtMs > nowMs {
			return moved, first.dueAtMs
		}
		q.waiting.Pop()
		q.due.Push(first.queuedCall)
		moved = true
	}
	return moved, 0
}

// peekDue returns the next due call without removing it.
func (q *functionQueue) peekDue() (queuedCall, bool) {
	for q.due.Len() > 0 {
		if p := q.due.Top(); !q.consumeCancelled(p.seq) {
			return p, true
		}
		q.due.Pop()
	}
	return queuedCall{}, false
}

// consumeCancelled reports whether a call is marked as cancelled, and clears the mark. If so, the caller must
// remove the call from its heap.
func (q *functionQueue) consumeCancelled(seq uint64) bool {
	if _, cancelled := q.cancelled[seq]; !cancelled {
		return false
	}
	delete(q.cancelled, seq)
	return true
}

// purgeCancelled removes all cancelled calls from the heaps.
func (q *functionQueue) purgeCancelled() {
	if len(q.cancelled) == 0 {
		return
	}
	for _, p := range q.due.Drain() {
		if !q.consumeCancelled(p.seq) {
			q.due.Push(p)
		}
	}
	for _, r := range q.waiting.Drain() {
		if !q.consumeCancelled(r.seq) {
			q.waiting.Push(r)
		}
	}
	clear(q.cancelled)
}

// pickReplica returns the ready replica with the fewest running calls. ok is false if the function or all of
// its usable replicas are at their concurrency limits.
func (q *functionQueue) pickReplica(now time.Time) (replica string, ok bool) {
	if q.Spec == nil || q.usedSlots >= max(1, q.Spec.NumberParallelRequest) {
		return "", false
	}
	fewest := q.replicaLimit()
	for _, name := range q.Ready {
		if until, avoided := q.avoidUntil[name]; avoided && now.Before(until) {
			continue
		}
		n := q.slotsByReplica[name]
		if b := q.throttles[name]; b != nil && (n >= b.limit || now.Before(b.blockedUntil)) {
			continue
		}
		if n < fewest {
			replica, fewest, ok = name, n, true
		}
	}
	return replica, ok
}

func (q *functionQueue) acquireSlot(replica string) {
	q.usedSlots++
	q.slotsByReplica[replica]++
}

func (q *functionQueue) releaseSlot(replica string) {
	q.usedSlots--
	q.slotsByReplica[replica]--
	if q.slotsByReplica[replica] <= 0 {
		delete(q.slotsByReplica, replica)
	}
}

// nextReplicaRetry returns the earliest time at which an avoided or blocked replica becomes usable again, or
// the zero time if there is none.
func (q *functionQueue) nextReplicaRetry(now time.Time) (at time.Time) {
	consider := func(until time.Time) {
		if until.After(now) && (at.IsZero() || until.Before(at)) {
			at = until
		}
	}
	for _, until := range q.avoidUntil {
		consider(until)
	}
	for _, b := range q.throttles {
		consider(b.blockedUntil)
	}
	return at
}

// pruneAvoided removes expired entries from avoidUntil.
func (q *functionQueue) pruneAvoided(now time.Time) {
	for name, until := range q.avoidUntil {
		if !until.After(now) {
			delete(q.avoidUntil, name)
		}
	}
}

// isReplicaReady reports whether the replica may be called.
func (q *functionQueue) isReplicaReady(replica string) bool {
	for _, name := range q.Ready {
		if name == replica {
			return true
		}
	}
	return false
}

// isObsolete reports whether the queue can be deleted, because it is empty, has nothing left to report, and
// its function has left the table.
func (q *functionQueue) isObsolete() bool {
	return q.counts == callCounts{} && q.usedSlots == 0 && q.Spec == nil && !q.countsChanged
}

// nextDueTime returns when the next call in the Waiting state is due, in Unix milliseconds. It returns 0 if
// such a call is already due and only waits for a slot. ok is false if no call is Waiting.
func (q *functionQueue) nextDueTime() (at int64, ok bool) {
	if q.counts.waiting == 0 {
		return 0, false
	}
	for q.waiting.Len() > 0 && q.consumeCancelled(q.waiting.Top().seq) {
		q.waiting.Pop()
	}
	if uint64(q.waiting.Len()) < q.counts.waiting || q.waiting.Len() == 0 {
		return 0, true
	}
	return q.waiting.Top().dueAtMs, true
}
