package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxEdgeCapacity caps the number of concurrent grants that an edge may request.
	maxEdgeCapacity = 8192
	// missesToRelease is the number of consecutive lists of held grants that must lack a grant before it is
	// considered lost.
	missesToRelease = 2
	// maxErrorBytes is the maximum length of the error message that is stored with a call.
	maxErrorBytes = 500

	codeOK    = wire.Code_CODE_OK
	codeStale = wire.Code_CODE_STALE
)

// onSessionChanged handles a session that was opened or ended in the state machine.
func (o *assigner) onSessionChanged(s fsm.Session, now time.Time) {
	existing := o.sessions[s.ID]
	switch {
	case s.Ended && existing != nil:
		o.removeSession(existing, now)
	case !s.Ended && existing == nil:
		o.sessions[s.ID] = newSession(s, now)
		o.nextSessionExpiry = minTime(o.nextSessionExpiry, now.Add(o.sessions[s.ID].ttl()))
	}
}

// removeSession removes an ended session and fails its attempts, because their results will never arrive.
func (o *assigner) removeSession(s *session, now time.Time) {
	if o.sessions[s.ID] != s {
		return
	}
	delete(o.sessions, s.ID)
	o.closeStream(s)
	o.releaseSessionSlots(s, now)
	for _, r := range s.attempts {
		o.finishAttempt(r, noResponseResult("edge lost"), now)
	}
}

// findSession returns the live session with the given name and incarnation, or nil.
func (o *assigner) findSession(name, incarnation string) *session {
	for _, s := range o.sessions {
		if s.Name == name && s.Incarnation == incarnation && !s.expiring {
			return s
		}
	}
	return nil
}

// renewSession restarts a session's timeout. It returns false if the session is not live or belongs to
// another incarnation.
func (o *assigner) renewSession(id uint64, incarnation string, now time.Time) bool {
	s := o.sessions[id]
	if s == nil || s.expiring || s.Incarnation != incarnation {
		return false
	}
	s.lastSeen = now
	return true
}

// attachStream gives a session a new stream, replacing any existing one. Unsent grants move to the new
// stream. The hello's list of held grants is reconciled like any other.
func (o *assigner) attachStream(s *session, hello *wire.Hello, node string, now time.Time) *edgeStream {
	var unsent []outboundItem
	if s.stream != nil {
		unsent = s.stream.outbox
		s.stream.outbox = nil
		o.closeStream(s)
	}
	s.lastSeen = now
	s.stream = newEdgeStream()
	s.capacity = min(hello.GetCapacity().GetMaxHeld(), maxEdgeCapacity)
	o.connectedEdges = append(o.connectedEdges, s)
	s.stream.enqueue(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{
		Session: s.ID, TtlMs: uint64(s.ttl().Milliseconds()), Node: node,
	}}}})
	o.reconcileGrants(s, hello.GetHeld(), now)
	o.handleInitialSlotReport(s, hello.GetSlots(), now)
	for _, out := range unsent {
		if out.grant != nil {
			s.stream.enqueue(out)
		}
	}
	return s.stream
}

// closeStream closes the stream of a session, if any.
func (o *assigner) closeStream(s *session) {
	if s.stream == nil {
		return
	}
	s.stream.close()
	s.stream = nil
	o.connectedEdges = slices.DeleteFunc(o.connectedEdges, func(x *session) bool { return x == s })
}

// detachStream handles the end of a stream. Unsent grants move to the stream that replaced it, or are
// released if there is none.
func (o *assigner) detachStream(s *session, l *edgeStream, unsent []outboundItem, now time.Time) {
	unsent = append(unsent, l.outbox...)
	l.outbox = nil
	l.close()
	if s.stream == l {
		o.closeStream(s)
	}
	for _, out := range unsent {
		r := out.grant
		if r == nil || o.attempts[r.ID] != r || r.sent || r.finish != nil {
			continue
		}
		if s.stream != nil && !s.stream.closed {
			s.stream.enqueue(out)
		} else {
			o.finishAttempt(r, releasedResult("edge has no stream"), now)
		}
	}
}

// handleHeartbeat compares the count and hash of the grants that an edge holds with the leader's, and
// requests the full list if they differ.
func (o *assigner) handleHeartbeat(s *session, h *wire.HeldHeartbeat, now time.Time) {
	s.lastSeen = now
	if h.GetListed() {
		o.reconcileGrants(s, h.GetHeld(), now)
		return
	}
	if int(h.GetCount()) != len(s.attempts) || h.GetHash() != s.attemptsHash {
		s.send(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}}})
		return
	}
	if s.missingCount > 0 {
		for _, r := range s.attempts {
			r.missedLists = 0
		}
		s.missingCount = 0
	}
}

