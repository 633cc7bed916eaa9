package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// lastWords is how long an ended stream may take to send a last message before being cut.
const lastWords = time.Second

// maxName is the longest name, incarnation or address of an edge, in bytes.
const maxName = 253

// ErrBadHello means that the first message of a stream is not a hello, or lacks a name or an incarnation.
var ErrBadHello = errors.New("stream must begin with a hello that has name and incarnation, of at most 253 bytes each")

// Deliver serves one edge until its stream, its session or this node's leadership ends. cut must
// make a blocked receive or send return. cut is called once, at the end.
func (d *Dispatcher) Deliver(
	ctx context.Context, receive func() (*wire.DeliverUp, error), send func(*wire.DeliverDown) error, cut func(),
) error {
	first, err := receive()
	if err != nil {
		return fmt.Errorf("reading the hello: %w", err)
	}
	hello := first.GetHello()
	if hello.GetName() == "" || hello.GetIncarnation() == "" ||
		max(len(hello.GetName()), len(hello.GetIncarnation()), len(hello.GetAddress())) > maxName {
		return ErrBadHello
	}
	o, s, l, err := d.attach(ctx, hello)
	if err != nil {
		d.log.Debug("stream refused", "edge", hello.GetName(), "err", err)
		return d.refer(send)
	}
	d.log.Info("edge attached", "edge", s.Name, "session", s.ID, "holds", len(hello.GetHeld()))
	over := make(chan struct{})
	var helpers sync.WaitGroup
	helpers.Go(func() {
		d.read(o, s, l, receive)
		d.mu.Lock()
		defer d.mu.Unlock()
		l.close()
	})
	helpers.Go(func() {
		select {
		case <-l.gone:
			timer := time.NewTimer(lastWords)
			defer timer.Stop()
			select {
			case <-timer.C:
			case <-over:
			}
		case <-over:
		}
		cut()
	})
	unsent, err := d.write(ctx, o, s, l, send)
	d.with(o, func(now time.Time) { o.detach(s, l, unsent, now) })
	d.wake.Send()
	if err == nil {
		err = d.refer(send)
	}
	close(over)
	helpers.Wait()
	d.log.Info("edge detached", "edge", s.Name, "session", s.ID, "err", err)
	return nil
}

// refer tells the edge who leads.
func (d *Dispatcher) refer(send func(*wire.DeliverDown) error) error {
	return send(&wire.DeliverDown{Down: &wire.DeliverDown_NotLeader{NotLeader: d.config.NotLeader()}})
}

// attach opens the session if there is none yet, and attaches this stream.
func (d *Dispatcher) attach(ctx context.Context, hello *wire.Hello) (*assigner, *session, *link, error) {
	d.mu.Lock()
	o, draining := d.assigner, d.draining
	var s *session
	if o != nil {
		s = o.named(hello.GetName(), hello.GetIncarnation())
	}
	d.mu.Unlock()
	if o == nil || draining {
		return nil, nil, nil, ErrNotLeading
	}
	id := uint64(0)
	if s != nil {
		id = s.ID
	} else {
		if d.foreign(hello.GetName()) {
			return nil, nil, nil, errors.New("the name is that of a live session that is no edge's")
		}
		results, _, err := d.config.Log.Propose(ctx, []raftcmd.Command{raftcmd.OpenSession{
			Name: hello.GetName(), Incarnation: hello.GetIncarnation(), Kind: uint8(wire.SessionKind_SESSION_KIND_EDGE),
			Address: hello.GetAddress(),
		}})
		if err != nil {
			return nil, nil, nil, fmt.Errorf("opening the session: %w", err)
		}
		if results[0].Code != fsm.OK {
			return nil, nil, nil, fmt.Errorf("opening the session: %s", results[0].Detail)
		}
		id = results[0].Index
	}
	var l *link
	d.with(o, func(now time.Time) {
		s = o.sessions[id]
		if s != nil && !s.ending && !d.draining {
			l = o.attach(s, hello, d.config.Node, now)
		}
	})
	if l == nil {
		return nil, nil, nil, errors.New("session has ended, or the leadership")
	}
	d.wake.Send()
	return o, s, l, nil
}

