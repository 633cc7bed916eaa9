package dispatch

import (
	"encoding/binary"
	"hash/fnv"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// attempt is the Raft leader's record of one delivery of a call to a replica of its function. Either an edge is
// delivering the call, having received a grant, or the replica has responded with 202 and will report the result in a
// callback. The leader normally sends grants on a long-lived RPC stream that each edge keeps open.
//
// A replica is "busy" when it responds with a status, such as 429, that asks for the call to come back later.
type attempt struct {
	fsm.Call
	functionQueue *functionQueue
	session       *session // the delivering edge's; nil if it has ended, or while awaiting a callback
	// spec holds the function's settings at the time of the attempt. It is nil if the leader loaded the
	// attempt before it knew the function.
	spec             *function.Specification
	startedAt        time.Time // zero if an earlier leader has granted the attempt
	timeoutStartedAt time.Time // reset when the state or the leader changes, and when the grant is sent
	deadline         time.Time
	stopNotice       string // why SlimFaas has stopped its replica, or empty

	isDirectGrant        bool // the edge that enqueued the call gets the grant in that RPC's response
	overlapsPrevious     bool // see pendingGrant
	grantSendStarted     bool // the stream's writer has begun to send the grant
	grantSent            bool // the edge has received the grant, or may have
	timesMissingFromEdge int  // times in a row that the edge listed its grants and omitted this one
	holdsSlot            bool // the attempt holds one of the function's concurrency slots
	countsAsLoad         bool // the attempt is counted in session.load
	resultUnacked        bool // the edge has reported a result and awaits the acknowledgement
	// finishCommand is the Raft command that ends the attempt. It is set as soon as the outcome is known,
	// before it is proposed, and is nil until then.
	finishCommand *raftcmd.Finish
	// heldResult waits for the first complete function table, whose settings decide the outcome.
	heldResult *attemptResult
}

// abandonedResult returns the result of an attempt for which the leader stops waiting. The attempt counts only if its
// edge may have received the grant.
func (att *attempt) abandonedResult(reason string) attemptResult {
	if att.State == fsm.Running && !att.grantSendStarted && !att.grantSent {
		return releasedResult(reason)
	}
	return noResponseResult(reason)
}

// mustFinishAtOnce reports whether a caller or another call may be waiting for the commit of finishCommand. That
// includes every stream message, since none gets a direct grant.
func (att *attempt) mustFinishAtOnce() bool {
	return !att.overlapsPrevious || att.OrderingKey != 0 || att.RetainResponse ||
		att.finishCommand.Outcome != raftcmd.OutcomeSucceeded
}

// pendingGrant is a grant that is being proposed to the Raft log. It holds a concurrency slot, which the
// attempt takes over.
type pendingGrant struct {
	queuedCall
	functionQueue *functionQueue
	replica       string
	session       *session
	spec          *function.Specification
	isOrphan      bool // the function was deleted: the grant only serves to dead-letter the call
	isDirectGrant bool // proposed together with the call's Accept command, so its sequence number is not known yet
	// overlapsPrevious means that this is a direct grant, and that the call of the previous one had not finished. Its
	// caller probably submits calls in a series, without waiting for their results.
	overlapsPrevious bool
	// callHasChanged means that the call has finished, was redriven, or has lost or got its ordering key meanwhile. If
	// the grant fails, callMayStart then decides whether the call returns to the queue.
	callHasChanged, callMayStart bool
}

// session is the leader's view of a lease that an edge or a scaler keeps alive with heartbeats.
type session struct {
	fsm.Session
	lastSeenAt time.Time
	isExpiring bool // the session has timed out, and its EndSession command is being proposed

	// The remaining fields are used only for edges.
	capacity            uint32 // maximum load, as announced by the edge
	load                int    // number of pending grants, plus attempts that have no finishCommand yet
	attempts            map[raftcmd.ID]*attempt
	attemptsHash        uint64      // sum of the grantHash of all attempts; the edge's heartbeats carry the same sum
	missingAttemptCount int         // number of attempts with timesMissingFromEdge > 0
	stream              *edgeStream // nil while the edge is not connected
	supportsBroadcasts  bool        // false for an edge of an older release
}

func newSession(s fsm.Session, now time.Time) *session {
	return &session{Session: s, lastSeenAt: now, attempts: map[raftcmd.ID]*attempt{}}
}

func (s *session) ttl() time.Duration {
	if wire.SessionKind(s.Kind) == wire.SessionKind_SESSION_KIND_SCALER {
		return wire.ScalerSessionTTL
	}
	return wire.EdgeSessionTTL
}

func (s *session) addAttempt(att *attempt) {
	s.attempts[att.ID] = att
	s.attemptsHash += grantHash(att.ID, att.Fence)
}

func (s *session) removeAttempt(att *attempt) {
	if s.attempts[att.ID] != att {
		return
	}
	delete(s.attempts, att.ID)
	s.attemptsHash -= grantHash(att.ID, att.Fence)
	if att.timesMissingFromEdge > 0 {
		s.missingAttemptCount--
	}
}

// send queues an item on the edge's stream. It drops the item if s is nil or the edge is not connected.
func (s *session) send(item outboundItem) {
	if s != nil && s.stream != nil {
		s.stream.enqueue(item)
	}
}

// grantHash returns the 64-bit FNV-1a hash of a grant's call ID and fencing token.
func grantHash(id raftcmd.ID, fence uint64) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(id[:])
	_, _ = h.Write(binary.BigEndian.AppendUint64(nil, fence))
	return h.Sum64()
}
