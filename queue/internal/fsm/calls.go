package fsm

import (
	"strings"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxRetentionMs caps a response's retention period at a hundred years, so that adding it to the clock cannot
// overflow.
const maxRetentionMs = 100 * 365 * 24 * 3600 * 1000

// maxErrorText is the number of bytes of an attempt's error message that are stored.
const maxErrorText = 500

func (a *applier) acceptCall(c raftcmd.Accept) Result {
	if a.hasCall(c.ID) {
		return Result{Repeated: true, ID: c.ID}
	}
	if c.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	body, rejection := a.uploadFor(c)
	if rejection != nil && !a.IsDuplicate(c) { // a duplicate of a known key needs no upload
		return *rejection
	}
	if c.Key != "" {
		if keyResult := a.claimKey(c); keyResult != nil {
			if keyResult.Repeated && body != nil {
				a.dropUpload(body)
			}
			return *keyResult
		}
	}
	a.Machine.seq++
	added := a.allocCall()
	added.id = c.ID
	added.seq = a.seq
	added.function = a.internFunction(c.Function)
	added.enqueuedMs = a.nowMs
	added.size = uint32(len(c.Payload))
	added.external = c.External
	a.calls[c.ID] = added
	a.unfinished.push(added)
	added.function.counters.Accepted++
	payload := c.Payload
	if payload == nil {
		payload = []byte{} // a nil value would delete the key
	}
	a.putRecord(BucketPayload, a.arenaNumberKey(added.seq), payload)
	if c.PayloadOffset != 0 {
		a.ops[len(a.ops)-1].Source = Source{Index: a.index, Offset: c.PayloadOffset}
	}
	if c.ExpireUnixMs != 0 || c.KeepResultMs != 0 || body != nil {
		added.extras = &callExtras{expiresAtMs: c.ExpireUnixMs, retentionMs: c.KeepResultMs}
	}
	if body != nil {
		added.extras.body = &Body{
			Seq: body.seq, Parts: body.parts, PartSize: body.partSize, Size: body.size, Checksum: c.Body.Checksum,
		}
		a.removeUploadRecord(body)
	}
	a.Machine.chargeRequest(added)
	if c.NotBeforeUnixMs > a.nowMs {
		added.nextAttemptMs = c.NotBeforeUnixMs
		a.setCallState(added, Waiting)
	} else {
		a.setCallState(added, Queued)
	}
	return Result{ID: c.ID}
}

func (a *applier) grantAttempt(c raftcmd.Grant) Result {
	granted, ok := a.findForUpdate(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if granted.state != Queued && granted.state != Waiting {
		return Result{Code: Conflict, Detail: "call is neither queued nor waiting"}
	}
	if !a.isSessionLive(c.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	granted.attempt = &attempt{
		session: c.Session, fence: a.index, replica: c.Replica, previousState: granted.state,
		previousStartMs: granted.startedMs,
	}
	granted.attempts++
	granted.maxAttempts = c.MaxAttempts
	granted.startedMs = a.nowMs
	a.setCallState(granted, Running)
	return Result{Index: a.index}
}

func (a *applier) finishAttempt(c raftcmd.Finish) Result {
	target, ok := a.findForUpdate(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if target.attempt == nil || target.attempt.fence != c.Fence {
		return Result{Code: Stale, Detail: "the call has moved on"}
	}
	switch c.Outcome {
	case raftcmd.OutcomeReleased:
		if target.state != Running {
			return Result{Code: Conflict, Detail: "a call that awaits its callback was sent"}
		}
		target.attempts--
		target.startedMs = target.attempt.previousStartMs
		from := target.attempt.previousState
		target.attempt = nil
		a.setCallState(target, from)
		return Result{}
	case raftcmd.OutcomeAwaiting:
		if target.state == Awaiting {
			return Result{Repeated: true}
		}
	case raftcmd.OutcomeSucceeded, raftcmd.OutcomeRetry, raftcmd.OutcomeDead, raftcmd.OutcomePostponed:
	default:
		return Result{Code: Invalid, Detail: "unknown outcome"}
	}

	target.lastStatus = c.Status
	target.lastError = truncateError(c.Error)
	if len(c.Response) > 0 {
		a.retainResponse(target, c.Response)
	}
	switch c.Outcome {
	case raftcmd.OutcomeAwaiting:
		target.attempt.session = 0
		a.setCallState(target, Awaiting)
	case raftcmd.OutcomeRetry, raftcmd.OutcomePostponed:
		if c.Outcome == raftcmd.OutcomePostponed {
			target.attempts--
		}
		a.dropResponse(target)
		target.attempt = nil
		target.nextAttemptMs = c.NextAttemptUnixMs
		a.setCallState(target, Waiting)
	case raftcmd.OutcomeSucceeded:
		a.finishCall(target, Succeeded)
	case raftcmd.OutcomeDead:
		a.finishCall(target, Dead)
	}
	return Result{}
}

func (a *applier) cancelCall(c raftcmd.Cancel) Result {
	cancelled, ok := a.findForUpdate(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if cancelled.state != Queued && cancelled.state != Waiting {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	a.finishCall(cancelled, Cancelled)
	return Result{}
}

func (a *applier) expireCall(c raftcmd.Expire) Result {
	expired, ok := a.findForUpdate(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if expired.state != Queued && expired.state != Waiting {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	expired.lastError = truncateError(c.Error)
	a.finishCall(expired, Dead)
	return Result{}
}

// finishCall moves a call to a final state. A Dead call keeps its payload and remains a dead letter until it
// is dropped.
func (a *applier) finishCall(c *call, state State) {
	c.attempt = nil
	c.nextAttemptMs = 0
	c.finishedMs = a.nowMs
	a.Machine.lastFinishOrder++
	c.finishOrder = a.lastFinishOrder
	a.unfinished.remove(c)
	if state != Dead {
		a.removePayload(c)
	}
	if c.extras != nil && c.extras.responseSeq != 0 {
		c.extras.retainedUntilMs = a.nowMs + int64(min(c.extras.retentionMs, maxRetentionMs))
	}
	a.Machine.addToHistory(c, state)
	a.setCallState(c, state)
}

// addToHistory adds a finished call to its function's dead letters, to the calls with a retained response, or
// to the plain list of finished calls.
func (m *Machine) addToHistory(c *call, state State) {
	switch {
	case state == Dead:
		c.function.deadLetters.push(c)
		m.deadLetterCount++
	case c.extras != nil && c.extras.retainedUntilMs != 0:
		m.withResponse.Push(c)
	default:
		m.finished.push(c)
	}
}

// retainResponse stores the function's response under a new sequence number if the caller asked for it to be
// retained.
func (a *applier) retainResponse(c *call, response []byte) {
	if c.extras == nil || c.extras.retentionMs == 0 {
		return
	}
	a.dropResponse(c)
	a.Machine.seq++
	c.extras.responseSeq = a.seq
	a.putRecord(BucketPayload, numberKey(a.seq), response)
	a.Machine.chargeResponse(c, uint64(len(response)))
}

func (a *applier) dropResponse(c *call) {
	if c.extras != nil && c.extras.responseSeq != 0 {
		a.deleteRecord(BucketPayload, numberKey(c.extras.responseSeq))
		a.Machine.refundResponse(c)
		c.extras.responseSeq, c.extras.retainedUntilMs = 0, 0
	}
}

// setCallState changes the state of a call, updates the counters and the usage, and emits a Change.
func (a *applier) setCallState(c *call, state State) {
	from := c.state
	c.state = state
	c.function.counters.countTransition(from, state)
	a.Machine.updateCallUsage(c, from, state)
	a.markDirty(c)
	a.changes = append(a.changes, Change{Call: c.toCall(), From: from})
}

// countTransition updates the counters for a call that changes state. from is 0 for a new call.
func (c *Counters) countTransition(from, to State) {
	switch from {
	case Queued:
		c.Queued--
	case Running:
		c.Running--
	case Awaiting:
		c.Awaiting--
	case Waiting:
		c.Waiting--
	}
	switch to {
	case Queued:
		c.Queued++
	case Running:
		c.Running++
	case Awaiting:
		c.Awaiting++
	case Waiting:
		c.Waiting++
	case Succeeded:
		c.Succeeded++
	case Dead:
		c.Dead++
	case Cancelled:
		c.Cancelled++
	}
}

// toCall returns the exported view of c.
func (c *call) toCall() Call {
	e := Call{
		ID: c.id, Seq: c.seq, Function: c.function.name, State: c.state, Attempts: c.attempts, MaxAttempts: c.maxAttempts,
		EnqueuedUnixMs: c.enqueuedMs, StartedUnixMs: c.startedMs, FinishedUnixMs: c.finishedMs,
		LastStatus: c.lastStatus, LastError: c.lastError, Size: c.size, FinishOrder: c.finishOrder, External: c.external,
	}
	if extra := c.extras; extra != nil {
		e.ExpireUnixMs = extra.expiresAtMs
		e.KeepResult = extra.retentionMs > 0
		e.ResponseSeq = extra.responseSeq
		e.RetainedUntilMs = extra.retainedUntilMs
		e.Body = extra.body
	}
	if c.state == Waiting {
		e.NextAttemptUnixMs = c.nextAttemptMs
	}
	if c.attempt != nil {
		e.Session, e.Fence, e.Replica = c.attempt.session, c.attempt.fence, c.attempt.replica
	}
	return e
}

// truncateError truncates text to maxErrorText bytes at a rune boundary. It returns a copy, so that the
// result does not keep a whole log entry in memory.
func truncateError(text string) string {
	if len(text) > maxErrorText {
		end := maxErrorText
		for end > 0 && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end]
	}
	return strings.Clone(text)
}
