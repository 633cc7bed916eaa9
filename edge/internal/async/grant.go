package async

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// handleMessage handles one message from the leader.
func (d *Deliverer) handleMessage(c *connection, down *wire.DeliverDown) {
	switch m := down.GetDown().(type) {
	case *wire.DeliverDown_Grant:
		d.handleGrant(m.Grant)
	case *wire.DeliverDown_GrantFrame:
		d.handleGrantFrame(m.GrantFrame)
	case *wire.DeliverDown_Withdraw:
		d.handleWithdraw(m.Withdraw)
	case *wire.DeliverDown_ResultAck:
		d.handleResultAck(m.ResultAck)
	case *wire.DeliverDown_ListHeld:
		d.mu.Lock()
		c.listRequested = true
		d.wakeWriterLocked()
		d.mu.Unlock()
	case *wire.DeliverDown_Slots:
		d.opts.Replicas.ApplySlotOrder(m.Slots)
		c.slotsVersion.Store(m.Slots.GetVersion())
	case *wire.DeliverDown_Welcome:
		d.handleWelcome(c, m.Welcome)
	}
}

func (d *Deliverer) handleGrant(g *wire.Grant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holdLocked(g)
}

// holdLocked accepts or rejects a grant, and starts the attempt if its payload is complete. d.mu must be
// held.
func (d *Deliverer) holdLocked(g *wire.Grant) {
	k, ok := newAttemptKey(g.GetId(), g.GetFence())
	if !ok {
		d.opts.Log.Error("received a grant with an invalid call ID", "fn", g.GetFunction())
		return
	}
	if a := d.held[k]; a != nil { // duplicate grant: resend the result, but do not repeat the attempt
		if a.result != nil {
			d.unsent = append(d.unsent, a)
			d.wakeWriterLocked()
		}
		return
	}
	a := &attempt{attemptKey: k, grant: g, size: int64(max(g.GetSize(), uint64(len(g.GetPayload()))))}
	complete := int64(len(g.GetPayload())) == a.size
	if g.GetBodySize() > 0 { // the body is streamed from the queue during the attempt
		a.size, complete = int64(len(g.GetPayload()))+streamedBodyMemory, true
	}
	switch {
	case d.draining || d.opts.MaxHeld == 0:
		d.rejectLocked(releasedResult(a, "the edge takes no more calls"))
		return
	case len(d.held) >= 2*int(d.opts.MaxHeld): // the leader is ignoring our capacity
		d.rejectLocked(releasedResult(a, "the edge holds too many calls"))
		return
	case a.size > wire.MaxPayload+streamedBodyMemory || a.size > wire.MaxPayload && g.GetBodySize() == 0:
		d.rejectLocked(noResponseResult(a, "the stored request is larger than an edge takes"))
		return
	}
	a.deadline = time.Now().Add(attemptTimeout(g))
	d.held[k] = a
	d.heldBytes += a.size
	if !complete {
		a.buffer = append(make([]byte, 0, a.size), g.GetPayload()...)
		g.Payload = nil
		return
	}
	d.startLocked(a)
}

// handleGrantFrame appends a frame to the payload of its attempt, and starts the attempt after the last
// frame.
func (d *Deliverer) handleGrantFrame(f *wire.GrantFrame) {
	k, _ := newAttemptKey(f.GetId(), f.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.held[k]
	if a == nil || !a.isAssembling() {
		return // the grant was withdrawn, rejected or a duplicate
	}
	if f.GetOffset() != uint64(len(a.buffer)) || int64(len(a.buffer)+len(f.GetData())) > a.size {
		d.setResultLocked(a, releasedResult(a, "the pieces of the request do not fit together"))
		return
	}
	a.buffer = append(a.buffer, f.GetData()...)
	if int64(len(a.buffer)) == a.size {
		a.grant.Payload, a.buffer = a.buffer, nil
		d.startLocked(a)
	}
}

// startLocked runs the attempt in a new goroutine. d.mu must be held.
func (d *Deliverer) startLocked(a *attempt) {
	payload := a.grant.GetPayload()
	a.grant.Payload = nil
	if d.capacityLocked() < d.opts.MaxHeld {
		d.wakeWriterLocked() // payload memory is low: report the reduced capacity
	}
	ctx, cancel := context.WithDeadline(d.attemptCtx, a.deadline)
	a.cancel = cancel
	d.attempts.Go(func() {
		defer cancel()
		var memory *message.Reservation
		if a.grant.GetKeepResult() {
			memory, _ = d.responseBudget.Reserve(quota.Caller{}) // cannot fail: the budget limits only bytes
		}
		result := d.runAttempt(ctx, a, payload, memory)
		d.mu.Lock()
		defer d.mu.Unlock()
		a.responseMemory = memory
		d.setResultLocked(a, result)
		if d.held[a.attemptKey] != a {
			a.releaseResponseMemory()
		}
	})
}

// setResultLocked records the result of an attempt, which is then sent until it is acknowledged. d.mu must be
// held.
func (d *Deliverer) setResultLocked(a *attempt, result *wire.TryResult) {
	if d.held[a.attemptKey] != a || a.result != nil {
		return // withdrawn, or its session has expired: the result is not needed
	}
	a.result, a.buffer = result, nil
	d.heldBytes -= a.size
	a.size = 0
	d.unsent = append(d.unsent, a)
	d.wakeWriterLocked()
}

func (a *attempt) releaseResponseMemory() {
	if a.responseMemory != nil {
		a.responseMemory.Release()
		a.responseMemory = nil
	}
}

// rejectLocked queues the result for a grant that is not held. d.mu must be held.
func (d *Deliverer) rejectLocked(result *wire.TryResult) {
	if len(d.rejections) < maxPendingRejections {
		d.rejections = append(d.rejections, result)
		d.wakeWriterLocked()
	}
}

// dropLocked cancels an attempt and stops holding it. d.mu must be held.
func (d *Deliverer) dropLocked(a *attempt) {
	if a.cancel != nil {
		a.cancel()
	}
	d.heldBytes -= a.size
	a.size = 0
	a.releaseResponseMemory()
	delete(d.held, a.attemptKey)
	if len(d.held) == 0 && d.allReleased != nil {
		close(d.allReleased)
		d.allReleased = nil
	}
}

func (d *Deliverer) handleWithdraw(w *wire.Withdraw) {
	k, _ := newAttemptKey(w.GetId(), w.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.held[k]; a != nil {
		d.opts.Log.Info("attempt withdrawn", "call", k.id.String(), "fn", a.grant.GetFunction(), "reason", w.GetReason())
		d.dropLocked(a)
	}
}

// handleResultAck drops an attempt whose result is durable or no longer needed. After a temporary error, it
// schedules the result to be sent again.
func (d *Deliverer) handleResultAck(ack *wire.ResultAck) {
	k, _ := newAttemptKey(ack.GetId(), ack.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.held[k]
	if a == nil {
		return
	}
	switch ack.GetCode() {
	case wire.Code_CODE_OK:
	case wire.Code_CODE_STALE, wire.Code_CODE_NOT_FOUND:
		d.opts.Log.Info("attempt result is no longer needed", "call", k.id.String(), "fn", a.grant.GetFunction(),
			"code", ack.GetCode().String())
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL:
		if a.result != nil {
			d.toResend = append(d.toResend, a)
		}
		return
	default:
		d.opts.Log.Error("the queue refused a result", "call", k.id.String(), "fn", a.grant.GetFunction(),
			"code", ack.GetCode().String())
	}
	d.dropLocked(a)
}
