package fsm

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// callState holds async calls, their functions, their idempotency keys, and uploads, which are large request
// bodies that are stored in parts before their call is accepted.
type callState struct {
	lastFinishOrder uint64 // highest call.finishOrder assigned so far

	totalUsage    Usage // resources that all calls count against quotas
	externalUsage Usage // the part of totalUsage from external callers without an API key

	// backlog stores, in compact form, the queued calls that have not changed since they were accepted.
	backlog             backlog
	callsOutsideBacklog map[raftcmd.ID]*call // all other calls
	functions           map[string]*function
	functionsByNumber   []*function // indexed by function.number
	// Each call in callsOutsideBacklog is also in exactly one of these: unfinishedOutsideBacklog (unordered),
	// finishedCalls (in finish order), callsByResponseExpiry (finished calls whose response is still
	// retained), or its function's deadLetters (in finish order).
	unfinishedOutsideBacklog, finishedCalls callList
	callsByResponseExpiry                   priority.Heap[*call]
	deadLetterCount                         int // across all functions

	usesOrderingKeys bool              // the record MetaKeyOrdering exists
	attributesBySeq  map[uint64]string // of the calls that have attributes

	uploads     map[raftcmd.ID]*upload
	uploadBytes uint64 // total size of the uploads in progress

	idempotencyKeys   map[keyDigest]keyRecord
	keysByExpiry      priority.Heap[keyExpiry]
	secondaryKeyCount int           // entries of idempotencyKeys for a key that another caller used first
	kindKeys          KindKeyCounts // entries of idempotencyKeys that Entry.PutKey has stored

	loadedFinishedCalls []*call // used only by Load: finished calls that are not yet in any list

	spareCalls []*call // zeroed structs for allocCall
}

func newCallState() callState {
	return callState{
		backlog:               backlog{positionByID: newIDTable()},
		callsOutsideBacklog:   make(map[raftcmd.ID]*call),
		callsByResponseExpiry: priority.New(responseExpiresBefore),
		attributesBySeq:       make(map[uint64]string),
		uploads:               make(map[raftcmd.ID]*upload),
		idempotencyKeys:       make(map[keyDigest]keyRecord),
		keysByExpiry:          priority.New(keyExpiry.expiresBefore),
		functions:             make(map[string]*function),
	}
}

// function holds the per-function state: its interned name, counters, usage and dead letters.
type function struct {
	name          string
	number        uint32 // index into functionsByNumber; may differ between nodes
	counters      Counters
	usage         Usage
	deadLetters   callList
	keys          orderingKeys
	lastGrantAtMs int64 // see Machine.LastAttemptUnixMs
	storedCalls   int   // in any state
	dirty         bool  // the counters must be written once the current log entry is applied
}

// call is the in-memory state of a call that is not in the backlog. The payload stays in the store. Times are
// Unix milliseconds.
type call struct {
	previous, next *call // neighbors in the callList that holds the call

	function  *function
	attempt   *attempt
	extras    *callExtras // nil for most calls
	lastError string
	// seq is the sequence number assigned on acceptance, and the key of the call's record in the store.
	seq             uint64
	finishOrder     uint64 // 1 for the first call that finished, and so on; 0 while unfinished
	orderingKey     uint64 // 0 if the call has none
	enqueuedAtMs    int64
	startedAtMs     int64
	nextAttemptAtMs int64
	finishedAtMs    int64
	id              raftcmd.ID
	attemptCount    uint32
	maxAttempts     uint32
	lastStatus      uint32 // HTTP status of the latest attempt
	payloadSize     uint32
	storedHash      uint64 // hash of the stored record, which is subtracted from the state hash when it changes
	state           State
	dirty           bool // the record must be written once the current log entry is applied
	isDropped       bool // garbage-collected or purged, so the record must not be written again
	isExternal      bool // sent by an external caller without an API key
}

// attempt is the additional state of a Running or AwaitingCallback call. An edge makes the attempt by sending the call
// to a replica. If the edge gives the call back unsent (raftcmd.OutcomeReleased), the previous state and start time are
// restored.
type attempt struct {
	sessionID           uint64 // the delivering edge's session; 0 while AwaitingCallback
	fence               uint64 // fencing token: the log index of the entry that started the attempt
	replica             string
	previousState       State
	previousStartedAtMs int64 // start of the previous attempt
}

