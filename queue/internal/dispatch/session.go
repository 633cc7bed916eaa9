package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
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
func (a *assigner) onSessionChanged(s fsm.Session, now time.Time) {
	existing := a.sessions[s.ID]
	switch {
	case s.Ended && existing != nil:
		a.removeSession(existing, now)
	case !s.Ended && existing == nil:
		a.sessions[s.ID] = newSession(s, now)
		a.nextSessionExpiry = minTime(a.nextSessionExpiry, now.Add(a.sessions[s.ID].ttl()))
	}
}

// removeSession removes an ended session and fails its attempts, because their results will never arrive.
func (a *assigner) removeSession(s *session, now time.Time) {
	if a.sessions[s.ID] != s {
		return
	}
	delete(a.sessions, s.ID)
	a.closeStream(s)
	a.releaseSessionSlots(s, now)
	for _, att := range s.attempts {
		a.finishAttempt(att, noResponseResult("edge lost"), now)
	}
}

// findSession returns the live session with the given name and incarnation, or nil.
func (a *assigner) findSession(name, incarnation string) *session {
	for _, s := range a.sessions {
		if s.Name == name && s.Incarnation == incarnation && !s.expiring {
			return s
		}
	}
	return nil
}

// renewSession restarts a session's timeout. It returns false if the session is not live or belongs to
// another incarnation.
func (a *assigner) renewSession(id uint64, incarnation string, now time.Time) bool {
	s := a.sessions[id]
	if s == nil || s.expiring || s.Incarnation != incarnation {
		return false
	}
	s.lastSeen = now
	return true
}

// attachStream gives a session a new stream, replacing any existing one. Unsent grants move to the new
// stream. The hello's list of held grants is reconciled like any other.
func (a *assigner) attachStream(s *session, hello *wire.Hello, node string, now time.Time) *edgeStream {
	var unsent []outboundItem
	if s.stream != nil {
		unsent = s.stream.outbox
		s.stream.outbox = nil
		a.closeStream(s)
	}
	s.lastSeen = now
	s.stream = newEdgeStream()
	s.capacity = min(hello.GetCapacity().GetMaxHeld(), maxEdgeCapacity)
	a.connectedEdges = append(a.connectedEdges, s)
	s.stream.enqueue(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{
		Session: s.ID, TtlMs: uint64(s.ttl().Milliseconds()), Node: node,
	}}}})
	a.reconcileGrants(s, hello.GetHeld(), now)
	a.handleInitialSlotReport(s, hello.GetSlots(), now)
	for _, out := range unsent {
		if out.grant != nil {
			s.stream.enqueue(out)
		}
	}
	return s.stream
}

// closeStream closes the stream of a session, if any.
func (a *assigner) closeStream(s *session) {
	if s.stream == nil {
		return
	}
	s.stream.close()
	s.stream = nil
	a.connectedEdges = slices.DeleteFunc(a.connectedEdges, func(x *session) bool { return x == s })
}

// detachStream handles the end of a stream. Unsent grants move to the stream that replaced it, or are
// released if there is none.
func (a *assigner) detachStream(s *session, l *edgeStream, unsent []outboundItem, now time.Time) {
	unsent = append(unsent, l.outbox...)
	l.outbox = nil
	l.close()
	if s.stream == l {
		a.closeStream(s)
	}
	for _, out := range unsent {
		att := out.grant
		if att == nil || a.attempts[att.ID] != att || att.sent || att.finish != nil {
			continue
		}
		if s.stream != nil && !s.stream.closed {
			s.stream.enqueue(out)
		} else {
			a.finishAttempt(att, releasedResult("edge has no stream"), now)
		}
	}
}

// handleHeartbeat compares the count and hash of the grants that an edge holds with the leader's, and
// requests the full list if they differ.
func (a *assigner) handleHeartbeat(s *session, h *wire.HeldHeartbeat, now time.Time) {
	s.lastSeen = now
	if h.GetListed() {
		a.reconcileGrants(s, h.GetHeld(), now)
		return
	}
	if int(h.GetCount()) != len(s.attempts) || h.GetHash() != s.attemptsHash {
		s.send(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}}})
		return
	}
	if s.missingCount > 0 {
		for _, att := range s.attempts {
			att.missedLists = 0
		}
		s.missingCount = 0
	}
}

