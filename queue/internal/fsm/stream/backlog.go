package stream

import "github.com/slimfaas/slimfaas/queue/internal/fsm"

// backlog measures the part of a stream that must not be evicted: the messages that some subscription has not turned
// into calls yet, and the earlier ones that have an unfinished delivery. It is derived from the records, and kept up to
// date in small steps, because every append needs it.
type backlog struct {
	from      uint64 // the first message that some subscription has not reached
	bytes     uint64
	heldBytes uint64 // the part of bytes whose messages have left the stream
}

// isNeeded reports whether the message has a delivery other than a dead letter. u may be nil.
func (u *messageUse) isNeeded() bool { return u != nil && u.unfinished > 0 }

// countDelivery adds a delivery in the given state to the count, or removes it if delta is -1.
func (u *messageUse) countDelivery(state fsm.State, delta int) {
	if state == fsm.Dead {
		return
	}
	wasNeeded := u.isNeeded()
	u.unfinished += delta
	if wasNeeded == u.isNeeded() || u.number >= u.stream.backlog.from {
		return
	}
	change := uint64(delta) * chargedBytes(u.payloadSize, u.body)
	u.stream.addBacklog(change)
	if u.heldElement != nil {
		u.stream.backlog.heldBytes += change
	}
}

// addBacklog adds bytes, which wraps around for a subtraction.
func (s *Stream) addBacklog(bytes uint64) {
	s.state.anonymousBytes -= s.anonymousBytes()
	s.backlog.bytes += bytes
	s.state.backlogBytes += bytes
	s.state.anonymousBytes += s.anonymousBytes()
}

// anonymousBytes returns how much of the backlog counts against the share of anonymous publishers. Messages do not
// record their kind of publisher, so it assumes that those of other publishers are processed first.
func (s *Stream) anonymousBytes() uint64 { return min(s.record.GetAnonymousBytes(), s.backlog.bytes) }

func (s *Stream) setAnonymousBytes(bytes uint64) {
	s.state.anonymousBytes -= s.anonymousBytes()
	s.record.AnonymousBytes = bytes
	s.state.anonymousBytes += s.anonymousBytes()
}

// updateBacklog makes the backlog follow the positions of the subscriptions.
func (s *Stream) updateBacklog() {
	from := s.record.GetLast() + 1
	for _, sub := range s.subscriptions {
		from = min(from, sub.record.GetNext())
	}
	s.moveBacklog(from)
}

// moveBacklog sets backlog.from. The messages that it passes must be retained.
func (s *Stream) moveBacklog(from uint64) {
	var change uint64
	for number := min(from, s.backlog.from); number < max(from, s.backlog.from); number++ {
		if !s.uses[number].isNeeded() {
			m := s.message(number)
			change += chargedBytes(m.payloadSize, s.messages.bodies[m.payloadSeq])
		}
	}
	if from > s.backlog.from {
		change = -change
	}
	s.backlog.from = from
	s.addBacklog(change)
}

// Overflow counts the messages of a subscriber that are not calls yet.
type Overflow struct {
	Ready      uint64 // they become calls as fast as the function starts the earlier ones
	Blocked    uint64 // they wait until one of MaxUnfinishedDeliveries calls ends
	BehindKeys uint64 // they wait until one of MaxBlockedDeliveries calls gets its ordering key
}

// Overflows returns the overflow of each function that has one, by stored name. s may be nil.
func (s *State) Overflows() map[string]Overflow {
	if s == nil || s.backlogBytes == 0 {
		return nil
	}
	all := map[string]Overflow{}
	for _, stream := range s.all {
		for _, sub := range stream.subscriptions {
			if o := stream.overflow(sub); o != (Overflow{}) {
				sum := all[sub.record.GetFunction()]
				all[sub.record.GetFunction()] = Overflow{
					Ready:      sum.Ready + o.Ready,
					Blocked:    sum.Blocked + o.Blocked,
					BehindKeys: sum.BehindKeys + o.BehindKeys,
				}
			}
		}
	}
	return all
}

func (s *Stream) overflow(sub *subscription) Overflow {
	count := s.record.GetLast() + 1 - sub.record.GetNext()
	switch {
	case sub.record.GetSuspended():
		return Overflow{}
	case sub.blocked.total >= MaxBlockedDeliveries:
		return Overflow{BehindKeys: count}
	case sub.startable() == 0:
		return Overflow{Blocked: count}
	}
	return Overflow{Ready: count}
}

// BacklogBytes returns the space that the stream's unprocessed messages take, or those of anonymous publishers.
func (s *Stream) BacklogBytes(onlyAnonymous bool) uint64 {
	if onlyAnonymous {
		return s.anonymousBytes()
	}
	return s.backlog.bytes
}

// LargestBacklog returns the stream whose unprocessed messages take the most space, or nil if there are none.
func (s *State) LargestBacklog(onlyAnonymous bool) (largest *Stream) {
	var largestBytes uint64
	for _, stream := range s.Streams() {
		if bytes := stream.BacklogBytes(onlyAnonymous); bytes > largestBytes {
			largest = stream
			largestBytes = bytes
		}
	}
	return largest
}