// callExtras holds the fields that few calls need, to keep call small.
type callExtras struct {
	expiresAtMs         int64  // no attempt starts after this time; 0 means never
	responseRetentionMs uint64 // how long to retain the response; 0 if not requested
	responseSeq         uint64 // key of the retained response in BucketPayload; 0 if none
	// responseSize is in bytes. It is not persisted; LoadResponseSizes restores it from the stored response.
	responseSize        uint64
	responseExpiresAtMs int64 // set when the call finishes with a retained response
	uploadedBody        *Body // nil if there is no uploaded body, or it has been removed

	origin      *Origin // nil unless a kind owns the call
	isAbandoned bool    // the attempt in progress is the last; see Entry.AbandonCall

	regularAttemptAtMs int64 // see Call.RegularAttemptUnixMs
}

// applyCallCommand applies c as part of the log entry that a is applying. handled is false if c is not a
// command for calls or uploads.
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
		return a.applyDropUpload(c), true
	case raftcmd.Cancel:
		return a.cancelCall(c), true
	case raftcmd.RetryNow:
		return a.retryNow(c), true
	case raftcmd.Expire:
		return a.expireCall(c), true
	case raftcmd.Redrive:
		return a.redriveDeadLetters(c), true
	case raftcmd.Purge:
		return a.purgeDeadLetters(c), true
	case raftcmd.MarkLost:
		return a.markLost(c), true
	case raftcmd.CollectGarbage:
		return a.collectGarbage(c), true
	default:
		return Result{}, false
	}
}

// loadCallRecord loads the stored record in op into m. handled is false if its bucket is not part of
// callState.
func loadCallRecord(m *Machine, op Op) (handled bool, err error) {
	switch op.Bucket {
	case BucketPayload: // payloads stay in the store; only their combined hash is loaded, with the metadata
		return true, nil
	case BucketCall:
		return true, m.loadCall(op)
	case BucketCallAttributes:
		return true, m.loadAttributes(op)
	case BucketFunction:
		return true, decodeCounters(&m.internFunction(string(op.Key)).counters, op.Value)
	case BucketUpload:
		u, err := decodeUpload(op.Key, op.Value)
		if err != nil {
			return true, err
		}
		m.uploads[u.id] = u
		m.uploadBytes += u.size
		return true, nil
	case BucketIdempotencyKey:
		digest, key, err := m.decodeKey(op.Key, op.Value)
		if err != nil {
			return true, err
		}
		m.addKey(digest, key)
		return true, nil
	default:
		return false, nil
	}
}

func (m *Machine) loadCall(op Op) error {
	c, err := m.decodeCall(op.Key, op.Value)
	if err != nil {
		return err
	}
	m.updateCallHash(c, op.Key, op.Value)
	m.callsOutsideBacklog[c.id] = c
	c.function.storedCalls++
	if !c.state.isUnfinished() {
		if c.state == Dead { // dead letters keep their payload, other finished calls do not
			m.addRequestUsage(c)
		}
		m.loadedFinishedCalls = append(m.loadedFinishedCalls, c)
		return nil
	}
	// 0 stands for no previous state, so the call is only added to the counts.
	c.function.counters.countTransition(0, c.state)
	m.updateUnfinishedUsage(c, 0, c.state)
	m.addRequestUsage(c)
	m.unfinishedOutsideBacklog.pushBack(c)
	if c.orderingKey != 0 {
		m.loadOrderingKey(c)
	}
	m.moveToBacklog(c) // only if c has not changed since it was accepted
	return nil
}

// addLoadedFinishedCalls adds the finished calls collected during Load to their lists, in finish order.
func (m *Machine) addLoadedFinishedCalls() {
	slices.SortFunc(m.loadedFinishedCalls, func(a, b *call) int { return cmp.Compare(a.finishOrder, b.finishOrder) })
	for _, c := range m.loadedFinishedCalls {
		m.addFinishedCall(c, c.state)
	}
	m.loadedFinishedCalls = nil
}

// flushCalls writes each dirty call and function record once, in the order in which they became dirty.
func (a *applier) flushCalls() {
	for _, c := range a.dirtyCalls {
		c.dirty = false
		if !c.isDropped {
			// The key is the encoded c.seq. Both key and record are allocated from the applier's arena.
			key, record := a.arenaNumberKey(c.seq), appendCall(a.allocBytes(estimateCallRecordSize(c)), c)
			a.putRecord(BucketCall, key, record)
			a.updateCallHash(c, key, record)
			a.moveToBacklog(c) // only if c has not changed since it was accepted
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
