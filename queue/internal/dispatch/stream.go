package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// finalSendTimeout is how long a closed stream may take to send its last message before it is aborted.
const finalSendTimeout = time.Second

// maxNameLength is the maximum length in bytes of a name, incarnation or address that an edge sends.
const maxNameLength = 253

// ErrInvalidHello means that the first message of a stream is not a wire.Hello, or lacks the edge's name or its
// incarnation.
var ErrInvalidHello = errors.New(
	"stream must begin with a hello message with a name and an incarnation of at most 253 bytes each")

// EdgeConn is the connection to an edge. In the wire protocol, DeliverUp is any message from the edge to the
// queue, and DeliverDown any message from the queue to the edge.
type EdgeConn interface {
	Receive() (*wire.DeliverUp, error)
	// HasBufferedInput reports whether the start of another message has already arrived.
	HasBufferedInput() bool
	// Send may buffer the message until Flush is called.
	Send(*wire.DeliverDown) error
	Flush() error
	// Abort unblocks any pending call of the other methods. It is called once, when an attached stream ends.
	Abort()
}

// Deliver serves the stream on which one edge is given async calls to deliver. It runs until the stream, the edge's
// session or this node's leadership ends.
func (d *Dispatcher) Deliver(ctx context.Context, conn EdgeConn) error {
	firstMessage, err := conn.Receive()
	if err != nil {
		return fmt.Errorf("reading the hello: %w", err)
	}
	hello := firstMessage.GetHello()
	if hello.GetName() == "" || hello.GetIncarnation() == "" ||
		max(len(hello.GetName()), len(hello.GetIncarnation()), len(hello.GetAddress())) > maxNameLength {
		return ErrInvalidHello
	}
	a, s, stream, err := d.attachEdge(ctx, hello)
	if err != nil {
		d.log.Debug("stream refused", "edge", hello.GetName(), "err", err)
		return d.sendRedirect(conn)
	}
	d.log.Info("edge attached", "edge", s.Name, "session", s.ID, "holds", len(hello.GetHeld()))
	writerDone := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		d.readLoop(ctx, a, s, stream, conn)
		d.mu.Lock()
		defer d.mu.Unlock()
		stream.close()
	})
	wg.Go(func() {
		select {
		case <-stream.done:
			timer := time.NewTimer(finalSendTimeout)
			defer timer.Stop()
			select {
			case <-timer.C:
			case <-writerDone:
			}
		case <-writerDone:
		}
		conn.Abort()
	})
	unsent, err := d.writeLoop(ctx, a, s, stream, conn)
	// withAssigner runs the function with d.mu held, unless this node has lost the leadership for which the
	// assigner was created. wakeProposer then wakes the goroutine that proposes the assigner's decisions to
	// Raft.
	d.withAssigner(a, func(now time.Time) { a.detachStream(s, stream, unsent, now) })
	d.wakeProposer.Send()
	if err == nil {
		err = d.sendRedirect(conn)
	}
	close(writerDone)
	wg.Wait()
	d.log.Info("edge detached", "edge", s.Name, "session", s.ID, "err", err)
	return nil
}

// sendRedirect tells the edge which node is the leader.
func (d *Dispatcher) sendRedirect(conn EdgeConn) error {
	err := conn.Send(&wire.DeliverDown{Down: &wire.DeliverDown_NotLeader{NotLeader: d.config.LeaderRedirect()}})
	if err != nil {
		return err
	}
	return conn.Flush()
}

