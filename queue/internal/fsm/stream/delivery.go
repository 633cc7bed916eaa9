package stream

import (
	"container/list"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// The window of a subscription. A change of these numbers changes the result of commands, and needs a new version of
// the kind.
const (
	// MaxQueuedDeliveries is how many of a subscription's calls may wait for their first attempt.
	MaxQueuedDeliveries = 100
	// MaxUnfinishedDeliveries is how many may be unfinished. The difference lets later messages pass those that are
	// running, or that wait for a retry or a callback.
	MaxUnfinishedDeliveries = 1000
	// MaxBlockedDeliveries is how many may wait for their ordering keys. They count against neither limit above.
	MaxBlockedDeliveries = 10_000
)

// delivery is a call that delivers a message. It exists until the call has succeeded, was cancelled, or was dropped
// as a dead letter.
type delivery struct {
	id          raftcmd.ID
	function    string
	state       fsm.State
	isBlocked   bool
	orderingKey uint64
	use         *messageUse
	// subscription is nil once the subscription has ended or the message has left the stream. The call then no longer
	// counts for the subscription, whatever becomes of it.
	subscription *subscription
}

// messageUse lists the deliveries that need the payload of one message.
type messageUse struct {
	stream      *Stream
	number      uint64
	payloadSeq  uint64
	payloadSize uint32
	body        *fsm.Body
	deliveries  []*delivery   // in order of acceptance; never empty
	unfinished  int           // the deliveries that are not dead letters
	heldElement *list.Element // in stream.held; nil while the message is retained
}

// hold records that the message has left its stream, so that only its deliveries keep the payload.
func (u *messageUse) hold() {
	u.heldElement = u.stream.held.PushBack(u)
	u.stream.heldBytes += chargedBytes(u.payloadSize, u.body)
	if u.isNeeded() {
		u.stream.backlog.heldBytes += chargedBytes(u.payloadSize, u.body)
	}
}

func (d *delivery) isInProgress() bool {
	return d.state == fsm.Running || d.state == fsm.AwaitingCallback
}

// detach removes d from its subscription, if it has one.
func (d *delivery) detach() {
	if sub := d.subscription; sub != nil {
		delete(sub.deliveries, d.use.number)
		sub.count(d, -1)
		d.subscription = nil
	}
}

// hasAttemptInProgress reports whether a delivery to the function is running or awaits its callback. An empty name
// stands for every function.
func (s *Stream) hasAttemptInProgress(function string) bool {
	for _, use := range s.uses {
		for _, d := range use.deliveries {
			if d.isInProgress() && (function == "" || d.function == function) {
				return true
			}
		}
	}
	return false
}

// count adds a delivery in its current state to the subscription's counts, or removes it if delta is -1.
func (sub *subscription) count(d *delivery, delta int) {
	sub.countByState[d.state] += delta
	if d.isBlocked {
		sub.blocked.count(d, delta)
	}
}

// startable returns the number of deliveries whose first attempt could start.
func (sub *subscription) startable() int { return sub.countByState[fsm.Queued] - sub.blocked.queued }

func (sub *subscription) windowHasSpace() bool {
	return sub.startable() < MaxQueuedDeliveries && sub.blocked.total < MaxBlockedDeliveries &&
		len(sub.deliveries)-sub.countByState[fsm.Dead]-sub.blocked.total < MaxUnfinishedDeliveries
}

// fillWindow turns the subscription's next messages into calls while its window has space.
func (a applier) fillWindow(stream *Stream, sub *subscription) {
	record := sub.record
	for !record.GetSuspended() && record.GetNext() <= stream.record.GetLast() && sub.windowHasSpace() {
		number := record.GetNext()
		record.Next++
		sub.isDirty = true
		m := stream.message(number)
		if !a.isAddressedTo(m, sub) {
			continue
		}
		call := fsm.OwnedCall{
			ID:          deliveryID(sub, number, m),
			Function:    record.GetFunction(),
			Tag:         encodeTag(stream, sub, number),
			PayloadSeq:  m.payloadSeq,
			PayloadSize: m.payloadSize,
			Body:        stream.messages.bodies[m.payloadSeq],
			// Autoscaling and alerts thus see how long the message has waited, including the time outside the window.
			EnqueuedUnixMs: max(m.appendedAtMs, record.GetStartedUnixMs()),
			OrderingKey:    stream.deliveryKey(m),
		}
		if isBlocked, ok := a.entry.AcceptOwnedCall(call); ok {
			a.addDelivery(stream, sub, number, &call, fsm.Queued, isBlocked)
		} else {
			a.countGap(stream, sub, "")
		}
	}
}

// deliveryID returns the ID of the call that delivers a message. Whoever knows the ID can finish the call with a
// callback, so it cannot be derived from the message's ID.
func deliveryID(sub *subscription, number uint64, m message) raftcmd.ID {
	var input [24]byte
	copy(input[:], sub.record.GetSecret())
	binary.BigEndian.PutUint64(input[16:], number)
	sum := sha256.Sum256(input[:])
	// The ID is a UUID that starts with a time, like other call IDs. Its version, 8, marks it as a delivery (see
	// callid.ID.IsStreamDelivery).
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[:], uint64(m.appendedAtMs)<<16)
	copy(id[6:], sum[:])
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80
	return id
}

