package dispatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Function is the dispatcher's view of an entry in the function table. Scalers publish the table, and edges send calls
// to the replicas.
type Function struct {
	Name          string                  // the name under which its calls are stored
	Spec          *function.Specification // nil if the function is not in the function table
	ReadyReplicas []string                // names of the replicas that may be called
	// WorkerSessions maps each replica that is a worker to the session ID of that edge.
	WorkerSessions map[string]uint64
	// StopNotices explains, by name, why replicas are stopped although they have work in progress.
	StopNotices map[string]string
	// Instances maps the name of each replica, in any state, to its incarnation.
	Instances map[string]string
	// TableName is the function's name in the function table, which edges and scalers use. It can differ from
	// Name in whether it includes the namespace. Empty means the same as Name.
	TableName string
	// Workload is name.namespace of a Kubernetes workload, or empty.
	Workload string
}

func (f *Function) tableName() string { return cmp.Or(f.TableName, f.Name) }

// queuedCall is a call in a function's queue. It takes only 24 bytes, because a million of them must fit in
// memory.
type queuedCall struct {
	// seq is the call's sequence number, which gives the order in which calls were accepted.
	seq uint64
	id  raftcmd.ID
}

// delayedCall is a call in the state fsm.Delayed whose next attempt is not due yet.
type delayedCall struct {
	dueAtMs int64 // Unix milliseconds
	queuedCall
}

// functionQueue is the Raft leader's state for one function: its queued calls and its concurrency slots. The
// assigner, the leader's scheduler, starts calls from it.
type functionQueue struct {
	Function
	callHistory
	isolation
	keys keyHistory
	rate rateLimiter

	// The lanes hold the calls that are ready to start: Queued, or Delayed until a past time.
	dueCalls, refusedCalls, lostCalls lane
	refusedPositions                  map[uint64]refusedPosition // of the calls in refusedCalls, by sequence number
	lastSeq                           uint64                     // the highest sequence number that has been in a lane

	delayedCalls priority.Heap[delayedCall] // Delayed and not yet due, by due time
	// cancelledSeqs holds the sequence numbers of calls that have finished or lost their ordering key, but are
	// still in one of the heaps. They are removed lazily.
	cancelledSeqs map[uint64]struct{}

	counts         callCounts
	usedSlots      int // held by attempts in progress and by those whose start Raft has yet to commit
	slotsByReplica map[string]int
	// formerInstances holds the incarnation that got an attempt, once that has left the function table.
	formerInstances map[*attempt]string
	// skipReplicaUntil holds the replicas for which an edge has just given a call back unsent, usually
	// because the edge's function table is newer than ours. They are skipped until the given time.
	skipReplicaUntil map[string]time.Time
	throttles        map[throttleKey]*throttle // reduced limits of replicas that gave busy responses

	lastDrops map[string]*droppedConnection // by replica

	wasReached       bool      // the function is known to have accepted a connection
	unreachableSince time.Time // no attempt has found a replica listening since then; otherwise zero
	stall            stall

	isRunnable            bool      // the queue is in assigner.runnableQueues, because it may have a call to start
	countsChanged         bool      // counts have changed since they were last reported to the scalers
	timerAt               time.Time // when a timer makes the assigner check this queue again, or zero
	missingSince          time.Time // when the function left the function table; zero while it is present
	deadLettersRequeuedAt time.Time // when permanently failed calls were last requeued by this leader, or zero
}

// callCounts holds the number of unfinished calls in each state. Those that wait for their ordering key count only as
// blocked.
type callCounts struct{ queued, running, awaitingCallback, delayed, blocked uint64 }

// counterFor returns the counter for a state, or nil for a final state.
func (c *callCounts) counterFor(s fsm.State, isBlocked bool) *uint64 {
	if isBlocked {
		return &c.blocked
	}
	switch s {
	case fsm.Queued:
		return &c.queued
	case fsm.Running:
		return &c.running
	case fsm.AwaitingCallback:
		return &c.awaitingCallback
	case fsm.Delayed:
		return &c.delayed
	default:
		return nil
	}
}

func newFunctionQueue(name string) *functionQueue {
	q := &functionQueue{
		Function:  Function{Name: name},
		dueCalls:  priority.New(acceptedBefore),
		lostCalls: priority.New(acceptedBefore),
		callHistory: callHistory{
			refusals:         map[uint64]refusal{},
			interruptedCalls: map[uint64]*interruptedCall{},
			failingWebhooks:  map[uint64]struct{}{},
		},
		isolation: isolation{isolatedAttempts: map[string][]isolatedAttempt{}, longAttempts: map[string]longAttempts{}},
		delayedCalls: priority.New(func(a, b delayedCall) bool {
			return a.dueAtMs < b.dueAtMs || (a.dueAtMs == b.dueAtMs && a.seq < b.seq)
		}),
		keys:             keyHistory{unblockedAtMs: map[uint64]int64{}, retries: map[uint64]retryingHolder{}},
		cancelledSeqs:    map[uint64]struct{}{},
		slotsByReplica:   map[string]int{},
		skipReplicaUntil: map[string]time.Time{},
		throttles:        map[throttleKey]*throttle{},
		refusedPositions: map[uint64]refusedPosition{},
		lastDrops:        map[string]*droppedConnection{},
	}
	q.refusedCalls = priority.New(q.refusedBefore)
	return q
}

