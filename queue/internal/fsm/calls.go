package fsm

import (
	"strings"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxRetentionMs caps a response's retention period at a hundred years, so that adding it to the clock cannot
// overflow.
const maxRetentionMs = 100 * 365 * 24 * 3600 * 1000

// maxErrorBytes is the number of bytes of an attempt's error message that are stored.
const maxErrorBytes = 500

// acceptCall enqueues a new call, unless its ID or idempotency key is already in use.
func (a *applier) acceptCall(cmd raftcmd.Accept) Result {
	if a.hasCall(cmd.ID) {
		return Result{IsDuplicate: true, ID: cmd.ID}
	}
	if cmd.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	// A large request body is stored in parts beforehand, as an upload. bodyUpload is nil if the call has
	// none, and rejection is set if the upload is missing or does not match cmd.
	bodyUpload, rejection := a.uploadFor(cmd)
	if rejection != nil && !a.IsDuplicate(cmd) { // a duplicate is reported as such even if its upload is gone
		return *rejection
	}
	if cmd.Key != "" {
		// claimKey returns nil if it has reserved the idempotency key for this call, and otherwise the result
		// to report.
		if keyResult := a.claimKey(cmd); keyResult != nil {
			if keyResult.IsDuplicate && bodyUpload != nil {
				a.dropUpload(bodyUpload)
			}
			return *keyResult
		}
	}
	newCall := a.addCall(cmd.ID, cmd.Function)
	newCall.enqueuedAtMs = a.nowMs
	newCall.payloadSize = uint32(len(cmd.Payload))
	newCall.isExternal = cmd.External
	newCall.orderingKey = cmd.OrderingKey
	a.setAttributes(newCall, cmd.Attributes)
	payload := cmd.Payload
	if payload == nil {
		payload = []byte{} // a nil value would delete the key
	}
	// The payload's key is the call's sequence number. arenaNumberKey encodes it in a shared buffer to save
	// an allocation.
	a.putRecord(BucketPayload, a.arenaNumberKey(newCall.seq), payload)
	if cmd.PayloadOffset != 0 {
		// Tell the store where the payload lies in the Raft log, so that it can refer to it instead of
		// copying it.
		a.ops[len(a.ops)-1].LogLocation = LogLocation{Index: a.entryIndex, Offset: cmd.PayloadOffset}
	}
	if cmd.ExpireUnixMs != 0 || cmd.ResponseRetentionMs != 0 || bodyUpload != nil {
		newCall.extras = &callExtras{expiresAtMs: cmd.ExpireUnixMs, responseRetentionMs: cmd.ResponseRetentionMs}
	}
	if bodyUpload != nil {
		newCall.extras.uploadedBody = a.claimUpload(bodyUpload, cmd.Body.Checksum)
	}
	a.Machine.addRequestUsage(newCall)
	if cmd.NotBeforeUnixMs > a.nowMs {
		newCall.nextAttemptAtMs = cmd.NotBeforeUnixMs
		a.setCallState(newCall, Delayed)
	} else {
		a.setCallState(newCall, Queued)
	}
	return Result{ID: cmd.ID}
}

// addCall registers a new call, which has no state yet. Every call starts outside the backlog, the compact store of
// queued calls that have not changed since they were accepted.
func (a *applier) addCall(id raftcmd.ID, function string) *call {
	// The applier embeds the Machine, so a.Machine.lastSeq and a.lastSeq are the same field.
	a.Machine.lastSeq++
	c := a.allocCall()
	c.id, c.seq, c.function = id, a.lastSeq, a.internFunction(function)
	a.callsOutsideBacklog[id] = c
	a.unfinishedOutsideBacklog.pushBack(c)
	c.function.counters.Accepted++
	c.function.storedCalls++
	return c
}

// grantAttempt starts an attempt to deliver a call, and assigns it to the session of an edge, which sends the request.
// The entry's log index becomes the attempt's fence, the fencing token that the Finish command must present.
func (a *applier) grantAttempt(cmd raftcmd.Grant) Result {
	target, ok := a.loadForUpdate(cmd.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if target.state != Queued && target.state != Delayed {
		return Result{Code: Conflict, Detail: "call is neither queued nor waiting"}
	}
	if target.isBlocked() {
		return Result{Code: Conflict, Detail: "another call holds the ordering key"}
	}
	if !a.isSessionLive(cmd.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	target.attempt = &attempt{
		sessionID:           cmd.Session,
		fence:               a.entryIndex,
		replica:             cmd.Replica,
		previousState:       target.state,
		previousStartedAtMs: target.startedAtMs,
	}
	target.attemptCount++
	target.maxAttempts = cmd.MaxAttempts
	target.startedAtMs = a.nowMs
	target.function.lastGrantAtMs = a.nowMs
	a.setCallState(target, Running)
	return Result{IssuedID: a.entryIndex}
}

// finishAttempt records the outcome of the attempt that cmd.Fence identifies. Depending on the outcome, the
// call finishes, awaits its callback or gets another attempt.
func (a *applier) finishAttempt(cmd raftcmd.Finish) Result {
	target, ok := a.loadForUpdate(cmd.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if target.attempt == nil || target.attempt.fence != cmd.Fence {
		return Result{Code: Stale, Detail: "the call has moved on"}
	}
	switch cmd.Outcome {
	// The request was never sent, so undo the grant without counting the attempt.
	case raftcmd.OutcomeReleased:
		if target.state != Running {
			return Result{Code: Conflict, Detail: "a call that awaits its callback was sent"}
		}
		if target.isAbandoned() {
			a.finishCall(target, Cancelled)
			return Result{}
		}
		target.attemptCount--
		target.startedAtMs = target.attempt.previousStartedAtMs
		previousState := target.attempt.previousState
		target.attempt = nil
		a.setCallState(target, previousState)
		return Result{}
	case raftcmd.OutcomeAwaitingCallback:
		if target.state == AwaitingCallback {
			return Result{IsDuplicate: true}
		}
	case raftcmd.OutcomeSucceeded, raftcmd.OutcomeRetry, raftcmd.OutcomeDead, raftcmd.OutcomePostponed:
	default:
		return Result{Code: Invalid, Detail: "unknown outcome"}
	}

	a.setAttributes(target, cmd.Attributes)
	target.lastStatus = cmd.Status
	target.lastError = truncateError(cmd.Error)
	if len(cmd.Response) > 0 {
		a.retainResponse(target, cmd)
	}
	if target.isAbandoned() && cmd.Outcome != raftcmd.OutcomeSucceeded && cmd.Outcome != raftcmd.OutcomeAwaitingCallback {
		a.finishCall(target, Cancelled)
		return Result{}
	}
	switch cmd.Outcome {
	case raftcmd.OutcomeAwaitingCallback:
		// The function has accepted the request and will report the result in a callback. The edge is no
		// longer involved, so the attempt is detached from the edge's session.
		target.attempt.sessionID = 0
		a.setCallState(target, AwaitingCallback)
	case raftcmd.OutcomeRetry, raftcmd.OutcomePostponed:
		// Neither a postponed attempt nor an extra one counts against the attempt limit.
		if cmd.Outcome == raftcmd.OutcomePostponed || target.hasExtraAttempt() {
			target.attemptCount--
		}
		if target.hasExtraAttempt() {
			target.endExtraAttempt(cmd)
		}
		a.dropResponse(target)
		target.attempt = nil
		target.nextAttemptAtMs = cmd.NextAttemptUnixMs
		a.setCallState(target, Delayed)
	case raftcmd.OutcomeSucceeded:
		a.finishCall(target, Succeeded)
	case raftcmd.OutcomeDead:
		a.finishCall(target, Dead)
	}
	return Result{}
}

func (a *applier) cancelCall(cmd raftcmd.Cancel) Result {
	target, ok := a.loadForUpdate(cmd.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if target.state != Queued && target.state != Delayed {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	a.finishCall(target, Cancelled)
	return Result{}
}

// expireCall turns a queued or delayed call into a dead letter without another attempt.
func (a *applier) expireCall(cmd raftcmd.Expire) Result {
	target, ok := a.loadForUpdate(cmd.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if target.state != Queued && target.state != Delayed {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	target.lastError = truncateError(cmd.Error)
	a.finishCall(target, Dead)
	return Result{}
}

// finishCall moves a call to a final state. A Dead call, one that failed permanently, keeps its payload and
// remains a dead letter until it is dropped.
func (a *applier) finishCall(c *call, state State) {
	c.attempt = nil
	c.nextAttemptAtMs = 0
	if c.hasExtraAttempt() {
		c.extras.regularAttemptAtMs = 0
	}
	c.finishedAtMs = a.nowMs
	a.Machine.lastFinishOrder++
	c.finishOrder = a.lastFinishOrder
	a.unfinishedOutsideBacklog.remove(c)
	if state != Dead && c.isOwned() {
		a.setCallState(c, state)
		a.forgetCall(c)
		return
	}
	if state != Dead {
		a.removePayload(c)
	}
	if c.extras != nil && c.extras.responseSeq != 0 && c.extras.responseRetentionMs != 0 {
		c.extras.responseExpiresAtMs = a.nowMs + int64(min(c.extras.responseRetentionMs, maxRetentionMs))
	}
	a.Machine.addFinishedCall(c, state)
	a.setCallState(c, state)
}

// addFinishedCall files a finished call where it stays until it is dropped: with its function's dead letters if
// state is Dead, in callsByResponseExpiry if it has a retained response, and otherwise in finishedCalls.
func (m *Machine) addFinishedCall(c *call, state State) {
	switch {
	case state == Dead:
		c.function.deadLetters.pushBack(c)
		m.deadLetterCount++
	case c.extras != nil && c.extras.responseExpiresAtMs != 0:
		m.callsByResponseExpiry.Push(c)
	default:
		m.finishedCalls.pushBack(c)
	}
}

// retainResponse stores the function's response under a new sequence number if the caller asked for it to be
// retained, or if it is the excerpt for a dead letter. An excerpt has no retention period, so callers never get it.
func (a *applier) retainResponse(c *call, cmd raftcmd.Finish) {
	isRequested := c.extras != nil && c.extras.responseRetentionMs != 0
	isForDeadLetter := cmd.IsExcerpt && cmd.Outcome == raftcmd.OutcomeDead && !c.isAbandoned()
	if !isRequested && !isForDeadLetter {
		return
	}
	if c.extras == nil {
		c.extras = &callExtras{}
	}
	a.dropResponse(c)
	a.Machine.lastSeq++
	c.extras.responseSeq = a.lastSeq
	a.putRecord(BucketPayload, numberKey(a.lastSeq), cmd.Response)
	a.Machine.addResponseUsage(c, uint64(len(cmd.Response)))
}

func (a *applier) dropResponse(c *call) {
	if c.extras != nil && c.extras.responseSeq != 0 {
		a.deleteRecord(BucketPayload, numberKey(c.extras.responseSeq))
		a.Machine.subtractResponseUsage(c)
		c.extras.responseSeq = 0
		c.extras.responseExpiresAtMs = 0
	}
}

// setCallState changes the state of a call, updates the counters and the usage, and emits a Change.
func (a *applier) setCallState(c *call, state State) {
	previousState := c.state
	wasBlocked := c.isBlocked()
	c.state = state
	c.function.counters.countTransition(previousState, state)
	a.Machine.updateUnfinishedUsage(c, previousState, state)
	a.markDirty(c)
	if c.orderingKey != 0 {
		if id, ok := a.updateOrderingKey(c, previousState); ok {
			other, _ := a.Call(id)
			a.emitCallChange(Change{Call: other, PreviousState: other.State, WasBlocked: !other.IsBlocked})
		}
	}
	a.emitCallChange(Change{Call: a.toCall(c), PreviousState: previousState, WasBlocked: wasBlocked})
}

// emitCallChange reports a change to the machine's watchers and, unless the call is new, to the kind that owns it.
func (a *applier) emitCallChange(change Change) {
	a.changes = append(a.changes, change)
	if change.PreviousState != 0 && change.Call.Origin != nil {
		owner, entry := a.ownerOf(change.Call.Origin)
		owner.CallChanged(entry, &a.changes[len(a.changes)-1].Call)
	}
}

// countTransition updates the counters for a call that changes state. from is 0 for a new call. The counters
// of final states are cumulative, so they are never decremented.
func (c *Counters) countTransition(from, to State) {
	switch from {
	case Queued:
		c.Queued--
	case Running:
		c.Running--
	case AwaitingCallback:
		c.Awaiting--
	case Delayed:
		c.Waiting--
	}
	switch to {
	case Queued:
		c.Queued++
	case Running:
		c.Running++
	case AwaitingCallback:
		c.Awaiting++
	case Delayed:
		c.Waiting++
	case Succeeded:
		c.Succeeded++
	case Dead:
		c.Dead++
	case Cancelled:
		c.Cancelled++
	}
}

// toCall returns an exported snapshot of c.
func (m *Machine) toCall(c *call) Call {
	snapshot := Call{
		ID:             c.id,
		Seq:            c.seq,
		Function:       c.function.name,
		State:          c.state,
		Attempts:       c.attemptCount,
		MaxAttempts:    c.maxAttempts,
		EnqueuedUnixMs: c.enqueuedAtMs,
		StartedUnixMs:  c.startedAtMs,
		FinishedUnixMs: c.finishedAtMs,
		LastStatus:     c.lastStatus,
		LastError:      c.lastError,
		PayloadSize:    c.payloadSize,
		FinishOrder:    c.finishOrder,
		External:       c.isExternal,
		OrderingKey:    c.orderingKey,
		IsBlocked:      c.isBlocked(),
		Attributes:     m.attributesBySeq[c.seq],
	}
	if extras := c.extras; extras != nil {
		snapshot.ExpireUnixMs = extras.expiresAtMs
		snapshot.RetainResponse = extras.responseRetentionMs > 0
		snapshot.ResponseSeq = extras.responseSeq
		snapshot.ResponseExpiresUnixMs = extras.responseExpiresAtMs
		snapshot.Body = extras.uploadedBody
		snapshot.Origin = extras.origin
		snapshot.RegularAttemptUnixMs = extras.regularAttemptAtMs
	}
	if c.state == Delayed {
		snapshot.NextAttemptUnixMs = c.nextAttemptAtMs
	}
	if c.attempt != nil {
		snapshot.Session = c.attempt.sessionID
		snapshot.Fence = c.attempt.fence
		snapshot.Replica = c.attempt.replica
	}
	return snapshot
}

// truncateError truncates text to maxErrorBytes bytes at a rune boundary. It returns a copy, so that the
// result does not keep a whole log entry in memory.
func truncateError(text string) string {
	if len(text) > maxErrorBytes {
		end := maxErrorBytes
		for end > 0 && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end]
	}
	return strings.Clone(text)
}