// foreign says whether a live session of another kind has this name. Opening an edge's session
// would end the other session.
func (d *Dispatcher) foreign(name string) (foreign bool) {
	d.config.Log.View(func(m *fsm.Machine) {
		s, ok := m.SessionNamed(name)
		foreign = ok && !s.Vanished && s.Kind != uint8(wire.SessionKind_SESSION_KIND_EDGE)
	})
	return foreign
}

// read handles what the edge says until the stream or the link ends.
func (d *Dispatcher) read(o *assigner, s *session, l *link, receive func() (*wire.DeliverUp, error)) {
	for {
		up, err := receive()
		if err != nil {
			return
		}
		goOn := false
		d.with(o, func(now time.Time) {
			if s.link == l && !l.closed {
				goOn = o.hear(s, up, now)
				if goOn && up.GetHeartbeat() != nil && len(l.out) == 0 {
					s.send(outgoing{down: &wire.DeliverDown{}}) // a ping would wake both programs once more
				}
			}
		})
		if !goOn {
			return
		}
		d.wake.Send()
	}
}

// write sends what the assigner has for the edge. unsent is what was taken from the queue and did not go out.
func (d *Dispatcher) write(
	ctx context.Context, o *assigner, s *session, l *link, send func(*wire.DeliverDown) error,
) (unsent []outgoing, err error) {
	for {
		d.mu.Lock()
		batch, closed := l.out, l.closed
		l.out = nil
		d.mu.Unlock()
		if closed {
			return batch, nil
		}
		for i, out := range batch {
			if out.grant == nil {
				err = send(out.down)
			} else {
				err = d.sendGrant(o, out.grant, send)
			}
			if err != nil {
				return batch[i+1:], err
			}
		}
		if len(batch) > 0 {
			continue
		}
		select {
		case <-l.more:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// sendGrant sends one grant. A large payload goes in frames.
func (d *Dispatcher) sendGrant(o *assigner, r *attempt, send func(*wire.DeliverDown) error) error {
	valid, allowed := false, time.Duration(0)
	var function, workload string
	leading := d.with(o, func(now time.Time) {
		valid, allowed = o.valid(r, now), timeout(o.policy(r).spec)
		function, workload = r.functionQueue.tableName(), r.functionQueue.Workload
	})
	if !leading {
		return ErrNotLeading
	}
	if !valid {
		d.wake.Send()
		return nil
	}
	payload, err := d.config.Log.Payload(r.Seq)
	if err != nil {
		d.log.Error("payload cannot be read, the call is given back", "fn", r.Function, "id", r.ID.String(), "err", err)
		d.with(o, func(now time.Time) {
			r.functionQueue.avoid[r.Replica] = now.Add(avoidReplica)
			o.finish(r, released("payload cannot be read"), now)
		})
		d.wake.Send()
		return nil
	}
	defer d.with(o, func(now time.Time) { o.wasSent(r, now) })
	head := payload[:min(len(payload), wire.MaxFrame)]
	grant := &wire.Grant{
		Id: r.ID[:], Function: function, Workload: workload, Fence: r.Fence, Replica: r.Replica,
		DeadlineMs: uint64(allowed.Milliseconds()), TryNumber: r.Attempts, MaxTries: max(r.MaxAttempts, r.Attempts),
		Payload: head, Size: uint64(len(payload)), KeepResult: r.KeepResult,
	}
	if r.Body != nil { // the edge reads the body itself, as fast as the function reads
		head = payload
		grant.Payload, grant.BodySize, grant.BodySum = payload, r.Body.Size, r.Body.Checksum
		// An edge that does not know such bodies waits for this many bytes, and so never calls the
		// function without the body.
		grant.Size += r.Body.Size
	}
	err = send(&wire.DeliverDown{Down: &wire.DeliverDown_Grant{Grant: grant}})
	for at := len(head); err == nil && at < len(payload); {
		piece := payload[at:min(len(payload), at+wire.MaxFrame)]
		err = send(&wire.DeliverDown{Down: &wire.DeliverDown_GrantFrame{GrantFrame: &wire.GrantFrame{
			Id: r.ID[:], Fence: r.Fence, Offset: uint64(at), Data: piece,
		}}})
		at += len(piece)
	}
	return err
}
