package async

import (
	"context"
	"runtime"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// handleMessage handles one message from the queue's leader. A grant assigns one attempt of a call to this
// edge, grant frames carry the rest of a large payload, and a withdrawal revokes a grant.
func (d *Deliverer) handleMessage(c *connection, received *wire.DeliverDown) {
	switch m := received.GetDown().(type) {
	case *wire.DeliverDown_Grant:
		d.handleGrant(m.Grant)
	case *wire.DeliverDown_GrantFrame:
		d.handleGrantFrame(m.GrantFrame)
	case *wire.DeliverDown_Withdraw:
		d.handleWithdraw(m.Withdraw)
	case *wire.DeliverDown_ResultAck:
		d.handleResultAck(m.ResultAck)
	case *wire.DeliverDown_ListHeld: // the leader asks for the list of this edge's attempts
		d.mu.Lock()
		c.listRequested = true
		d.wakeWriterLocked()
		d.mu.Unlock()
	case *wire.DeliverDown_Slots: // a new assignment of concurrency slots for sync calls
		d.opts.Replicas.ApplySlotAssignment(m.Slots)
		c.slotsVersion.Store(m.Slots.GetVersion())
	case *wire.DeliverDown_Welcome:
		d.handleWelcome(c, m.Welcome)
	}
}

func (d *Deliverer) handleGrant(grant *wire.Grant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.acceptGrantLocked(grant)
}

// acceptGrantLocked adds the granted attempt to d.heldAttempts, or rejects it. An admitted attempt starts at
// once if its payload is complete. d.mu must be held.
func (d *Deliverer) acceptGrantLocked(grant *wire.Grant) {
	key, ok := newAttemptKey(grant.GetId(), grant.GetFence())
	if !ok {
		d.opts.Log.Error("received a grant with an invalid call ID", "fn", grant.GetFunction())
		return
	}
	if a := d.heldAttempts[key]; a != nil { // duplicate grant: resend the result, but do not repeat the attempt
		if a.result != nil {
			d.unsentResults = append(d.unsentResults, a)
			d.wakeWriterLocked()
		}
		return
	}
	a := &attempt{attemptKey: key, grant: grant, payloadSize: int64(max(grant.GetSize(), uint64(len(grant.GetPayload()))))}
	hasFullPayload := int64(len(grant.GetPayload())) == a.payloadSize
	if grant.GetBodySize() > 0 { // the body is streamed from the queue during the attempt
		a.payloadSize, hasFullPayload = int64(len(grant.GetPayload()))+streamedBodyMemoryBytes, true
	}
	switch {
	case d.draining || d.opts.MaxAttempts == 0:
		d.rejectGrantLocked(notAttemptedResult(a, "the edge is not accepting calls"))
		return
	case len(d.heldAttempts) >= 2*int(d.opts.MaxAttempts): // the leader is ignoring our capacity
		d.rejectGrantLocked(notAttemptedResult(a, "the edge has too many attempts in progress"))
		return
	// The request is too large. A streamed body may exceed wire.MaxPayload by the memory reserved for
	// streaming.
	case a.payloadSize > wire.MaxPayload+streamedBodyMemoryBytes ||
		(a.payloadSize > wire.MaxPayload && grant.GetBodySize() == 0):
		d.rejectGrantLocked(noResponseResult(a, "the stored request exceeds the edge's size limit"))
		return
	}
	a.deadline = time.Now().Add(attemptTimeout(grant))
	d.heldAttempts[key] = a
	d.payloadBytes += a.payloadSize
	if !hasFullPayload {
		a.partialPayload = append(make([]byte, 0, a.payloadSize), grant.GetPayload()...)
		grant.Payload = nil
		return
	}
	d.startAttemptLocked(a)
}

// handleGrantFrame appends a frame to the payload of its attempt, and starts the attempt after the last
// frame.
func (d *Deliverer) handleGrantFrame(frame *wire.GrantFrame) {
	key, _ := newAttemptKey(frame.GetId(), frame.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.heldAttempts[key]
	if a == nil || !a.isPayloadIncomplete() {
		return // the grant was withdrawn, rejected or a duplicate
	}
	if frame.GetOffset() != uint64(len(a.partialPayload)) ||
		int64(len(a.partialPayload)+len(frame.GetData())) > a.payloadSize {
		d.setResultLocked(a, notAttemptedResult(a, "the request's frames are inconsistent"))
		return
	}
	a.partialPayload = append(a.partialPayload, frame.GetData()...)
	if int64(len(a.partialPayload)) == a.payloadSize {
		a.grant.Payload, a.partialPayload = a.partialPayload, nil
		d.startAttemptLocked(a)
	}
}

// startAttemptLocked runs the attempt in a new goroutine. d.mu must be held.
func (d *Deliverer) startAttemptLocked(a *attempt) {
	payload := a.grant.GetPayload()
	a.grant.Payload = nil
	if d.capacityLocked() < d.opts.MaxAttempts {
		d.wakeWriterLocked() // little payload memory is left: report the reduced capacity
	}
	ctx, cancel := context.WithDeadline(d.attemptCtx, a.deadline)
	a.cancel, a.cohort = cancel, d.cohorts.join(a.grant.GetFunction())
	d.attemptGoroutines.Go(func() {
		defer cancel()
		growStack()
		var responseMemory *storedrequest.Reservation
		if a.grant.GetKeepResult() { // the caller wants to fetch the function's response later
			responseMemory, _ = d.responseBudget.Reserve(quota.Caller{}) // cannot fail: the budget limits only bytes
		}
		result := d.runAttempt(ctx, a, payload, responseMemory)
		d.mu.Lock()
		defer d.mu.Unlock()
		a.responseMemory = responseMemory
		d.setResultLocked(a, result)
		if d.heldAttempts[a.attemptKey] != a {
			a.releaseResponseMemory()
		}
	})
}

// growStack gives a new goroutine the stack that an attempt needs. The runtime would otherwise double the stack
// several times, and copy and adjust a deep chain of frames each time.
//
//go:noinline
func growStack() {
	var frame [6 << 10]byte
	runtime.KeepAlive(&frame)
}

// setResultLocked records the result of an attempt, which is then sent until it is acknowledged. d.mu must be
// held.
func (d *Deliverer) setResultLocked(a *attempt, result *wire.TryResult) {
	if d.heldAttempts[a.attemptKey] != a || a.result != nil {
		return // withdrawn, or its session has expired: the result is not needed
	}
	a.result = result
	a.partialPayload = nil
	d.payloadBytes -= a.payloadSize
	a.payloadSize = 0
	d.unsentResults = append(d.unsentResults, a)
	switch delay := d.cohorts.leave(a.cohort); {
	case delay == 0 || d.conn == nil: // a new connection begins by sending all results
		d.wakeWriterLocked()
	case d.resultTimer == nil:
		d.resultTimer = time.AfterFunc(delay, d.conn.wakeWriter.Send)
	}
}

func (a *attempt) releaseResponseMemory() {
	if a.responseMemory != nil {
		a.responseMemory.Release()
		a.responseMemory = nil
	}
}

// rejectGrantLocked schedules result to be sent for a grant that is not held. d.mu must be held.
func (d *Deliverer) rejectGrantLocked(result *wire.TryResult) {
	if len(d.rejections) < maxPendingRejections {
		d.rejections = append(d.rejections, result)
		d.wakeWriterLocked()
	}
}

// dropAttemptLocked cancels an attempt and removes it from d.heldAttempts. d.mu must be held.
func (d *Deliverer) dropAttemptLocked(a *attempt) {
	if a.cancel != nil {
		a.cancel()
	}
	d.payloadBytes -= a.payloadSize
	a.payloadSize = 0
	a.releaseResponseMemory()
	delete(d.heldAttempts, a.attemptKey)
	if len(d.heldAttempts) == 0 && d.drained != nil {
		close(d.drained)
		d.drained = nil
	}
}

func (d *Deliverer) handleWithdraw(withdrawal *wire.Withdraw) {
	key, _ := newAttemptKey(withdrawal.GetId(), withdrawal.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.heldAttempts[key]; a != nil {
		d.opts.Log.Info("attempt withdrawn", "call", key.id.String(), "fn", a.grant.GetFunction(),
			"reason", withdrawal.GetReason())
		d.dropAttemptLocked(a)
	}
}

// handleResultAck drops an attempt whose result is durable or no longer needed. After a temporary error, it
// schedules the result to be sent again.
func (d *Deliverer) handleResultAck(ack *wire.ResultAck) {
	key, _ := newAttemptKey(ack.GetId(), ack.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.heldAttempts[key]
	if a == nil {
		return
	}
	switch ack.GetCode() {
	case wire.Code_CODE_OK:
		if !a.resultSentAt.IsZero() {
			d.cohorts.ackLatency = time.Since(a.resultSentAt)
		}
	case wire.Code_CODE_STALE, wire.Code_CODE_NOT_FOUND:
		d.opts.Log.Info("attempt result is no longer needed", "call", key.id.String(), "fn", a.grant.GetFunction(),
			"code", ack.GetCode().String())
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL:
		if a.result != nil {
			d.resultsToResend = append(d.resultsToResend, a)
		}
		return
	default:
		d.opts.Log.Error("the queue refused a result", "call", key.id.String(), "fn", a.grant.GetFunction(),
			"code", ack.GetCode().String())
	}
	d.dropAttemptLocked(a)
}
