package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// Code says whether a command succeeded, or why it failed.
type Code uint8

// Values of Code.
const (
	OK       Code = iota
	NotFound      // the call, session or lock does not exist
	Conflict      // the current state does not allow the command
	Stale         // the fencing token or session is no longer current
	Invalid       // the command is malformed
	Full          // a limit given in the command has been reached
)

// Result is the outcome of a command. The commands, such as Accept, which enqueues a call, are defined in
// package raftcmd.
type Result struct {
	Code     Code
	Detail   string
	IssuedID uint64 // the session ID, lock token, fencing token or ETag that the command issued; otherwise 0
	// IsDuplicate reports that the command had already taken effect: the ID or idempotency key of an Accept
	// was known, the call was already awaiting its callback, the session was already open, or the lock was
	// already held.
	IsDuplicate bool
	HasMore     bool       // CollectGarbage, Redrive, Purge: work remains, so propose the command again
	ID          raftcmd.ID // Accept: the call's ID, or the original call's ID for a duplicate key
	Count       uint64     // Redrive, Purge, RetryNow: the number of calls affected
}

// Bucket identifies a key space in the store.
type Bucket uint8

// Buckets of the store. Keys are big endian so that they sort.
const (
	BucketMeta Bucket = iota // the machine's clock and sequence counters, and the installation ID
	BucketCall               // sequence → call record without payload
	// BucketPayload maps a sequence number to payload bytes. A retained response has its own sequence number.
	// So does an uploaded body, whose keys end in the part number (see PartKey).
	BucketPayload
	BucketFunction       // function → Counters
	BucketSession        // session id → session record
	BucketLock           // lock → lock record
	BucketActivity       // function → time of its last activity, in Unix milliseconds
	BucketOverride       // function → replica count set by an operator
	BucketIdempotencyKey // digest of function and idempotency key → key record
	BucketUpload         // call ID → record of a body that is being uploaded in parts
	BucketKindRecords    // Kind.Number and key → a record of a pluggable state machine; created on first use
	BucketCallAttributes // sequence → call ID and attributes; created on first use

	NumBuckets = int(BucketCallAttributes) + 1 // number of buckets
)

// Op is a store operation. It writes Value under Key, or deletes the key if Value is nil. All operations that
// result from one Raft log entry must be executed in one transaction, which also records the entry's index as
// applied.
type Op struct {
	Bucket Bucket
	// MarksLost makes the operation mark the payload under Key as lost, if it is damaged, instead of deleting it.
	MarksLost bool
	Key       []byte
	Value     []byte
	// LogLocation is set if Value appears verbatim in the log entry.
	LogLocation LogLocation
}

// LogLocation locates a value in the Raft log, so that the store can refer to it instead of writing it again. The
// zero value means that the value is not in the log.
type LogLocation struct {
	Index  uint64 // log index of the entry
	Offset uint32 // byte offset in the entry's data
}

// State is the state of a call. The values match wire.CallState.
type State uint8

// Values of State.
const (
	Queued           State = 1 + iota // ready for an attempt
	Running                           // an edge is making an attempt
	AwaitingCallback                  // the function responded with 202, and its callback is pending
	Delayed                           // not due yet: scheduled for later, or backing off before a retry
	Succeeded                         // final
	Dead                              // final: failed permanently, and kept as a dead letter
	Cancelled                         // final
)

// Call is a snapshot of an async call, without its payload. Times are Unix milliseconds, and 0 if unset.
type Call struct {
	ID                raftcmd.ID
	Seq               uint64 // order of acceptance; also the call's key in the store
	Function          string
	State             State
	Attempts          uint32
	MaxAttempts       uint32
	EnqueuedUnixMs    int64
	StartedUnixMs     int64 // start of the latest attempt
	NextAttemptUnixMs int64 // set while Delayed
	ExpireUnixMs      int64 // no attempt starts after this time; 0 means never
	FinishedUnixMs    int64
	// LastStatus is the HTTP status of the latest attempt, and LastError is its error message.
	LastStatus uint32
	LastError  string
	Session    uint64 // ID of the delivering edge's session; set while Running
	// Fence is the fencing token of the attempt: a number that the attempt's result must carry, so that
	// results of superseded attempts are rejected. It is set while Running or AwaitingCallback.
	Fence                 uint64
	Replica               string // the replica that the attempt goes to; set while Running or AwaitingCallback
	PayloadSize           uint32 // payload size in bytes, excluding Body
	Body                  *Body  // nil unless the body was uploaded in parts; read-only
	FinishOrder           uint64 // increases with each call that finishes; 0 while unfinished
	RetainResponse        bool   // the caller asked for the response to be retained
	ResponseSeq           uint64 // payload sequence number of the retained response; 0 if none
	ResponseExpiresUnixMs int64  // when the retained response expires; set once the call has finished
	External              bool   // sent by an external caller without an API key

	Origin     *Origin // nil unless a kind owns the call; read-only
	Attributes string  // an encoded wire.CallAttributes, or empty

	OrderingKey uint64 // 0 if the call has none
	IsBlocked   bool   // Queued or Delayed, while another call holds the ordering key

	// RegularAttemptUnixMs is set if the current or next attempt is an extra one. The call is due then if that fails.
	RegularAttemptUnixMs int64
}

