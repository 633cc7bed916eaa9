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

// attempt is an attempt in progress. Either an edge is delivering the call, or the call awaits a callback.
type attempt struct {
	fsm.Call
	functionQueue *functionQueue
	session       *session // nil while awaiting a callback, or if the session was not live
	// spec holds the function's settings at the time of the attempt. It is nil if the leader loaded the
	// attempt before it knew the function.
	spec      *function.Specification
	startedAt time.Time // start of the timeout: the last state change, leader change or send
	deadline  time.Time

	direct           bool // the grant is sent in the response to the submission, not on the stream
	sendStarted      bool // the stream's writer has begun to send the grant
	sent             bool // the edge has received the grant, or may have
	responsesAtStart int  // the replica's responseCount when the attempt began
	missedLists      int  // consecutive lists of held grants from the edge that lacked this one
	holdsSlot        bool // the attempt holds one of the function's concurrency slots
	countsAsLoad     bool // the attempt is counted in session.load
	resultUnacked    bool // the edge has reported a result and awaits the acknowledgement
	// finish is the decided outcome, which is about to be or is being proposed. It is nil while undecided.
	finish *raftcmd.Finish
}

// pendingGrant is a grant that is being proposed. It holds a concurrency slot, which the attempt takes over.
type pendingGrant struct {
	queuedCall
	functionQueue *functionQueue
	replica       string
	session       *session
	spec          *function.Specification
	isOrphan      bool // the grant only serves to dead-letter the call, and is not sent
	direct        bool // the grant belongs to a Reservation; seq is set when the Accept is applied
}

// session is the leader's view of the session of an edge or a scaler.
type session struct {
	fsm.Session
	lastSeen time.Time
	expiring bool // the session has timed out, and its EndSession is being proposed

	// The remaining fields are used only for edges.
	capacity     uint32 // maximum load, as announced by the edge
	load         int    // pending grants and attempts whose outcome is not yet decided
	attempts     map[raftcmd.ID]*attempt
	attemptsHash uint64      // sum of the grantHash of all attempts, as in wire.HeldHeartbeat
	missingCount int         // number of attempts with missedLists > 0
	stream       *edgeStream // nil while the edge is not connected
}

func newSession(s fsm.Session, now time.Time) *session {
	return &session{Session: s, lastSeen: now, attempts: map[raftcmd.ID]*attempt{}}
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
	if att.missedLists > 0 {
		s.missingCount--
	}
}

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
