package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxEdgeCapacity caps the number of grants that an edge may ask to have at a time.
	maxEdgeCapacity = 8192
	// lostGrantThreshold is the number of consecutive lists of an edge's grants from which a grant has to be
	// missing before it is considered lost.
	lostGrantThreshold = 2
	// maxErrorBytes is the maximum length of the error message that is stored with a call.
	maxErrorBytes = 500

	// codeOK and codeStale acknowledge an edge's result as applied, or as ignored because the attempt had
	// already ended.
	codeOK    = wire.Code_CODE_OK
	codeStale = wire.Code_CODE_STALE
)

// onSessionChanged handles a session that was opened or ended in the state machine. A session registers an edge or a
// scaler with the queue, and expires unless it is renewed.
func (a *assigner) onSessionChanged(s fsm.Session, now time.Time) {
	existing := a.sessions[s.ID]
	switch {
	case s.Ended && existing != nil:
		a.removeSession(existing, now)
	case !s.Ended && existing == nil:
		a.sessions[s.ID] = newSession(s, now)
		a.nextSessionExpiryAt = minTime(a.nextSessionExpiryAt, now.Add(a.sessions[s.ID].ttl()))
	}
}

// removeSession removes an ended session and fails its attempts, because their results will never arrive.
func (a *assigner) removeSession(s *session, now time.Time) {
	if a.sessions[s.ID] != s {
		return
	}
	delete(a.sessions, s.ID)
	a.closeStream(s)
	// Sync calls, which the edge proxies without queueing them, also count towards a function's concurrency
	// limit. Free the slots that the edge held for them.
	a.releaseSessionSlots(s, now)
	for _, att := range s.attempts {
		a.finishAttempt(att, att.abandonedResult("edge lost"), now)
	}
}

// findSession returns the live session with the given name and incarnation, or nil. A session with isExpiring set is
// not live: it has already timed out, and only the log entry that ends it is outstanding.
func (a *assigner) findSession(name, incarnation string) *session {
	for _, s := range a.sessions {
		if s.Name == name && s.Incarnation == incarnation && !s.isExpiring {
			return s
		}
	}
	return nil
}

// renewSession restarts a session's timeout. It returns false if the session is not live or belongs to
// another incarnation.
func (a *assigner) renewSession(id uint64, incarnation string, now time.Time) bool {
	s := a.sessions[id]
	if s == nil || s.isExpiring || s.Incarnation != incarnation {
		return false
	}
	s.lastSeenAt = now
	return true
}

// attachStream gives a session a new stream, replacing any existing one. Unsent grants move to the new
// stream. hello, the edge's first message, lists the grants that the edge has, and they are reconciled with
// the leader's attempts. node is the name of this queue node.
func (a *assigner) attachStream(s *session, hello *wire.Hello, node string, now time.Time) *edgeStream {
	var unsent []outboundItem
	if s.stream != nil {
		unsent = s.stream.outbox
		s.stream.outbox = nil
		a.closeStream(s)
	}
	s.lastSeenAt = now
	s.stream = newEdgeStream()
	s.capacity = min(hello.GetCapacity().GetMaxHeld(), maxEdgeCapacity)
	s.supportsBroadcasts = hello.GetSupportsBroadcasts()
	a.connectedEdges = append(a.connectedEdges, s)
	s.stream.enqueue(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{
		Session: s.ID,
		TtlMs:   uint64(s.ttl().Milliseconds()),
		Node:    node,
	}}}})
	a.reconcileGrants(s, hello.GetHeld(), now)
	// The slot report lists the concurrency slots that the edge holds for sync calls.
	a.handleInitialSlotReport(s, hello.GetSlots(), now)
	for _, item := range unsent {
		if item.grant != nil {
			s.stream.enqueue(item)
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
	a.connectedEdges = slices.DeleteFunc(a.connectedEdges, func(other *session) bool { return other == s })
}

// detachStream handles the end of a stream. Unsent grants move to the stream that replaced it, or are
// released if there is none: the call returns to its queue, and the attempt is not counted.
func (a *assigner) detachStream(s *session, stream *edgeStream, unsent []outboundItem, now time.Time) {
	unsent = append(unsent, stream.outbox...)
	stream.outbox = nil
	stream.close()
	if s.stream == stream {
		a.closeStream(s)
	}
	for _, item := range unsent {
		att := item.grant
		if att == nil || a.attempts[att.ID] != att || att.grantSent || att.finishCommand != nil {
			continue
		}
		if s.stream != nil && !s.stream.closed {
			s.stream.enqueue(item)
		} else {
			a.finishAttempt(att, releasedResult("edge has no stream"), now)
		}
	}
}

// handleHeartbeat compares the count and hash of the grants that an edge holds with the leader's, and
// requests the full list if they differ.
func (a *assigner) handleHeartbeat(s *session, heartbeat *wire.HeldHeartbeat, now time.Time) {
	s.lastSeenAt = now
	if heartbeat.GetListed() { // the heartbeat includes the full list of the edge's grants
		a.reconcileGrants(s, heartbeat.GetHeld(), now)
		return
	}
	if int(heartbeat.GetCount()) != len(s.attempts) || heartbeat.GetHash() != s.attemptsHash {
		s.send(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}}})
		return
	}
	if s.missingAttemptCount > 0 {
		for _, att := range s.attempts {
			att.timesMissingFromEdge = 0
		}
		s.missingAttemptCount = 0
	}
}