// addDelivery registers a call. sub is nil if the call belongs to no subscription.
func (s *State) addDelivery(
	stream *Stream, sub *subscription, number uint64, call *fsm.OwnedCall, state fsm.State, isBlocked bool,
) {
	use := stream.uses[number]
	if use == nil {
		use = &messageUse{
			stream:      stream,
			number:      number,
			payloadSeq:  call.PayloadSeq,
			payloadSize: call.PayloadSize,
			body:        call.Body,
		}
		stream.uses[number] = use
	}
	d := &delivery{
		id:           call.ID,
		function:     call.Function,
		state:        state,
		isBlocked:    isBlocked,
		orderingKey:  call.OrderingKey,
		use:          use,
		subscription: sub,
	}
	use.deliveries = append(use.deliveries, d)
	use.countDelivery(state, 1)
	s.deliveries[d.id] = d
	if sub != nil {
		sub.deliveries[number] = d
		sub.count(d, 1)
	}
}

// abandon takes a delivery from its subscription, and allows it no further attempt. A dead letter stays, and so does
// a call that has no subscription, which an operator has retried.
func (a applier) abandon(d *delivery) {
	if d.subscription != nil {
		d.detach()
		a.entry.AbandonCall(d.id)
	}
}

// CallChanged implements fsm.CallOwner.
func (s *State) CallChanged(e *fsm.Entry, c *fsm.Call) {
	d := s.deliveries[c.ID]
	if sub := d.subscription; sub != nil {
		sub.count(d, -1)
		if (d.isInProgress() && c.State != fsm.Queued) || c.State == fsm.Succeeded {
			sub.record.LastStatus = c.LastStatus
			sub.isDirty = true
		}
		if c.State == fsm.Succeeded {
			sub.record.LastAcknowledged = d.use.number
		}
	}
	d.use.countDelivery(c.State, 1)
	d.use.countDelivery(d.state, -1)
	d.state = c.State
	d.isBlocked = c.IsBlocked
	if d.subscription != nil {
		d.subscription.count(d, 1)
	}
	s.touch(d.use.stream)
	if c.State == fsm.Succeeded || c.State == fsm.Cancelled {
		applier{State: s, entry: e}.removeDelivery(d)
	}
}

// DeadLetterDropped implements fsm.CallOwner.
func (s *State) DeadLetterDropped(e *fsm.Entry, id raftcmd.ID) {
	applier{State: s, entry: e}.removeDelivery(s.deliveries[id])
}

// removeDelivery forgets a call that no longer exists, and frees the payload if nothing else needs it.
func (a applier) removeDelivery(d *delivery) {
	use, stream := d.use, d.use.stream
	d.detach()
	use.countDelivery(d.state, -1)
	delete(a.deliveries, d.id)
	a.touch(stream)
	index := slices.Index(use.deliveries, d)
	use.deliveries = slices.Delete(use.deliveries, index, index+1)
	if len(use.deliveries) > 0 {
		return
	}
	delete(stream.uses, use.number)
	if use.heldElement != nil {
		stream.held.Remove(use.heldElement)
		stream.heldBytes -= chargedBytes(use.payloadSize, use.body)
		a.freePayload(stream, use.payloadSeq, use.payloadSize, use.body)
	}
}