// reconcileGrants compares the list of grants that an edge holds with the leader's attempts. It withdraws
// obsolete grants, and releases those that the edge has repeatedly failed to list.
func (o *assigner) reconcileGrants(s *session, list []*wire.Held, now time.Time) {
	listed := make(map[raftcmd.ID]uint64, len(list))
	for _, h := range list {
		id, ok := parseCallID(h.GetId())
		if !ok {
			continue
		}
		listed[id] = max(listed[id], h.GetFence())
		if h.GetFence() == 0 {
			continue // the edge is still waiting for the response to its submission
		}
		if r := s.attempts[id]; (r == nil || r.Fence != h.GetFence()) && h.GetFence() <= o.applied {
			s.send(newWithdrawal(id, h.GetFence(), "call has moved on"))
		}
	}
	s.missingCount = 0
	for _, r := range s.attempts {
		fence, ok := listed[r.ID]
		if ok && fence == r.Fence {
			r.missedLists = 0
			r.sent = true
			continue
		}
		if ok && fence == 0 && r.direct {
			continue // the response with the direct grant may still be on its way
		}
		if !r.sent || r.finish != nil {
			continue
		}
		r.missedLists++
		s.missingCount++
		if r.missedLists >= missesToRelease {
			o.finishAttempt(r, releasedResult("edge does not hold it"), now)
		}
	}
}

// handleResult handles the result of an attempt from an edge. ahead is true if the fencing token is newer
// than anything this node has applied, so that the node cannot evaluate the result.
func (o *assigner) handleResult(s *session, t *wire.TryResult, now time.Time) (ahead bool) {
	id, ok := parseCallID(t.GetId())
	if !ok {
		return false
	}
	s.lastSeen = now
	r := s.attempts[id]
	if r == nil || r.Fence != t.GetFence() {
		if t.GetFence() > o.applied {
			return true
		}
		s.send(newResultAck(id, t.GetFence(), codeStale))
		return false
	}
	r.sent, r.resultUnacked = true, true
	e := attemptResult{
		outcome: t.GetOutcome(), status: t.GetStatus(), reason: truncateError(t.GetError()),
		retryAfter: time.Duration(min(t.GetRetryAfterMs(), uint64(maxRetryAfter.Milliseconds()))) * time.Millisecond, response: t.GetAnswer(),
	}
	if len(e.response) > wire.MaxPayload {
		e.response = nil // too large for a log entry; our edges never send this much
	}
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED && r.finish == nil {
		r.functionQueue.avoidUntil[r.Replica] = now.Add(replicaAvoidTime)
	}
	o.finishAttempt(r, e, now)
	return false
}

// finishForCallback returns the command that finishes an attempt according to its callback, which may arrive
// before the 202 response does. It returns false if the call has no attempt in progress for this function.
func (o *assigner) finishForCallback(id raftcmd.ID, function string, success bool, now time.Time) (raftcmd.Finish, bool) {
	r := o.attempts[id]
	if r == nil || r.Function != function {
		return raftcmd.Finish{}, false
	}
	e := attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: statusCallbackError, fromCallback: true}
	if success {
		e.status = statusCallbackOK
	}
	f := r.decideFinish(o.retryPolicyFor(r), e, now)
	f.ID, f.Fence = r.ID, r.Fence
	return f, true
}

// beginSend reports whether a queued grant should still be sent, and if so marks it as being sent. If the
// replica is no longer ready, the grant is released instead.
func (o *assigner) beginSend(r *attempt, now time.Time) bool {
	if o.attempts[r.ID] != r || r.finish != nil || r.State != fsm.Running {
		return false
	}
	if !r.functionQueue.isReplicaReady(r.Replica) {
		o.finishAttempt(r, releasedResult("replica is gone"), now)
		return false
	}
	r.sendStarted = true
	return true
}

// markSent records that the edge has, or may have, received the grant, and restarts the attempt's timeout.
func (o *assigner) markSent(r *attempt, now time.Time) {
	r.sent = true
	if o.attempts[r.ID] == r && r.finish == nil && r.State == fsm.Running {
		r.startedAt = now
		o.setDeadline(r, now)
	}
}

func parseCallID(b []byte) (id raftcmd.ID, ok bool) {
	ok = len(b) == len(id)
	copy(id[:], b)
	return id, ok
}

func truncateError(text string) string {
	if len(text) <= maxErrorBytes {
		return text
	}
	end := maxErrorBytes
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

// handleMessage handles a message from an edge. It returns false if the stream must be closed.
func (o *assigner) handleMessage(s *session, up *wire.DeliverUp, now time.Time) bool {
	switch m := up.GetUp().(type) {
	case *wire.DeliverUp_Capacity:
		s.capacity = min(m.Capacity.GetMaxHeld(), maxEdgeCapacity)
		s.lastSeen = now
	case *wire.DeliverUp_Heartbeat:
		o.handleHeartbeat(s, m.Heartbeat, now)
	case *wire.DeliverUp_Slots:
		o.handleSlotReport(s, m.Slots, now)
	case *wire.DeliverUp_Result:
		return !o.handleResult(s, m.Result, now)
	case *wire.DeliverUp_Hello:
		return false
	}
	return true
}