// reconcileGrants compares the list of grants that an edge holds with the leader's attempts. It withdraws
// obsolete grants, and releases those that the edge has repeatedly failed to list.
func (a *assigner) reconcileGrants(s *session, edgeGrants []*wire.Held, now time.Time) {
	// A fence (fencing token) is the log index that tells the attempts of one call apart. A grant whose fence
	// is above appliedIndex cannot be judged, because this node has not applied that entry yet.
	//
	// Edges also submit new calls to the queue, and the response may carry the grant for the first attempt, a
	// direct grant. An edge that awaits such a response lists the call with fence 0.
	fenceByCallID := make(map[raftcmd.ID]uint64, len(edgeGrants))
	for _, edgeGrant := range edgeGrants {
		id, ok := parseCallID(edgeGrant.GetId())
		if !ok {
			continue
		}
		fenceByCallID[id] = max(fenceByCallID[id], edgeGrant.GetFence())
		if edgeGrant.GetFence() == 0 {
			continue // the edge has no grant yet, so there is nothing to withdraw
		}
		if att := s.attempts[id]; (att == nil || att.Fence != edgeGrant.GetFence()) &&
			edgeGrant.GetFence() <= a.appliedIndex {
			s.send(newWithdrawal(id, edgeGrant.GetFence(), "call has moved on"))
		}
	}
	s.missingAttemptCount = 0
	for _, att := range s.attempts {
		fence, ok := fenceByCallID[att.ID]
		if ok && fence == att.Fence {
			att.timesMissingFromEdge = 0
			att.grantSent = true
			continue
		}
		if ok && fence == 0 && att.isDirectGrant {
			continue // the response that carries the grant may still be on its way
		}
		if !att.grantSent || att.finishCommand != nil {
			continue
		}
		att.timesMissingFromEdge++
		s.missingAttemptCount++
		if att.timesMissingFromEdge >= lostGrantThreshold {
			a.finishAttempt(att, releasedResult("edge does not hold it"), now)
		}
	}
}

// handleResult handles the result of an attempt from an edge. In the wire types, a "try" is an attempt and an
// "answer" is the function's response. isFenceUnapplied is true if the attempt's fencing token, a log index,
// is newer than anything this node has applied, so that the node cannot evaluate the result.
func (a *assigner) handleResult(s *session, reported *wire.TryResult, now time.Time) (isFenceUnapplied bool) {
	id, ok := parseCallID(reported.GetId())
	if !ok {
		return false
	}
	s.lastSeenAt = now
	att := s.attempts[id]
	if att == nil || att.Fence != reported.GetFence() {
		if reported.GetFence() > a.appliedIndex {
			return true
		}
		s.send(newResultAck(id, reported.GetFence(), codeStale))
		return false
	}
	att.grantSent = true
	att.resultUnacked = true
	result := attemptResult{
		outcome:    reported.GetOutcome(),
		status:     reported.GetStatus(),
		reason:     truncate.Prefix(reported.GetError(), maxErrorBytes),
		retryAfter: time.Duration(min(reported.GetRetryAfterMs(), uint64(maxRetryAfter.Milliseconds()))) * time.Millisecond,
		response:   reported.GetAnswer(),
		isRefused:  reported.GetRefused(),
		isUnsent:   reported.GetUnsent(),
		noCallback: reported.GetNoCallback(),
		isStarting: reported.GetReplicaIsStarting(),
	}
	if len(result.response) > wire.MaxPayload {
		result.response = nil // too large for a log entry; our edges never send this much
	}
	if att.finishCommand == nil && att.heldResult == nil {
		result = att.functionQueue.observeConnection(att, result, now)
	}
	a.finishAttempt(att, result, now)
	return false
}

// tryBeginSend reports whether a queued grant should still be sent, and if so marks it as being sent. If the
// replica is no longer ready, the grant is released instead.
func (a *assigner) tryBeginSend(att *attempt, now time.Time) bool {
	if a.attempts[att.ID] != att || att.finishCommand != nil || att.State != fsm.Running {
		return false
	}
	if !att.functionQueue.isReplicaReady(att.Replica) {
		a.finishAttempt(att, releasedResult("replica is gone"), now)
		return false
	}
	att.grantSendStarted = true
	return true
}

// markSent records that the edge has, or may have, received the grant, and restarts the attempt's timeout.
func (a *assigner) markSent(att *attempt, now time.Time) {
	att.grantSent = true
	if a.attempts[att.ID] == att && att.finishCommand == nil && att.State == fsm.Running {
		att.timeoutStartedAt = now
		a.setDeadline(att, now)
	}
}

func parseCallID(b []byte) (id raftcmd.ID, ok bool) {
	ok = len(b) == len(id)
	copy(id[:], b)
	return id, ok
}

func stateName(s fsm.State) string {
	switch s {
	case fsm.Queued:
		return "queued"
	case fsm.Running:
		return "running"
	case fsm.AwaitingCallback:
		return "awaiting its callback"
	case fsm.Delayed:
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
func (a *assigner) handleMessage(s *session, message *wire.DeliverUp, now time.Time) bool {
	switch m := message.GetUp().(type) {
	case *wire.DeliverUp_Capacity:
		s.capacity = min(m.Capacity.GetMaxHeld(), maxEdgeCapacity)
		s.lastSeenAt = now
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
