package stream

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A change of these numbers changes the result of commands, and needs a new version of the kind.
const (
	// reserveDivisor sets the part of the capacity that is reserved for streams without a backlog.
	reserveDivisor = 10
	// inFlightDivisor says what counts as no backlog, because a busy stream always has messages in flight: this part
	// of what is left of the reserve. Each further stream that stalls thus takes less of it.
	inFlightDivisor = 8
)

// settingCapacity names the capacity as the cause of a loss.
const settingCapacity = "QUEUE_STREAM_BYTES"

func percentOf(n uint64, percent uint32) uint64 {
	return n/100*uint64(percent) + n%100*uint64(percent)/100
}

// checkCapacity returns why there is no space for a message of this size, or the zero Result. stream is nil if it does
// not exist yet.
func (s *State) checkCapacity(stream *Stream, command *wire.StreamCommand, size uint64) fsm.Result {
	var own, ownAnonymous uint64
	if stream != nil {
		own = stream.backlog.bytes
		ownAnonymous = stream.anonymousBytes()
	}
	capacity := command.GetMaxBytes()
	reserve := capacity / reserveDivisor
	unreserved := capacity - reserve
	if percent := command.GetAppend().GetAnonymousPercent(); percent > 0 && percent < 100 {
		share := percentOf(capacity, percent)
		if size > share {
			return fsm.Result{Code: fsm.Invalid, Detail: DetailTooLargeForShare}
		}
		reserve = percentOf(reserve, percent)
		if !fits(s.anonymousBytes+size, ownAnonymous, share-reserve, reserve) {
			return fsm.Result{Code: fsm.Full, Detail: DetailShareUsed}
		}
	}
	if !fits(s.backlogBytes+size, own, unreserved, reserve) {
		return fsm.Result{Code: fsm.Full, Detail: DetailSubscribersBehind}
	}
	return fsm.Result{}
}

// fits reports whether a stream whose backlog is own may raise the backlog of all streams to total.
func fits(total, own, unreserved, reserve uint64) bool {
	if total <= unreserved {
		return true
	}
	limit := unreserved + reserve
	return total <= limit && own <= (limit-total)/inFlightDivisor
}

// evictable names what a stream can give up next. Lower values are evicted first.
type evictable int

const (
	processedMessage evictable = iota
	// processedBehindUnfinished is a processed message that follows one with an unfinished delivery. The latter leaves
	// the stream too, but its deliveries go on, as a redriven dead letter does.
	processedBehindUnfinished
	deadLetter // whose message has left the stream
	unsubscribedMessage
	// protectedDeadLetter is a deadLetter while the space is wanted for a message that nobody subscribes to.
	protectedDeadLetter
	nothingEvictable
)

func (s *Stream) nextEvictable(protectsDeadLetters bool) evictable {
	spareBytes := s.usedBytes - s.backlog.bytes
	hasOnlyDeadLetters := spareBytes == s.heldBytes-s.backlog.heldBytes
	switch {
	case spareBytes == 0:
		return nothingEvictable
	case hasOnlyDeadLetters && protectsDeadLetters:
		return protectedDeadLetter
	case hasOnlyDeadLetters:
		return deadLetter
	case len(s.subscriptions) == 0 && !s.record.GetDeleted():
		return unsubscribedMessage
	case s.uses[s.first()].isNeeded():
		return processedBehindUnfinished
	}
	return processedMessage
}

// pickEvictable returns what to evict next, and the stream that has most to spare among those that offer it.
func (s *State) pickEvictable(protectsDeadLetters bool) (victim *Stream, next evictable) {
	next = nothingEvictable
	var victimBytes uint64
	for _, stream := range s.all {
		offered := stream.nextEvictable(protectsDeadLetters)
		spareBytes := stream.usedBytes - stream.backlog.bytes
		if offered < next || (offered == next && spareBytes > victimBytes) {
			victim = stream
			victimBytes = spareBytes
			next = offered
		}
	}
	return victim, next
}

// evict makes up to evictionRun removals from one stream, until all streams use no more than targetBytes. It reports
// whether it has removed anything. growing, if not nil, is the stream that needs the space for a message of this size.
func (a applier) evict(targetBytes uint64, growing *Stream, size uint64) bool {
	if a.usedBytes <= targetBytes {
		return false
	}
	if !a.isVersion2 {
		a.evictOldest(a.pickVictim(growing, size), targetBytes)
		return true
	}
	protectsDeadLetters := growing != nil && len(growing.subscriptions) == 0
	victim, next := a.pickEvictable(protectsDeadLetters)
	if victim == nil {
		return false
	}
	for n := 0; n < evictionRun && a.usedBytes > targetBytes && victim.nextEvictable(protectsDeadLetters) == next; n++ {
		if next == deadLetter || next == protectedDeadLetter {
			a.dropHeld(victim.oldestDeadLetter())
			continue
		}
		if use := victim.uses[victim.first()]; use != nil {
			for _, d := range use.deliveries {
				d.detach()
			}
		}
		a.removeOldestMessage(victim, settingCapacity)
	}
	return true
}

// oldestDeadLetter returns the oldest message that only dead letters keep, which must exist.
func (s *Stream) oldestDeadLetter() *messageUse {
	for element := s.held.Front(); ; element = element.Next() {
		if use := element.Value.(*messageUse); !use.isNeeded() {
			return use
		}
	}
}

// evictFor frees space for a new message of a stream. size must not exceed maxBytes. If the capacity has shrunk, it
// frees only about twice the size, so that no single command takes long.
func (a applier) evictFor(stream *Stream, size, maxBytes uint64) {
	target := max(maxBytes-size, a.usedBytes-min(a.usedBytes, 2*size))
	for hasEvicted := true; hasEvicted; {
		hasEvicted = a.evict(target, stream, size)
	}
}