// reconcileGrants compares the list of grants that an edge holds with the leader's attempts. It withdraws
// obsolete grants, and releases those that the edge has repeatedly failed to list.
func (a *assigner) reconcileGrants(s *session, list []*wire.Held, now time.Time) {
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
		if att := s.attempts[id]; (att == nil || att.Fence != h.GetFence()) && h.GetFence() <= a.applied {
			s.send(newWithdrawal(id, h.GetFence(), "call has moved on"))
		}
	}
	s.missingCount = 0
	for _, att := range s.attempts {
		fence, ok := listed[att.ID]
		if ok && fence == att.Fence {
			att.missedLists = 0
			att.sent = true
			continue
		}
		if ok && fence == 0 && att.direct {
			continue // the response with the direct grant may still be on its way
		}
		if !att.sent || att.finish != nil {
			continue
		}
		att.missedLists++
		s.missingCount++
		if att.missedLists >= missesToRelease {
			a.finishAttempt(att, releasedResult("edge does not hold it"), now)
		}
	}
}

// handleResult handles the result of an attempt from an edge. ahead is true if the fencing token is newer
// than anything this node has applied, so that the node cannot evaluate the result.
func (a *assigner) handleResult(s *session, t *wire.TryResult, now time.Time) (ahead bool) {
	id, ok := parseCallID(t.GetId())
	if !ok {
		return false
	}
	s.lastSeen = now
	att := s.attempts[id]
	if att == nil || att.Fence != t.GetFence() {
		if t.GetFence() > a.applied {
			return true
		}
		s.send(newResultAck(id, t.GetFence(), codeStale))
		return false
	}
	att.sent, att.resultUnacked = true, true
	e := attemptResult{
		outcome: t.GetOutcome(), status: t.GetStatus(), reason: truncateError(t.GetError()),
		retryAfter: time.Duration(min(t.GetRetryAfterMs(), uint64(maxRetryAfter.Milliseconds()))) * time.Millisecond,
		response:   t.GetAnswer(),
	}
	if len(e.response) > wire.MaxPayload {
		e.response = nil // too large for a log entry; our edges never send this much
	}
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED && att.finish == nil {
		att.functionQueue.avoidUntil[att.Replica] = now.Add(replicaAvoidTime)
	}
	a.finishAttempt(att, e, now)
	return false
}

// finishForCallback returns the command that finishes an attempt according to its callback, which may arrive
// before the 202 response does. It returns false if the call has no attempt in progress for this function.
func (a *assigner) finishForCallback(
	id raftcmd.ID, function string, success bool, now time.Time,
) (raftcmd.Finish, bool) {
	att := a.attempts[id]
	if att == nil || att.Function != function {
		return raftcmd.Finish{}, false
	}
	e := attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: statusCallbackError, fromCallback: true}
	if success {
		e.status = statusCallbackOK
	}
	f := att.decideFinish(a.retryPolicyFor(att), e, now)
	f.ID, f.Fence = att.ID, att.Fence
	return f, true
}

// beginSend reports whether a queued grant should still be sent, and if so marks it as being sent. If the
// replica is no longer ready, the grant is released instead.
func (a *assigner) beginSend(att *attempt, now time.Time) bool {
	if a.attempts[att.ID] != att || att.finish != nil || att.State != fsm.Running {
		return false
	}
	if !att.functionQueue.isReplicaReady(att.Replica) {
		a.finishAttempt(att, releasedResult("replica is gone"), now)
		return false
	}
	att.sendStarted = true
	return true
}

// markSent records that the edge has, or may have, received the grant, and restarts the attempt's timeout.
func (a *assigner) markSent(att *attempt, now time.Time) {
	att.sent = true
	if a.attempts[att.ID] == att && att.finish == nil && att.State == fsm.Running {
		att.startedAt = now
		a.setDeadline(att, now)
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
func (a *assigner) handleMessage(s *session, up *wire.DeliverUp, now time.Time) bool {
	switch m := up.GetUp().(type) {
	case *wire.DeliverUp_Capacity:
		s.capacity = min(m.Capacity.GetMaxHeld(), maxEdgeCapacity)
		s.lastSeen = now
	case *wire.DeliverUp_Heartbeat:
		a.handleHeartbeat(s, m.Heartbeat, now)
	case *wire.DeliverUp_Slots:
		a.handleSlotReport(s, m.Slots, now)
	case *wire.DeliverUp_Result:
		return !a.handleResult(s, m.Result, now)
	case *wire.DeliverUp_Hello:
		return false
	}
	return true
}
