package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxHeld is the most grants that one edge may ask for.
	maxHeld = 8192
	// missesToRelease is how many lists in a row must lack a grant before the grant counts as never
	// received.
	missesToRelease = 2
	// maxText is the longest error that is kept with a call, in bytes.
	maxText = 500

	codeOK    = wire.Code_CODE_OK
	codeStale = wire.Code_CODE_STALE
)

// changeSession follows the state machine.
func (o *assigner) changeSession(s fsm.Session, now time.Time) {
	known := o.sessions[s.ID]
	switch {
	case s.Ended && known != nil:
		o.forgetSession(known, now)
	case !s.Ended && known == nil:
		o.sessions[s.ID] = newSession(s, now)
		o.expiry = earlier(o.expiry, now.Add(o.sessions[s.ID].ttl()))
	}
}

// forgetSession ends the attempts of an ended session, because their results will never arrive.
func (o *assigner) forgetSession(s *session, now time.Time) {
	if o.sessions[s.ID] != s {
		return
	}
	delete(o.sessions, s.ID)
	o.unlink(s)
	o.leaveSlots(s, now)
	for _, r := range s.held {
		o.finish(r, noAnswer("edge lost"), now)
	}
}

// named returns the live session of a name and incarnation.
func (o *assigner) named(name, incarnation string) *session {
	for _, s := range o.sessions {
		if s.Name == name && s.Incarnation == incarnation && !s.ending {
			return s
		}
	}
	return nil
}

// touch restarts the timer of a session. It returns false if the session is not live, or belongs to another program.
func (o *assigner) touch(id uint64, incarnation string, now time.Time) bool {
	s := o.sessions[id]
	if s == nil || s.ending || s.Incarnation != incarnation {
		return false
	}
	s.seen = now
	return true
}

// attach replaces a session's stream. Unsent grants go out on the new stream. A grant that was
// sent, but is not held by the edge, counts as missing from one list.
func (o *assigner) attach(s *session, hello *wire.Hello, node string, now time.Time) *link {
	var unsent []outgoing
	if s.link != nil {
		unsent = s.link.out
		s.link.out = nil
		o.unlink(s)
	}
	s.seen = now
	s.link = newLink()
	s.capacity = min(hello.GetCapacity().GetMaxHeld(), maxHeld)
	o.linked = append(o.linked, s)
	s.link.push(outgoing{down: &wire.DeliverDown{Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{
		Session: s.ID, TtlMs: uint64(s.ttl().Milliseconds()), Node: node,
	}}}})
	o.reconcile(s, hello.GetHeld(), now)
	o.greetSlots(s, hello.GetSlots(), now)
	for _, out := range unsent {
		if out.grant != nil {
			s.link.push(out)
		}
	}
	return s.link
}

// unlink closes the stream of a session, if any.
func (o *assigner) unlink(s *session) {
	if s.link == nil {
		return
	}
	s.link.close()
	s.link = nil
	o.linked = slices.DeleteFunc(o.linked, func(x *session) bool { return x == s })
}

// detach handles the end of a stream. Unsent grants move to the replacing stream, or are released.
func (o *assigner) detach(s *session, l *link, unsent []outgoing, now time.Time) {
	unsent = append(unsent, l.out...)
	l.out = nil
	l.close()
	if s.link == l {
		o.unlink(s)
	}
	for _, out := range unsent {
		r := out.grant
		if r == nil || o.attempts[r.ID] != r || r.sent || r.finish != nil {
			continue
		}
		if s.link != nil && !s.link.closed {
			s.link.push(out)
		} else {
			o.finish(r, released("edge has no stream"), now)
		}
	}
}

// heartbeat compares what an edge holds with the leader's records, and asks for the list if they
// differ.
func (o *assigner) heartbeat(s *session, h *wire.HeldHeartbeat, now time.Time) {
	s.seen = now
	if h.GetListed() {
		o.reconcile(s, h.GetHeld(), now)
		return
	}
	if int(h.GetCount()) != len(s.held) || h.GetHash() != s.hash {
		s.send(outgoing{down: &wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}}})
		return
	}
	if s.missing > 0 {
		for _, r := range s.held {
			r.missed = 0
		}
		s.missing = 0
	}
}

