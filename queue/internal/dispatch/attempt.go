package dispatch

import (
	"encoding/binary"
	"hash/fnv"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// attempt is an attempt under way. Either an edge with a session is delivering the call, or the
// call awaits a callback.
type attempt struct {
	fsm.Call
	functionQueue *functionQueue
	session       *session // nil while the callback is awaited, and if the session was not live
	// spec has the settings of the function at the time of the attempt. spec is nil if the leader
	// found the attempt before knowing the table.
	spec     *function.Specification
	since    time.Time // when this state began, this node began to lead, or the grant was sent
	deadline time.Time

	direct bool // the grant travels in the accept's answer, not on the stream
	taken  bool // sending of the grant has begun
	sent   bool // the edge has the grant, or may have
	before int  // the replica's count of answers when the attempt began
	missed int  // how many consecutive lists from the edge lacked the attempt
	slot   bool // the attempt holds a slot in the function's queue
	load   bool // the attempt counts in the session's load
	result bool // an edge wathe until its result is acknowledged
	// finish is decided and on its way into the log; nil: nothing is decided.
	finish *raftcmd.Finish
}

// pending is a grant that is being proposed. The attempt takes over the grant's slot.
type pending struct {
	place
	functionQueue *functionQueue
	replica       string
	session       *session
	spec          *function.Specification
	orphan        bool // the grant only ends the call and goes to no edge
	direct        bool // the grant belongs to a Reservation; place is set when the accept is applied
}

// session is the session of an edge or a scaler, timed by this leader.
type session struct {
	fsm.Session
	seen   time.Time
	ending bool // the session's end is being proposed

	// The fields below are for edges.
	capacity uint32
	load     int // grants that the edge has or will get, except attempts whose end is decided
	held     map[raftcmd.ID]*attempt
	hash     uint64 // over held, as wire.HeldHeartbeat defines it
	missing  int    // how many in held have missed > 0
	link     *link  // nil: no stream
}

func newSession(s fsm.Session, now time.Time) *session {
	return &session{Session: s, seen: now, held: map[raftcmd.ID]*attempt{}}
}

func (s *session) ttl() time.Duration {
	if wire.SessionKind(s.Kind) == wire.SessionKind_SESSION_KIND_SCALER {
		return wire.ScalerSessionTTL
	}
	return wire.EdgeSessionTTL
}

func (s *session) hold(r *attempt) {
	s.held[r.ID] = r
	s.hash += heldHash(r.ID, r.Fence)
}

func (s *session) drop(r *attempt) {
	if s.held[r.ID] != r {
		return
	}
	delete(s.held, r.ID)
	s.hash -= heldHash(r.ID, r.Fence)
	if r.missed > 0 {
		s.missing--
	}
}

func (s *session) send(o outgoing) {
	if s != nil && s.link != nil {
		s.link.push(o)
	}
}

// heldHash is FNV-1a-64 of one grant's id and fence.
func heldHash(id raftcmd.ID, fence uint64) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(id[:])
	_, _ = h.Write(binary.BigEndian.AppendUint64(nil, fence))
	return h.Sum64()
}

// outgoing is an item to send to the edge: a message, or a grant whose payload is read just before
// sending.
type outgoing struct {
	down  *wire.DeliverDown
	grant *attempt
}

// maxOutgoing bounds the send queue of an edge. Both unread acknowledgements and grants within the
// edge's capacity count.
const maxOutgoing = 16 << 10

// link is the assigner's view of an edge's stream: a bounded queue, and a signal for new items.
type link struct {
	out    []outgoing
	closed bool
	more   notify.Signal // something is to be sent, or the link is closed
	gone   chan struct{} // closed when closed is set
}

func newLink() *link { return &link{more: notify.New(), gone: make(chan struct{})} }

func (l *link) push(o outgoing) {
	if l.closed {
		return
	}
	l.out = append(l.out, o)
	if len(l.out) > maxOutgoing {
		l.close() // The edge is not reading. After reconnecting, the edge lists the grants it holds.
	}
	l.more.Send()
}

func (l *link) close() {
	if !l.closed {
		l.closed = true
		close(l.gone)
	}
	l.more.Send()
}

func acknowledge(id raftcmd.ID, fence uint64, code wire.Code) outgoing {
	return outgoing{down: &wire.DeliverDown{Down: &wire.DeliverDown_ResultAck{
		ResultAck: &wire.ResultAck{Id: id[:], Fence: fence, Code: code},
	}}}
}

func withdraw(id raftcmd.ID, fence uint64, reason string) outgoing {
	return outgoing{down: &wire.DeliverDown{Down: &wire.DeliverDown_Withdraw{
		Withdraw: &wire.Withdraw{Id: id[:], Fence: fence, Reason: reason},
	}}}
}
