package async

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// take handles one message of the leader.
func (d *Deliverer) take(c *connection, down *wire.DeliverDown) {
	switch m := down.GetDown().(type) {
	case *wire.DeliverDown_Grant:
		d.grant(m.Grant)
	case *wire.DeliverDown_GrantFrame:
		d.frame(m.GrantFrame)
	case *wire.DeliverDown_Withdraw:
		d.withdraw(m.Withdraw)
	case *wire.DeliverDown_ResultAck:
		d.acknowledge(m.ResultAck)
	case *wire.DeliverDown_ListHeld:
		d.mu.Lock()
		c.list = true
		d.nudge()
		d.mu.Unlock()
	case *wire.DeliverDown_Slots:
		d.opts.Replicas.ObeySlots(m.Slots)
		c.ordered.Store(m.Slots.GetVersion())
	case *wire.DeliverDown_Welcome:
		d.welcome(c, m.Welcome)
	}
}

func (d *Deliverer) grant(g *wire.Grant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hold(g)
}

// hold keeps an attempt, and begins it when its payload is complete. The caller holds mu.
func (d *Deliverer) hold(g *wire.Grant) {
	k, ok := keyOf(g.GetId(), g.GetFence())
	if !ok {
		d.opts.Log.Error("grant without a proper id", "fn", g.GetFunction())
		return
	}
	if a := d.held[k]; a != nil { // the leader said it twice: the attempt is made once
		if a.result != nil {
			d.unsent = append(d.unsent, a)
			d.nudge()
		}
		return
	}
	a := &attempt{key: k, grant: g, size: int64(max(g.GetSize(), uint64(len(g.GetPayload()))))}
	whole := int64(len(g.GetPayload())) == a.size
	if g.GetBodySize() > 0 { // the rest is read while it is sent
		a.size, whole = int64(len(g.GetPayload()))+bodyBytes, true
	}
	switch {
	case d.draining || d.opts.MaxHeld == 0:
		d.refuse(released(a, "the edge takes no more calls"))
		return
	case len(d.held) >= 2*int(d.opts.MaxHeld): // the leader has forgotten our capacity
		d.refuse(released(a, "the edge holds too many calls"))
		return
	case a.size > wire.MaxPayload+bodyBytes || a.size > wire.MaxPayload && g.GetBodySize() == 0:
		d.refuse(noAnswer(a, "the stored request is larger than an edge takes"))
		return
	}
	a.until = time.Now().Add(limit(g))
	d.held[k] = a
	d.bytes += a.size
	if !whole {
		a.buffer = append(make([]byte, 0, a.size), g.GetPayload()...)
		g.Payload = nil
		return
	}
	d.start(a)
}

// frame adds a piece to a payload.
func (d *Deliverer) frame(f *wire.GrantFrame) {
	k, _ := keyOf(f.GetId(), f.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.held[k]
	if a == nil || !a.assembling() {
		return // the attempt was withdrawn, refused, or told twice
	}
	if f.GetOffset() != uint64(len(a.buffer)) || int64(len(a.buffer)+len(f.GetData())) > a.size {
		d.setResult(a, released(a, "the pieces of the request do not fit together"))
		return
	}
	a.buffer = append(a.buffer, f.GetData()...)
	if int64(len(a.buffer)) == a.size {
		a.grant.Payload, a.buffer = a.buffer, nil
		d.start(a)
	}
}

// start begins the attempt. The caller holds mu.
func (d *Deliverer) start(a *attempt) {
	payload := a.grant.GetPayload()
	a.grant.Payload = nil
	if d.capacity() < d.opts.MaxHeld {
		d.nudge() // the memory for payloads is full
	}
	ctx, cancel := context.WithDeadline(d.root, a.until)
	a.cancel = cancel
	d.attempts.Go(func() {
		defer cancel()
		var share *message.Share
		if a.grant.GetKeepResult() {
			share, _ = d.answers.Begin(quota.Caller{}) // there is room for as many as can be held
		}
		result := d.attempt(ctx, a, payload, share)
		d.mu.Lock()
		defer d.mu.Unlock()
		a.answer = share
		d.setResult(a, result)
		if d.held[a.key] != a {
			a.forgetAnswer()
		}
	})
}

// setResult gives an attempt its result, which is sent until it is acknowledged. The caller holds mu.
func (d *Deliverer) setResult(a *attempt, result *wire.TryResult) {
	if d.held[a.key] != a || a.result != nil {
		return // withdrawn, or its session is gone: nobody waits for the result
	}
	a.result, a.buffer = result, nil
	d.bytes -= a.size
	a.size = 0
	d.unsent = append(d.unsent, a)
	d.nudge()
}

func (a *attempt) forgetAnswer() {
	if a.answer != nil {
		a.answer.Release()
		a.answer = nil
	}
}

// refuse sends a result for an attempt that is not held. The caller holds mu.
func (d *Deliverer) refuse(result *wire.TryResult) {
	if len(d.loose) < maxLoose {
		d.loose = append(d.loose, result)
		d.nudge()
	}
}

// drop forgets an attempt and cancels it. The caller holds mu.
func (d *Deliverer) drop(a *attempt) {
	if a.cancel != nil {
		a.cancel()
	}
	d.bytes -= a.size
	a.size = 0
	a.forgetAnswer()
	delete(d.held, a.key)
	if len(d.held) == 0 && d.emptied != nil {
		close(d.emptied)
		d.emptied = nil
	}
}

func (d *Deliverer) withdraw(w *wire.Withdraw) {
	k, _ := keyOf(w.GetId(), w.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.held[k]; a != nil {
		d.opts.Log.Info("try withdrawn", "call", k.id.String(), "fn", a.grant.GetFunction(), "reason", w.GetReason())
		d.drop(a)
	}
}

// acknowledge drops an attempt whose result is durable, or no longer wanted.
func (d *Deliverer) acknowledge(ack *wire.ResultAck) {
	k, _ := keyOf(ack.GetId(), ack.GetFence())
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.held[k]
	if a == nil {
		return
	}
	switch ack.GetCode() {
	case wire.Code_CODE_OK:
	case wire.Code_CODE_STALE, wire.Code_CODE_NOT_FOUND:
		d.opts.Log.Info("result is not wanted any more", "call", k.id.String(), "fn", a.grant.GetFunction(), "code", ack.GetCode().String())
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL:
		if a.result != nil {
			d.again = append(d.again, a) // it is sent again with the next heartbeat
		}
		return
	default:
		d.opts.Log.Error("the queue refused a result", "call", k.id.String(), "fn", a.grant.GetFunction(), "code", ack.GetCode().String())
	}
	d.drop(a)
}