// Topic identifies the type of object that a Change describes.
type Topic uint8

// Values of Topic. The zero value is the most frequent topic.
const (
	TopicCall Topic = iota
	TopicSession
	TopicLock
	TopicOverride
	// TopicInstallation reports that the installation ID, which identifies this cluster, has been set.
	TopicInstallation
	TopicUpload
	// TopicKind is a change inside a Kind.
	TopicKind
	// TopicRetry reports that an operator has made a Delayed call due. Its state stays the same.
	TopicRetry
)

// Change notifies the owner of the machine that an object has changed. The leader's dispatcher, which assigns
// calls to edges, updates its queues from changes. Only the fields that belong to Topic are set, and they
// hold the state after the change. There is no Change when an old, finished call is dropped, or when the time
// of a function's last activity is updated.
type Change struct {
	Topic         Topic
	Call          Call  // TopicCall, TopicRetry
	PreviousState State // TopicCall: the previous state, or 0 for a new call
	WasBlocked    bool  // TopicCall: the previous Call.IsBlocked, which can change while the state stays the same

	Session    *Session    // TopicSession
	Lock       *Lock       // TopicLock; its Session is 0 if the lock was released
	Override   *Override   // TopicOverride; its Replicas is negative if the override was removed
	Upload     *Upload     // TopicUpload
	KindChange *KindChange // TopicKind
}

// Session represents a running edge or scaler. It is live until it is closed or expires. A closed session is dropped
// immediately, whereas an expired one is kept for a while with Expired set.
type Session struct {
	// ID is the index of the log entry that opened the session. Because one entry may open several sessions,
	// it is raised if necessary to one more than the last issued ID.
	ID          uint64
	Name        string
	Incarnation string // distinguishes restarts of a process that keeps its name
	Kind        uint8  // edge or scaler, as a wire.SessionKind
	Address     string
	// Expired reports that the session timed out instead of being closed.
	Expired     bool
	Ended       bool  // set only in a Change: closed, expired or replaced by another incarnation
	EndedUnixMs int64 // when the session expired; set only if Expired
}

// Lock is a lock held by a live session.
type Lock struct {
	Name    string
	Session uint64 // 0 in a Change that reports a release
	Token   uint64 // fencing token; drawn from the same increasing sequence as Session.ID
}

// Override is a replica count that an operator has set for a function.
type Override struct {
	Function    string
	Replicas    int32
	UntilUnixMs int64 // when the override expires
}

// Counters counts the calls of a function. The first five fields are totals that never decrease, even when
// old calls are dropped. The other four are gauges. Every call is accounted for:
//
// Accepted + Redriven = Succeeded + Dead + Cancelled + Queued + Running + Awaiting + Waiting
type Counters struct {
	Accepted, Redriven, Succeeded, Dead, Cancelled uint64 // Redriven counts dead letters that were requeued
	// Awaiting counts the calls that await the function's callback (state AwaitingCallback). Waiting counts
	// those that are scheduled for later or back off before a retry (state Delayed).
	Queued, Running, Awaiting, Waiting uint64
}

// Unfinished returns the number of calls that have not reached a final state.
func (c Counters) Unfinished() uint64 { return c.Queued + c.Running + c.Awaiting + c.Waiting }

// IsBalanced reports whether the counters satisfy the equation in the documentation of Counters.
func (c Counters) IsBalanced() bool {
	return c.Accepted+c.Redriven == c.Succeeded+c.Dead+c.Cancelled+c.Unfinished()
}
