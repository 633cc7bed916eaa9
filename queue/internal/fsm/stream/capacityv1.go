package stream

import (
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// This file has the eviction rules of version 1. They apply to older log entries.

// backpressureMs is how long a message that a subscriber still needs is protected from its own stream's
// publishers when the capacity is used up.
const backpressureMs = 60_000

// isOldestProtected reports whether the stream's oldest message is recent, and a subscriber has yet to process it.
func (s *State) isOldestProtected(stream *Stream, nowUnixMs int64) bool {
	if stream.messages.length == 0 || nowUnixMs-stream.messages.at(0).appendedAtMs >= backpressureMs {
		return false
	}
	number := stream.first()
	return slices.ContainsFunc(stream.subscriptions, func(sub *subscription) bool {
		d := sub.deliveries[number]
		return (d != nil && d.state != fsm.Dead) ||
			(sub.record.GetNext() == number && s.isAddressedTo(stream.messages.at(0), sub))
	})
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
				victim = stream
				victimBytes = bytes
			}
		case bytes > victimBytes:
			victim = stream
			victimBytes = bytes
		}
	}
	return victim
}

// evictOldest removes up to evictionRun of a stream's oldest messages, until all streams use no more than targetBytes.
// Dead letters whose messages have left the stream go only when they take more than half of the stream's space.
func (a applier) evictOldest(stream *Stream, targetBytes uint64) {
	for n := 0; n < evictionRun && a.usedBytes > targetBytes && stream.usedBytes > 0; n++ {
		if stream.heldBytes > stream.usedBytes/2 {
			a.dropHeld(stream.held.Front().Value.(*messageUse))
		} else {
			a.removeOldestMessage(stream, settingCapacity)
		}
	}
}