// promoteDue moves the calls that have become due from delayedCalls to their lanes. nextDueMs is when the
// earliest remaining call is due, or 0 if there is none.
func (q *functionQueue) promoteDue(nowMs int64) (anyPromoted bool, nextDueMs int64) {
	for q.delayedCalls.Len() > 0 {
		first := q.delayedCalls.Top()
		if q.consumeCancelled(first.seq) {
			q.delayedCalls.Pop()
			continue
		}
		if first.dueAtMs > nowMs {
			return anyPromoted, first.dueAtMs
		}
		q.delayedCalls.Pop()
		q.pushDue(first.queuedCall)
		anyPromoted = true
	}
	return anyPromoted, 0
}

// minCancelledToPurge keeps markCancelled from rebuilding small heaps.
const minCancelledToPurge = 1024

// markCancelled marks a call in one of the heaps as finished. The heaps are rebuilt when most of their calls are, as
// happens when a stream keeps dropping the messages of a function that is down.
func (q *functionQueue) markCancelled(seq uint64) {
	q.cancelledSeqs[seq] = struct{}{}
	if n := len(q.cancelledSeqs); n >= minCancelledToPurge && 2*n > q.dueCount()+q.delayedCalls.Len() {
		q.purgeCancelled()
	}
}

// consumeCancelled reports whether a call is marked as cancelled, and clears the mark. If so, the caller must
// remove the call from its heap.
func (q *functionQueue) consumeCancelled(seq uint64) bool {
	if _, cancelled := q.cancelledSeqs[seq]; !cancelled {
		return false
	}
	delete(q.cancelledSeqs, seq)
	return true
}

// purgeCancelled removes all cancelled calls from the heaps.
func (q *functionQueue) purgeCancelled() {
	if len(q.cancelledSeqs) == 0 {
		return
	}
	q.removeDue(func(queuedCall) bool { return false })
	for _, call := range q.delayedCalls.TakeAll() {
		if !q.consumeCancelled(call.seq) {
			q.delayedCalls.Push(call)
		}
	}
	clear(q.cancelledSeqs)
}

// acquireSlot takes a slot of the replica for the call with this sequence number, which is 0 if it has none yet.
func (q *functionQueue) acquireSlot(replica string, seq uint64) {
	q.usedSlots++
	q.slotsByReplica[replica]++
	q.beginIsolation(replica, seq)
}

func (q *functionQueue) releaseSlot(replica string, seq uint64) {
	q.usedSlots--
	q.slotsByReplica[replica]--
	if q.slotsByReplica[replica] <= 0 {
		delete(q.slotsByReplica, replica)
		delete(q.longAttempts, replica)
	}
	q.endIsolation(replica, seq)
}

// pruneSkippedReplicas removes expired entries from skipReplicaUntil.
func (q *functionQueue) pruneSkippedReplicas(now time.Time) {
	for name, usableAt := range q.skipReplicaUntil {
		if !usableAt.After(now) {
			delete(q.skipReplicaUntil, name)
		}
	}
}

// isReplicaReady reports whether the replica may be called.
func (q *functionQueue) isReplicaReady(replica string) bool {
	return slices.Contains(q.ReadyReplicas, replica)
}

// isObsolete reports whether the queue can be deleted, because it is empty, has nothing left to report, and
// its function has left the table.
func (q *functionQueue) isObsolete() bool {
	return q.counts == callCounts{} && q.usedSlots == 0 && q.Spec == nil && !q.countsChanged
}

// nextDueTime returns when the next call in the Delayed state is due, in Unix milliseconds. It returns 0 if
// such a call is already due and only waits for a slot. ok is false if no call is Delayed.
func (q *functionQueue) nextDueTime() (dueAtMs int64, ok bool) {
	if q.counts.delayed == 0 {
		return 0, false
	}
	for q.delayedCalls.Len() > 0 && q.consumeCancelled(q.delayedCalls.Top().seq) {
		q.delayedCalls.Pop()
	}
	// counts.delayed includes the Delayed calls that have moved to a lane, so a shorter heap means that one
	// is due.
	if uint64(q.delayedCalls.Len()) < q.counts.delayed || q.delayedCalls.Len() == 0 {
		return 0, true
	}
	return q.delayedCalls.Top().dueAtMs, true
}
