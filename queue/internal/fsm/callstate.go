package fsm

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// callState holds calls, their functions, uploads and idempotency keys.
type callState struct {
	ended uint64 // last place given to a finished call: forgetting goes in this order

	all     Holding // of every function
	outside Holding // of callers from outside without a key

	backlog   backlog              // accepted, not touched since
	calls     map[raftcmd.ID]*call // all others
	functions map[string]*function
	numbered  []*function // by number
	// Each member of calls is in exactly one place: unfinished (unordered), finished (in order of
	// ending), kept (succeeded, with an answer, until the answer expires), or the function's dead
	// list (in order of ending).
	unfinished, finished list
	kept                 priority.Heap[*call]
	dead                 int // of all functions

	uploads     map[raftcmd.ID]*upload
	uploadBytes uint64 // total size of uploads

	keys      map[keyDigest]key
	keysByAge priority.Heap[agingKey]
	rivals    int // entries in keys for a text that another caller used first (useKey)

	unplaced []*call // while the state is loaded: calls that have ended, and are in no list yet

	spare []*call // to be used again
}

func newCallState() callState {
	return callState{
		backlog:   backlog{table: newTable()},
		calls:     make(map[raftcmd.ID]*call),
		kept:      priority.New(soonerKept),
		uploads:   make(map[raftcmd.ID]*upload),
		keys:      make(map[keyDigest]key),
		keysByAge: priority.New(agingKey.before),
		functions: make(map[string]*function),
	}
}

// function is the one copy of a function's name, and its counters.
type function struct {
	name     string
	number   uint32 // in numbered; differs from node to node
	counters Counters
	holding  Holding
	dead     list
	touched  bool
}

// call is the index entry of one call that is not in the backlog. What only a running call needs is in attempt.
type call struct {
	previous, next *call // in its list

	function    *function
	attempt     *attempt
	extras      *extras // nil: none
	lastError   string
	seq         uint64
	ended       uint64 // place in the order of finishing; 0: unfinished
	enqueued    int64
	started     int64
	nextAttempt int64
	finished    int64
	id          raftcmd.ID
	attempts    uint32
	maxAttempts uint32
	lastStatus  uint32
	size        uint32
	sum         uint64 // its record's hash
	state       State
	touched     bool
	dropped     bool
	outside     bool // accepted from outside, from a caller without a key
}

// attempt is the extra state of a running call: who makes the attempt, and what a release restores.
type attempt struct {
	session uint64 // 0: awaiting
	fence   uint64
	replica string
	from    State
	started int64 // start of the previous attempt
}

// extras holds the fields that few calls need.
type extras struct {
	expire  int64  // no attempt begins later, UTC milliseconds; 0: never
	keepFor uint64 // after the end, milliseconds; 0: the answer is not asked for
	answer  uint64 // the answer's sequence number; 0: none
	// answerSize is in bytes. No record stores the size: see Measure.
	answerSize uint64
	keptUntil  int64 // once the call has ended with an answer
	body       *Body // nil: no separate body, or removed with the payload
}

func applyCalls(a *application, c raftcmd.Command) (r Result, known bool) {
	switch c := c.(type) {
	case raftcmd.Accept:
		return a.accept(c), true
	case raftcmd.Grant:
		return a.grant(c), true
	case raftcmd.Finish:
		return a.finish(c), true
	case raftcmd.PutPart:
		return a.putPart(c), true
	case raftcmd.DropUpload:
		return a.dropUploadCommand(c), true
	case raftcmd.Cancel:
		return a.cancel(c), true
	case raftcmd.Bury:
		return a.expire(c), true
	case raftcmd.Redrive:
		return a.redrive(c), true
	case raftcmd.Purge:
		return a.purge(c), true
	case raftcmd.Forget:
		return a.forget(c), true
	default:
		return Result{}, false
	}
}

func loadCalls(m *Machine, o Op) (known bool, err error) {
	switch o.Bucket {
	case BucketPayload: // the state record has all the machine keeps of payloads
		return true, nil
	case BucketCall:
		return true, m.loadCall(o)
	case BucketFunction:
		return true, decodeCounters(&m.intern(string(o.Key)).counters, o.Value)
	case BucketUpload:
		u, err := decodeUpload(o.Key, o.Value)
		if err != nil {
			return true, err
		}
		m.uploads[u.id] = u
		m.uploadBytes += u.size
		return true, nil
	case BucketKey:
		digest, k, err := m.decodeKey(o.Key, o.Value)
		if err != nil {
			return true, err
		}
		m.addKey(digest, k)
		return true, nil
	default:
		return false, nil
	}
}

func (m *Machine) loadCall(o Op) error {
	c, err := m.decodeCall(o.Key, o.Value)
	if err != nil {
		return err
	}
	m.accountCall(c, o.Key, o.Value)
	m.calls[c.id] = c
	if !c.state.unfinished() {
		if c.state == Dead { // of the ended calls, only dead calls keep their payload
			m.holdBytes(c)
		}
		m.unplaced = append(m.unplaced, c)
		return nil
	}
	c.function.counters.count(0, c.state)
	m.holdCall(c, 0, c.state)
	m.holdBytes(c)
	m.unfinished.push(c)
	m.rest(c)
	return nil
}

// placeLoaded puts the ended calls into their lists, in the order in which they ended.
func (m *Machine) placeLoaded() {
	slices.SortFunc(m.unplaced, func(a, b *call) int { return cmp.Compare(a.ended, b.ended) })
	for _, c := range m.unplaced {
		m.place(c, c.state)
	}
	m.unplaced = nil
}

// flushCalls writes each touched record once, in the order of first touch.
func (a *application) flushCalls() {
	for _, c := range a.touched {
		c.touched = false
		if !c.dropped {
			key, record := a.number(c.seq), appendCall(a.take(callBytes(c)), c)
			a.put(BucketCall, key, record)
			a.accountCall(c, key, record)
			a.rest(c)
		}
	}
	for _, f := range a.touchedFunctions {
		f.touched = false
		a.put(BucketFunction, []byte(f.name), encodeCounters(f.counters))
	}
}

func (a *application) touch(c *call) {
	if !c.touched {
		c.touched = true
		a.touched = append(a.touched, c)
	}
	if !c.function.touched {
		c.function.touched = true
		a.touchedFunctions = append(a.touchedFunctions, c.function)
	}
}

func (m *Machine) intern(name string) *function {
	f, ok := m.functions[name]
	if !ok {
		f = &function{name: name, number: uint32(len(m.numbered))}
		m.functions[name] = f
		m.numbered = append(m.numbered, f)
	}
	return f
}