// reconcile goes through the list of what the edge holds.
func (o *assigner) reconcile(s *session, list []*wire.Held, now time.Time) {
	listed := make(map[raftcmd.ID]uint64, len(list))
	for _, h := range list {
		id, ok := callID(h.GetId())
		if !ok {
			continue
		}
		listed[id] = max(listed[id], h.GetFence())
		if h.GetFence() == 0 {
			continue // the edge still waits for the answer to its accept
		}
		if r := s.held[id]; (r == nil || r.Fence != h.GetFence()) && h.GetFence() <= o.applied {
			s.send(withdraw(id, h.GetFence(), "call has moved on"))
		}
	}
	s.missing = 0
	for _, r := range s.held {
		fence, ok := listed[r.ID]
		if ok && fence == r.Fence {
			r.missed = 0
			r.sent = true
			continue
		}
		if ok && fence == 0 && r.direct {
			continue // the accept's answer may reach the edge at any moment
		}
		if !r.sent || r.finish != nil {
			continue
		}
		r.missed++
		s.missing++
		if r.missed >= missesToRelease {
			o.finish(r, released("edge does not hold it"), now)
		}
	}
}

// result takes the result of an attempt from an edge. ahead is true if the fence is newer than
// anything this node has seen, so this node cannot judge the result.
func (o *assigner) result(s *session, t *wire.TryResult, now time.Time) (ahead bool) {
	id, ok := callID(t.GetId())
	if !ok {
		return false
	}
	s.seen = now
	r := s.held[id]
	if r == nil || r.Fence != t.GetFence() {
		if t.GetFence() > o.applied {
			return true
		}
		s.send(acknowledge(id, t.GetFence(), codeStale))
		return false
	}
	r.sent, r.result = true, true
	e := ending{
		outcome: t.GetOutcome(), status: t.GetStatus(), text: clip(t.GetError()),
		later: time.Duration(min(t.GetRetryAfterMs(), uint64(maxPause.Milliseconds()))) * time.Millisecond, answer: t.GetAnswer(),
	}
	if len(e.answer) > wire.MaxPayload {
		e.answer = nil // our edges send nothing so large, and no log entry has the room
	}
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED && r.finish == nil {
		r.functionQueue.avoid[r.Replica] = now.Add(avoidReplica)
	}
	o.finish(r, e, now)
	return false
}

// callback ends a call whose function answered 202, or is about to. ok is false if no attempt of this call and function is
// under way.
func (o *assigner) callback(id raftcmd.ID, function string, success bool, now time.Time) (raftcmd.Finish, bool) {
	r := o.attempts[id]
	if r == nil || r.Function != function {
		return raftcmd.Finish{}, false
	}
	e := ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: statusCallbackError, called: true}
	if success {
		e.status = statusCallbackOK
	}
	f := r.outcome(o.policy(r), e, now)
	f.ID, f.Fence = r.ID, r.Fence
	return f, true
}

// valid says whether a grant is still worth sending. If the replica is gone, the grant is released
// without being sent.
func (o *assigner) valid(r *attempt, now time.Time) bool {
	if o.attempts[r.ID] != r || r.finish != nil || r.State != fsm.Running {
		return false
	}
	if !r.functionQueue.has(r.Replica) {
		o.finish(r, released("replica is gone"), now)
		return false
	}
	r.taken = true
	return true
}

// wasSent notes that the edge has the grant, or may have. The attempt's timeout starts now.
func (o *assigner) wasSent(r *attempt, now time.Time) {
	r.sent = true
	if o.attempts[r.ID] == r && r.finish == nil && r.State == fsm.Running {
		r.since = now
		o.setDeadline(r, now)
	}
}

func callID(b []byte) (id raftcmd.ID, ok bool) {
	ok = len(b) == len(id)
	copy(id[:], b)
	return id, ok
}

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	end := maxText
	for end > 0 && text[end]&0xC0 == 0x80 {
		end--
	}
	return text[:end]
}

func stateName(s fsm.State) string {
	switch s {
	case fsm.Queued:
		return "queued"
	case fsm.Running:
		return "running"
	case fsm.Awaiting:
		return "awaiting its callback"
	case fsm.Waiting:
		return "waiting"
	case fsm.Succeeded:
		return "succeeded"
	case fsm.Dead:
		return "dead"
	case fsm.Cancelled:
		return "cancelled"
	default:
		return "unknown"
	}
}

// hear handles a message from an edge, and returns false if the stream must end.
func (o *assigner) hear(s *session, up *wire.DeliverUp, now time.Time) bool {
	switch m := up.GetUp().(type) {
	case *wire.DeliverUp_Capacity:
		s.capacity = min(m.Capacity.GetMaxHeld(), maxHeld)
		s.seen = now
	case *wire.DeliverUp_Heartbeat:
		o.heartbeat(s, m.Heartbeat, now)
	case *wire.DeliverUp_Slots:
		o.hearSlots(s, m.Slots, now)
	case *wire.DeliverUp_Result:
		return !o.result(s, m.Result, now)
	case *wire.DeliverUp_Hello:
		return false
	}
	return true
}
