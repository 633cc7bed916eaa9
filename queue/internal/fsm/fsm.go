// Package fsm is the replicated state machine: commands in, results and store operations out. Pure: no clock, no I/O, no
// goroutine, no map order in anything it returns.
package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// Code classifies a result.
type Code uint8

// Values of Code.
const (
	OK       Code = iota
	NotFound      // no such call, session, lock
	Conflict      // the state forbids the command
	Stale         // the fence or session has moved on
	Invalid
	Full // a limit that the command carries is reached
)

// Result is the outcome of a command.
type Result struct {
	Code   Code
	Detail string
	Index  uint64 // id of the session, token of the lock, fence of the grant; 0 otherwise
	// Repeated means the command had taken effect before. For an accept, the id or key was known.
	// Otherwise the call was already awaiting, the session already open, or the lock already held.
	Repeated bool
	More     bool       // forget, redrive, purge: the limit was reached; propose again
	ID       raftcmd.ID // accept, unless refused: the call's id; with a known key, the first call's
	Count    uint64     // redrive, purge: number of calls
}

// Bucket names a part of the store.
type Bucket uint8

// Buckets of the store. Keys are big endian so that they sort.
const (
	BucketMeta Bucket = iota // "state": clock and counters; "installation"
	BucketCall               // sequence → call record without payload
	// BucketPayload maps a sequence number to payload bytes. A kept answer has its own sequence
	// number. So does a large body, whose keys end in the part number (PartKey).
	BucketPayload
	BucketFunction // function → conservation counters
	BucketSession  // session id → session record
	BucketLock     // lock → lock record
	BucketActivity // function → unix ms
	BucketOverride // function → override record
	BucketKey      // digest of function and idempotency key → key record
	BucketUpload   // id → upload record
	BucketKind     // kind's number, key → the kind's record; the bucket is created with the first record

	Buckets = int(BucketKind) + 1 // how many there are
)

// Op is one store operation: Value nil deletes the key. All operations of an entry are executed in one transaction together
// with the applied index.
type Op struct {
	Bucket Bucket
	Key    []byte
	Value  []byte
	// Source is set where the value is a part of the entry.
	Source Source
}

// Source is where a value is stored verbatim in the Raft log, so the log's owner need not write the
// value again. Zero: nowhere.
type Source struct {
	Index  uint64 // of the entry
	Offset uint32 // in the entry's data, in bytes
}

// State of a call. The numbers are wire.CallState's.
type State uint8

// Values of State.
const (
	Queued State = 1 + iota
	Running
	Awaiting
	Waiting
	Succeeded
	Dead
	Cancelled
)

// Call is the index entry of one call. Times are UTC milliseconds, 0 unknown.
type Call struct {
	ID                raftcmd.ID
	Seq               uint64 // order of acceptance: FIFO place, key in the store
	Function          string
	State             State
	Attempts          uint32
	MaxAttempts       uint32
	EnqueuedUnixMs    int64
	StartedUnixMs     int64 // of the last attempt
	NextAttemptUnixMs int64 // with Waiting
	ExpireUnixMs      int64 // no attempt begins later; 0: never
	FinishedUnixMs    int64
	LastStatus        uint32
	LastError         string
	Session           uint64 // with Running
	Fence             uint64 // with Running and Awaiting
	Replica           string // with Running and Awaiting
	Size              uint32 // of the payload, without a Body
	Body              *Body  // nil: the payload is all there is. Never changed
	Ended             uint64 // place in the order of ending; 0: unfinished
	KeepResult        bool   // the caller asked to keep what the function answers
	Answer            uint64 // sequence of the kept answer; 0: none
	KeptUntilMs       int64  // with an Answer, once the call has ended: UTC milliseconds
	Outside           bool   // accepted from outside, from a caller without a key
}

// Topic says what a Change is about.
type Topic uint8

// Values of Topic. The zero value is the most frequent topic.
const (
	TopicCall Topic = iota
	TopicSession
	TopicLock
	TopicOverride
	TopicInstallation
	TopicUpload
	TopicKind
)

// Change tells the shell around the state machine that something moved. The leader's dispatcher
// updates its queues from changes. Forgetting and activity produce no Change.
type Change struct {
	Topic Topic
	Call  Call  // with TopicCall: after the change
	From  State // with TopicCall: before the change; 0: new

	Session  *Session    // with TopicSession: after the change
	Lock     *Lock       // with TopicLock: after the change; Session 0: free
	Override *Override   // with TopicOverride: after the change; Replicas < 0: ended
	Upload   *Upload     // with TopicUpload: after the change
	Kind     *KindChange // with TopicKind
}

// Session is the session of an edge or a scaler, and is live until ended. A closed session is
// dropped at once. An expired session is kept as Vanished.
type Session struct {
	ID          uint64 // index of the opening entry, or the next free number if the entry issued several
	Name        string
	Incarnation string
	Kind        uint8 // wire.SessionKind
	Address     string
	Vanished    bool
	Ended       bool  // in a Change only: closed, expired or replaced by another incarnation
	EndedUnixMs int64 // with Vanished
}

// Lock is a lock held by a live session.
type Lock struct {
	Name    string
	Session uint64 // 0: free (in a Change only)
	Token   uint64 // grows with every holder of any lock; the granting entry's index, or the next free number
}

// Override is a replica count that an operator has set for a function.
type Override struct {
	Function    string
	Replicas    int32
	UntilUnixMs int64
}

// Counters count the calls of a function. They obey a conservation law: Accepted + Redriven =
// Succeeded + Dead + Cancelled + Queued + Running + Awaiting + Waiting, where the first five only
// ever grow (forgetting changes none).
type Counters struct {
	Accepted, Redriven, Succeeded, Dead, Cancelled uint64
	Queued, Running, Awaiting, Waiting             uint64
}

// Unfinished counts the calls that have not ended.
func (n Counters) Unfinished() uint64 { return n.Queued + n.Running + n.Awaiting + n.Waiting }

// Conserved says whether the conservation law of Counters holds.
func (n Counters) Conserved() bool {
	return n.Accepted+n.Redriven == n.Succeeded+n.Dead+n.Cancelled+n.Unfinished()
}
