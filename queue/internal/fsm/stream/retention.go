package stream

import (
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

const (
	// maxRemovalsPerCommand limits the messages that a sweep or a deletion removes, so that applying it is quick.
	maxRemovalsPerCommand = 5000
	// evictionRun is how many messages a stream may lose before the largest stream is determined again.
	evictionRun = 32
)

// NextSweep returns the time from which a sweep removes something, which may be in the past. ok is false if there
// are no messages. maxBytes is the capacity of all streams.
func (s *State) NextSweep(maxBytes uint64) (unixMs int64, ok bool) {
	if s.usedBytes > maxBytes {
		return 0, true
	}
	for _, stream := range s.all {
		if stream.messages.length == 0 {
			continue
		}
		if dueAtMs := stream.oldestLeavesAt(); !ok || dueAtMs < unixMs {
			unixMs, ok = dueAtMs, true
		}
	}
	return unixMs, ok
}

// oldestLeavesAt returns when the oldest message has to leave the stream, which must not be empty.
func (s *Stream) oldestLeavesAt() (unixMs int64) {
	if s.record.GetDeleted() || uint64(s.messages.length) > s.record.GetMaxLength() {
		return 0
	}
	return s.messages.at(0).appendedAtMs + s.record.GetMaxAgeMs()
}

// UnusedUntil returns the time from which a stream without messages and subscriptions may be deleted. isUnused is
// false for any other stream.
func (s *Stream) UnusedUntil() (unixMs int64, isUnused bool) {
	return s.record.GetUnusedSinceUnixMs() + s.record.GetMaxAgeMs(), s.messages.length == 0 && len(s.subscriptions) == 0
}

// sweep removes the messages that have expired or exceed a limit.
func (a applier) sweep(nowUnixMs int64, maxBytes uint64) fsm.Result {
	remaining := maxRemovalsPerCommand
	for _, stream := range a.all {
		for ; remaining > 0 && stream.messages.length > 0 && stream.oldestLeavesAt() <= nowUnixMs; remaining-- {
			a.removeOldestMessage(stream)
		}
	}
	for ; remaining > 0 && a.usedBytes > maxBytes; remaining -= evictionRun {
		a.evict(a.pickVictim(nil, 0), maxBytes)
	}
	return fsm.Result{HasMore: remaining <= 0}
}

// trim removes up to maxRemovals of the oldest messages, until the stream has no more than length.
func (a applier) trim(stream *Stream, length uint64, maxRemovals int) {
	for ; maxRemovals > 0 && uint64(stream.messages.length) > length; maxRemovals-- {
		a.removeOldestMessage(stream)
	}
}

// evictFor frees space for a new message of a stream. size must not exceed maxBytes. If the capacity has shrunk, it
// frees only about twice the size, so that no single command takes long.
func (a applier) evictFor(stream *Stream, size, maxBytes uint64) {
	target := max(maxBytes-size, a.usedBytes-min(a.usedBytes, 2*size))
	for a.usedBytes > target {
		a.evict(a.pickVictim(stream, size), target)
	}
}

// pickVictim returns the stream that loses messages when the capacity is used up: the largest one without
// subscribers, or else the largest of all. The stream growing, if not nil, counts as larger by additionalBytes. The
// result is nil if no stream uses any space.
func (s *State) pickVictim(growing *Stream, additionalBytes uint64) (victim *Stream) {
	var victimBytes uint64
	for _, stream := range s.all {
		if stream.usedBytes == 0 {
			continue
		}
		bytes := stream.usedBytes
		if stream == growing {
			bytes += additionalBytes
		}
		switch isSubscribed := len(stream.subscriptions) > 0; {
		case victim != nil && isSubscribed != (len(victim.subscriptions) > 0):
			if !isSubscribed {
				victim, victimBytes = stream, bytes
			}
		case bytes > victimBytes:
			victim, victimBytes = stream, bytes
		}
	}
	return victim
}

// evict removes up to evictionRun of a stream's oldest messages, until all streams use no more than targetBytes.
// Dead letters whose messages have left the stream go only when they take more than half of the stream's space.
func (a applier) evict(stream *Stream, targetBytes uint64) {
	for n := 0; n < evictionRun && a.usedBytes > targetBytes && stream.usedBytes > 0; n++ {
		if stream.heldBytes > stream.usedBytes/2 {
			a.dropOldestHeld(stream)
		} else {
			a.removeOldestMessage(stream)
		}
	}
}

// removeOldestMessage makes a stream's oldest message leave. Subscribers that have not processed it lose it, except
// that a dead letter keeps its payload.
func (a applier) removeOldestMessage(stream *Stream) {
	number := stream.first()
	m, body := stream.messages.pop(number)
	a.entry.DeleteWithValue(recordKey(m.payloadSeq), a.encodeMessage(stream, number, &m, body))
	a.touch(stream)
	for _, sub := range stream.subscriptions {
		if sub.record.GetNext() != number {
			continue
		}
		sub.record.Next++
		sub.isDirty = true
		if a.isAddressedTo(m, sub) {
			a.countGap(stream, sub)
		}
	}
	use := stream.uses[number]
	if use == nil {
		a.freePayload(stream, m.payloadSeq, m.payloadSize, body)
		return
	}
	use.hold()
	for _, d := range slices.Clone(use.deliveries) {
		if d.subscription != nil && d.state != fsm.Dead {
			a.countGap(stream, d.subscription)
		}
		a.abandon(d)
	}
}

// dropOldestHeld removes the deliveries of the oldest message that has left the stream, which frees its payload.
func (a applier) dropOldestHeld(stream *Stream) {
	for _, d := range slices.Clone(stream.held.Front().Value.(*messageUse).deliveries) {
		if !d.isInProgress() { // an abandoned attempt was counted when its message left
			sub, _ := stream.findSubscription(d.function)
			a.countGap(stream, sub)
		}
		a.entry.DropCall(d.id)
	}
}

// countGap records that a subscriber has lost a message. sub is nil if the subscription has ended.
func (a applier) countGap(stream *Stream, sub *subscription) {
	stream.record.Expired++
	a.markDirty(stream)
	if sub != nil {
		sub.record.Gaps++
		sub.record.LastGapUnixMs, sub.isDirty = a.entry.NowUnixMs(), true
	}
}

// freePayload deletes the payload and the body of a message that has left its stream.
func (a applier) freePayload(stream *Stream, payloadSeq uint64, payloadSize uint32, body *fsm.Body) {
	a.entry.DeletePayload(payloadSeq)
	if body != nil {
		a.entry.DeleteParts(body.Seq, body.Parts)
	}
	a.addUsage(stream, -chargedBytes(payloadSize, body))
}
