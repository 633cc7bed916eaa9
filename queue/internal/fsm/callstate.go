package fsm

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// callState holds calls, their functions, uploads and idempotency keys.
type callState struct {
	lastFinishOrder uint64 // highest call.finishOrder assigned so far

	totalUsage    Usage // of all calls
	externalUsage Usage // of calls from external callers without an API key

	backlog           backlog              // calls unchanged since they were accepted
	calls             map[raftcmd.ID]*call // all other calls
	functions         map[string]*function
	functionsByNumber []*function // indexed by function.number
	// Each call in calls is also in exactly one of these: unfinished (unordered), finished (in finish order),
	// withResponse (calls whose response is still retained, by expiry), or its function's deadLetters (in
	// finish order).
	unfinished, finished callList
	withResponse         priority.Heap[*call]
	deadLetterCount      int // across all functions

	uploads     map[raftcmd.ID]*upload
	uploadBytes uint64 // total size of uploads

	keys          map[keyDigest]keyRecord
	keysByExpiry  priority.Heap[keyExpiry]
	secondaryKeys int // number of entries in keys that have isSecondary set

	loadedFinished []*call // used only by Load: finished calls that are not yet in any list

	spareCalls []*call // zeroed structs for allocCall
}

func newCallState() callState {
	return callState{
		backlog:      backlog{index: newTable()},
		calls:        make(map[raftcmd.ID]*call),
		withResponse: priority.New(responseExpiresBefore),
		uploads:      make(map[raftcmd.ID]*upload),
		keys:         make(map[keyDigest]keyRecord),
		keysByExpiry: priority.New(keyExpiry.expiresBefore),
		functions:    make(map[string]*function),
	}
}

// function holds the per-function state: its interned name, counters, usage and dead letters.
type function struct {
	name        string
	number      uint32 // index into functionsByNumber; may differ between nodes
	counters    Counters
	usage       Usage
	deadLetters callList
	dirty       bool // the counters must be written at the end of the entry
}

// call is the in-memory state of a call that is not in the backlog. The payload stays in the store. Times are
// Unix milliseconds.
type call struct {
	previous, next *call // neighbors in the callList that holds the call

	function      *function
	attempt       *attempt
	extras        *callExtras // nil for most calls
	lastError     string
	seq           uint64
	finishOrder   uint64 // 1 for the first call that finished, and so on; 0 while unfinished
	enqueuedMs    int64
	startedMs     int64
	nextAttemptMs int64
	finishedMs    int64
	id            raftcmd.ID
	attempts      uint32
	maxAttempts   uint32
	lastStatus    uint32
	size          uint32
	hash          uint64 // hash of the stored record
	state         State
	dirty         bool // the record must be written at the end of the entry
	dropped       bool
	external      bool // sent by an external caller without an API key
}

// attempt is the additional state of a Running or Awaiting call. The previous state and start time are
// restored if the attempt is released.
type attempt struct {
	session         uint64 // 0 while the call is Awaiting
	fence           uint64
	replica         string
	previousState   State
	previousStartMs int64 // start of the previous attempt
}

// callExtras holds the fields that few calls need, to keep call small.
type callExtras struct {
	expiresAtMs int64  // no attempt starts after this time; 0 means never
	retentionMs uint64 // how long to retain the response; 0 if not requested
	responseSeq uint64 // payload sequence number of the retained response; 0 if none
	// responseSize is in bytes. It is not part of any record; see LoadResponseSizes.
	responseSize    uint64
	retainedUntilMs int64 // set when the call finishes with a retained response
	body            *Body // nil if there is no uploaded body, or it has been removed
}

func applyCallCommand(a *applier, c raftcmd.Command) (r Result, handled bool) {
	switch c := c.(type) {
	case raftcmd.Accept:
		return a.acceptCall(c), true
	case raftcmd.Grant:
		return a.grantAttempt(c), true
	case raftcmd.Finish:
		return a.finishAttempt(c), true
	case raftcmd.PutPart:
		return a.putPart(c), true
	case raftcmd.DropUpload:
		return a.dropUploadCommand(c), true
	case raftcmd.Cancel:
		return a.cancelCall(c), true
	case raftcmd.Expire:
		return a.expireCall(c), true
	case raftcmd.Redrive:
		return a.redriveDeadLetters(c), true
	case raftcmd.Purge:
		return a.purgeDeadLetters(c), true
	case raftcmd.Forget:
		return a.collectGarbage(c), true
	default:
		return Result{}, false
	}
}

func loadCallRecord(m *Machine, o Op) (handled bool, err error) {
	switch o.Bucket {
	case BucketPayload: // payloads are not loaded; the state record holds their hash
		return true, nil
	case BucketCall:
		return true, m.loadCall(o)
	case BucketFunction:
		return true, decodeCounters(&m.internFunction(string(o.Key)).counters, o.Value)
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
	m.updateCallHash(c, o.Key, o.Value)
	m.calls[c.id] = c
	if !c.state.isUnfinished() {
		if c.state == Dead { // dead letters keep their payload, other finished calls do not
			m.chargeRequest(c)
		}
		m.loadedFinished = append(m.loadedFinished, c)
		return nil
	}
	c.function.counters.countTransition(0, c.state)
	m.updateCallUsage(c, 0, c.state)
	m.chargeRequest(c)
	m.unfinished.push(c)
	m.moveToBacklog(c)
	return nil
}

// rebuildHistory adds the finished calls collected during Load to their lists, in finish order.
func (m *Machine) rebuildHistory() {
	slices.SortFunc(m.loadedFinished, func(a, b *call) int { return cmp.Compare(a.finishOrder, b.finishOrder) })
	for _, c := range m.loadedFinished {
		m.addToHistory(c, c.state)
	}
	m.loadedFinished = nil
}

// flushCalls writes each dirty call and function record once, in the order in which they became dirty.
func (a *applier) flushCalls() {
	for _, c := range a.dirtyCalls {
		c.dirty = false
		if !c.dropped {
			key, record := a.arenaNumberKey(c.seq), appendCall(a.allocBytes(estimateCallRecordSize(c)), c)
			a.putRecord(BucketCall, key, record)
			a.updateCallHash(c, key, record)
			a.moveToBacklog(c)
		}
	}
	for _, f := range a.dirtyFunctions {
		f.dirty = false
		a.putRecord(BucketFunction, []byte(f.name), encodeCounters(f.counters))
	}
}

// markDirty schedules the records of c and of its function to be written by flushCalls.
func (a *applier) markDirty(c *call) {
	if !c.dirty {
		c.dirty = true
		a.dirtyCalls = append(a.dirtyCalls, c)
	}
	if !c.function.dirty {
		c.function.dirty = true
		a.dirtyFunctions = append(a.dirtyFunctions, c.function)
	}
}

// internFunction returns the state of the named function, creating it if necessary.
func (m *Machine) internFunction(name string) *function {
	f, ok := m.functions[name]
	if !ok {
		f = &function{name: name, number: uint32(len(m.functionsByNumber))}
		m.functions[name] = f
		m.functionsByNumber = append(m.functionsByNumber, f)
	}
	return f
}
