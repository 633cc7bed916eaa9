package dispatch

import (
	"cmp"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Function is what the dispatcher knows of a function from the table.
type Function struct {
	Name  string                  // under which its calls are stored
	Spec  *function.Specification // nil: the function is not in the table
	Ready []string                // replicas that may be called, in the table's order
	// Holders has, for each replica that is a worker, the session of the edge with the worker's connection.
	Holders map[string]uint64
	// TableName is the name that edges and scalers use. If it is empty, they use Name.
	TableName string
	// Workload is name.namespace of a Kubernetes workload, or empty.
	Workload string
}

func (f *Function) tableName() string { return cmp.Or(f.TableName, f.Name) }

// place is a call that waits in a function's queue. A place takes only 24 bytes, because a million
// must fit into memory.
type place struct {
	seq uint64
	id  raftcmd.ID
}

// retry is a call that is not due yet.
type retry struct {
	at int64 // UTC milliseconds
	place
}

// functionQueue is what the leader knows about one function: its waiting calls and its run slots.
type functionQueue struct {
	Function

	due     priority.Heap[place] // Queued, or Waiting and due; FIFO by seq
	waiting priority.Heap[retry] // Waiting, by time
	// cancelled marks places in the two heaps whose calls have moved on, by seq.
	cancelled map[uint64]struct{}

	counts    counts
	slots     int // attempts, and grants being proposed
	onReplica map[string]int
	// avoid has replicas for which an edge just gave a call back, because the edge's table is newer than ours. They are
	// passed over until the given time.
	avoid map[string]time.Time
	busy  map[string]*busy // replicas that have said "later"

	runnable  bool      // is in the assigner's list of queues to look at
	changed   bool      // counts have changed since the last demand report
	wakeAt    time.Time // when the assigner's timer checks the queue; zero: never
	goneSince time.Time // when the function was first missing from the table; zero: present
	redriven  time.Time // when dead calls were last redriven; zero: not while this node has led
}

// counts are the numbers of calls by state, as in the state machine.
type counts struct{ queued, running, awaiting, waiting uint64 }

func (c *counts) at(s fsm.State) *uint64 {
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
		Function:  Function{Name: name},
		due:       priority.New(func(a, b place) bool { return a.seq < b.seq }),
		waiting:   priority.New(func(a, b retry) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }),
		cancelled: map[uint64]struct{}{},
		onReplica: map[string]int{},
		avoid:     map[string]time.Time{},
		busy:      map[string]*busy{},
	}
}

// moveDue moves calls whose time has come from waiting to due. next is when the earliest remaining
// call is due, or 0 if none waits.
func (l *functionQueue) moveDue(nowMs int64) (moved bool, next int64) {
	for l.waiting.Len() > 0 {
		first := l.waiting.Top()
		if l.dropCancelled(first.seq) {
			l.waiting.Pop()
			continue
		}
		if first.at > nowMs {
			return moved, first.at
		}
		l.waiting.Pop()
		l.due.Push(first.place)
		moved = true
	}
	return moved, 0
}

// first returns the next due call.
func (l *functionQueue) first() (place, bool) {
	for l.due.Len() > 0 {
		if p := l.due.Top(); !l.dropCancelled(p.seq) {
			return p, true
		}
		l.due.Pop()
	}
	return place{}, false
}

func (l *functionQueue) dropCancelled(seq uint64) bool {
	if _, cancelled := l.cancelled[seq]; !cancelled {
		return false
	}
	delete(l.cancelled, seq)
	return true
}

// sweep removes the marked places from the heaps.
func (l *functionQueue) sweep() {
	if len(l.cancelled) == 0 {
		return
	}
	for _, p := range l.due.Take() {
		if !l.dropCancelled(p.seq) {
			l.due.Push(p)
		}
	}
	for _, r := range l.waiting.Take() {
		if !l.dropCancelled(r.seq) {
			l.waiting.Push(r)
		}
	}
	clear(l.cancelled)
}

// slot chooses the ready replica with the fewest running calls, within both limits of the function.
func (l *functionQueue) slot(now time.Time) (replica string, ok bool) {
	if l.Spec == nil || l.slots >= max(1, l.Spec.NumberParallelRequest) {
		return "", false
	}
	least := l.perReplica()
	for _, name := range l.Ready {
		if until, avoided := l.avoid[name]; avoided && now.Before(until) {
			continue
		}
		n := l.onReplica[name]
		if b := l.busy[name]; b != nil && (n >= b.limit || now.Before(b.until)) {
			continue
		}
		if n < least {
			replica, least, ok = name, n, true
		}
	}
	return replica, ok
}

func (l *functionQueue) take(replica string) {
	l.slots++
	l.onReplica[replica]++
}

func (l *functionQueue) free(replica string) {
	l.slots--
	l.onReplica[replica]--
	if l.onReplica[replica] <= 0 {
		delete(l.onReplica, replica)
	}
}

// passedOverUntil returns when the first skipped replica is usable again; zero: none is skipped.
func (l *functionQueue) passedOverUntil(now time.Time) (at time.Time) {
	soonest := func(until time.Time) {
		if until.After(now) && (at.IsZero() || until.Before(at)) {
			at = until
		}
	}
	for _, until := range l.avoid {
		soonest(until)
	}
	for _, b := range l.busy {
		soonest(b.until)
	}
	return at
}

// tidy removes expired entries from avoid.
func (l *functionQueue) tidy(now time.Time) {
	for name, until := range l.avoid {
		if !until.After(now) {
			delete(l.avoid, name)
		}
	}
}

// has says whether the replica may be called.
func (l *functionQueue) has(replica string) bool {
	for _, name := range l.Ready {
		if name == replica {
			return true
		}
	}
	return false
}

// idle reports whether the queue can be dropped: the queue is empty, and the function has left the
// table.
func (l *functionQueue) idle() bool {
	return l.counts == counts{} && l.slots == 0 && l.Spec == nil && !l.changed
}

// earliest says when the next waiting call is due, in UTC milliseconds. The time is 0 for a call
// that is due and waits for a slot.
func (l *functionQueue) earliest() (at int64, ok bool) {
	if l.counts.waiting == 0 {
		return 0, false
	}
	for l.waiting.Len() > 0 && l.dropCancelled(l.waiting.Top().seq) {
		l.waiting.Pop()
	}
	if uint64(l.waiting.Len()) < l.counts.waiting || l.waiting.Len() == 0 {
		return 0, true
	}
	return l.waiting.Top().at, true
}