// attachEdge attaches a new stream to the edge's session, first opening the session if necessary. It also
// returns the assigner, the in-memory scheduler of the current leadership.
func (d *Dispatcher) attachEdge(ctx context.Context, hello *wire.Hello) (*assigner, *session, *edgeStream, error) {
	d.mu.Lock()
	a, draining := d.assigner, d.draining
	var s *session
	if a != nil {
		s = a.findSession(hello.GetName(), hello.GetIncarnation())
	}
	d.mu.Unlock()
	if a == nil || draining {
		return nil, nil, nil, ErrNotLeading
	}
	id := uint64(0)
	if s != nil {
		id = s.ID
	} else {
		if d.isNonEdgeSession(hello.GetName()) {
			return nil, nil, nil, errors.New("the name is in use by a scaler: " +
				"give this edge another one with EDGE_NAME, which defaults to the host name")
		}
		results, _, err := d.config.Raft.Propose(ctx, []raftcmd.Command{raftcmd.OpenSession{
			Name:        hello.GetName(),
			Incarnation: hello.GetIncarnation(),
			Kind:        uint8(wire.SessionKind_SESSION_KIND_EDGE),
			Address:     hello.GetAddress(),
		}})
		if err != nil {
			return nil, nil, nil, fmt.Errorf("opening the session: %w", err)
		}
		if results[0].Code != fsm.OK {
			return nil, nil, nil, fmt.Errorf("opening the session: %s", results[0].Detail)
		}
		id = results[0].IssuedID
	}
	var stream *edgeStream
	d.withAssigner(a, func(now time.Time) {
		s = a.sessions[id]
		if s != nil && !s.isExpiring && !d.draining {
			stream = a.attachStream(s, hello, d.config.NodeName, now)
		}
	})
	if stream == nil {
		return nil, nil, nil, errors.New("session or leadership ended while attaching the stream")
	}
	d.wakeProposer.Send()
	return a, s, stream, nil
}

// isNonEdgeSession reports whether a live session that is not an edge's has this name. Opening an edge
// session with the name would end that session.
func (d *Dispatcher) isNonEdgeSession(name string) (isNonEdge bool) {
	d.config.Raft.View(func(m *fsm.Machine) {
		s, ok := m.SessionNamed(name)
		isNonEdge = ok && !s.Expired && s.Kind != uint8(wire.SessionKind_SESSION_KIND_EDGE)
	})
	return isNonEdge
}

// readLoop handles messages from the edge until receiving fails or the stream is closed.
func (d *Dispatcher) readLoop(ctx context.Context, a *assigner, s *session, stream *edgeStream, conn EdgeConn) {
	for {
		message, err := conn.Receive()
		if err != nil {
			return
		}
		var keepOpen, isLate bool
		d.withAssigner(a, func(now time.Time) {
			if s.stream == stream && !stream.closed {
				isLate = a.isLateResponse(message.GetResult())
				keepOpen = a.handleMessage(s, message, now)
				if keepOpen && message.GetHeartbeat() != nil && len(stream.outbox) == 0 {
					// Answer the heartbeat with an empty message. It shows the edge that the connection is
					// alive, which saves a separate keep-alive ping that would wake both processes.
					s.send(outboundItem{message: &wire.DeliverDown{}})
				}
			}
		})
		if !keepOpen {
			return
		}
		if isLate {
			d.recordLateResponse(ctx, message.GetResult())
		}
		// Results that arrive together are proposed together. If the next message stalls halfway, the
		// proposer's periodic check finds them.
		if !conn.HasBufferedInput() {
			d.wakeProposer.Send()
		}
	}
}

// writeLoop sends the items in the stream's outbox to the edge until the stream ends. Items that are queued
// together are written together. unsent holds the items that it took from the outbox but did not send.
func (d *Dispatcher) writeLoop(
	ctx context.Context, a *assigner, s *session, stream *edgeStream, conn EdgeConn,
) (unsent []outboundItem, err error) {
	for {
		d.mu.Lock()
		batch, closed := stream.outbox, stream.closed
		stream.outbox = nil
		d.mu.Unlock()
		if closed {
			return batch, nil
		}
		for i, item := range batch {
			if item.grant == nil {
				err = conn.Send(item.message)
			} else {
				err = d.sendGrant(a, item.grant, conn.Send)
			}
			if err != nil {
				return batch[i+1:], err
			}
		}
		if len(batch) > 0 {
			if err := conn.Flush(); err != nil {
				return nil, err
			}
			continue
		}
		select {
		case <-stream.wakeWriter:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// sendGrant sends the grant that tells the edge to make the attempt att. It includes the call's payload,
// which is split into frames if it is large.
func (d *Dispatcher) sendGrant(a *assigner, att *attempt, send func(*wire.DeliverDown) error) error {
	shouldSend, timeout := false, time.Duration(0)
	var functionName, workload string
	var isForWorker, edgeCanBroadcast bool
	var spec *function.Specification
	isLeader := d.withAssigner(a, func(now time.Time) {
		shouldSend, timeout = a.tryBeginSend(att, now), attemptTimeout(a.retryPolicyFor(att).spec)
		functionName, workload = att.functionQueue.tableName(), att.functionQueue.Workload
		_, isForWorker = att.functionQueue.WorkerSessions[att.Replica]
		spec = att.functionQueue.Spec
		edgeCanBroadcast = att.session != nil && att.session.supportsBroadcasts
	})
	if !isLeader {
		return ErrNotLeading
	}
	if !shouldSend {
		d.wakeProposer.Send()
		return nil
	}
	if d.isForOtherNamespace(att, functionName, isForWorker) {
		d.withAssigner(a, func(now time.Time) { a.finishAttempt(att, resultOtherNamespace, now) })
		d.wakeProposer.Send()
		return nil
	}
	payload, isBroadcast, err := d.readPayload(att, spec, isForWorker)
	if err != nil {
		d.log.Error("reading call payload failed", "fn", att.Function, "id", att.ID.String(), "err", err)
		d.withAssigner(a, func(now time.Time) { a.finishAttempt(att, unreadableResult(err), now) })
		d.wakeProposer.Send()
		return nil
	}
	if isBroadcast && !edgeCanBroadcast {
		d.withAssigner(a, func(now time.Time) { a.withholdBroadcast(att, now) })
		d.wakeProposer.Send()
		return nil
	}
	if isForPrivatePath(att.Call, spec, payload) {
		d.withAssigner(a, func(now time.Time) { a.finishAttempt(att, resultPrivatePath, now) })
		d.wakeProposer.Send()
		return nil
	}
	defer d.withAssigner(a, func(now time.Time) { a.markSent(att, now) })
	firstFrame := payload[:min(len(payload), wire.MaxFrame)]
	grant := &wire.Grant{
		Id:         att.ID[:],
		Function:   functionName,
		Workload:   workload,
		Fence:      att.Fence,
		Replica:    att.Replica,
		DeadlineMs: uint64(timeout.Milliseconds()),
		TryNumber:  att.Attempts,
		MaxTries:   att.announcedMaxAttempts(),
		Payload:    firstFrame,
		Size:       uint64(len(payload)),
		KeepResult: att.RetainResponse,
	}
	if att.Body != nil { // the edge fetches an uploaded body itself, at the pace at which the function reads it
		firstFrame = payload
		grant.Payload = payload
		grant.BodySize = att.Body.Size
		grant.BodySum = att.Body.Checksum
		// Size is that of the whole request, although the body is not sent here.
		grant.Size += att.Body.Size
	}
	err = send(&wire.DeliverDown{Down: &wire.DeliverDown_Grant{Grant: grant}})
	for offset := len(firstFrame); err == nil && offset < len(payload); {
		frame := payload[offset:min(len(payload), offset+wire.MaxFrame)]
		err = send(&wire.DeliverDown{Down: &wire.DeliverDown_GrantFrame{GrantFrame: &wire.GrantFrame{
			Id:     att.ID[:],
			Fence:  att.Fence,
			Offset: uint64(offset),
			Data:   frame,
		}}})
		offset += len(frame)
	}
	return err
}
