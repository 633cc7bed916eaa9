package stream

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// CheckReplay returns the number of the message at which a replay would start. The result's Count is the number of
// unprocessed messages before it, which the function would not get. Its code is fsm.Stale if the message has left the
// stream.
func (s *Stream) CheckReplay(function string, from *wire.StreamRewind) (start uint64, result fsm.Result) {
	sub, _ := s.findSubscription(function)
	start = from.GetNumber()
	last := s.record.GetLast()
	switch {
	case sub == nil:
		return 0, resultNoSubscription
	case sub.record.GetSuspended():
		return 0, fsm.Result{Code: fsm.Conflict, Detail: "the function's subscription disagrees with the stream's visibility"}
	case start == 0:
		// The times need not ascend, because the clock may have been set back.
		start = s.first()
		for start <= last && s.message(start).appendedAtMs < from.GetUnixMs() {
			start++
		}
	case start < s.first():
		return 0, fsm.Result{Code: fsm.Stale, Detail: "the message has left the stream"}
	case start > last+1:
		return 0, fsm.Result{Code: fsm.Invalid, Detail: "the position is beyond the end of the stream"}
	}
	return start, fsm.Result{Count: s.countUnprocessed(sub, start)}
}

// countUnprocessed counts the messages before the number end that a subscriber has yet to process, without its dead
// letters.
func (s *Stream) countUnprocessed(sub *subscription, end uint64) (count uint64) {
	for number, d := range sub.deliveries {
		if number < end && d.state != fsm.Dead {
			count++
		}
	}
	return count + s.state.countAddressed(s, sub, end-1)
}

// replay replaces a subscription with one that starts at another message.
func (a applier) replay(stream *Stream, command *wire.StreamCommand) fsm.Result {
	if stream == nil {
		return resultNoStream
	}
	start, result := stream.CheckReplay(command.GetFunction(), command.GetReplay())
	if result.Code != fsm.OK {
		return result
	}
	previous, _ := stream.findSubscription(command.GetFunction())
	a.endSubscription(stream, previous)
	record := a.startSubscription(stream, command, previous.record.GetSettings(), start).record
	record.Gaps = previous.record.GetGaps()
	record.LastGapUnixMs = previous.record.GetLastGapUnixMs()
	if a.isVersion2 {
		record.GapsByAge = previous.record.GetGapsByAge()
		record.GapsByLength = previous.record.GetGapsByLength()
		record.GapsByCapacity = previous.record.GetGapsByCapacity()
		record.LastGapLimit = previous.record.GetLastGapLimit()
	}
	return fsm.Result{}
}

// skip advances a function's subscriptions past messages that are not calls yet, and counts them.
func (a applier) skip(command *wire.StreamCommand) (result fsm.Result) {
	for _, stream := range a.all {
		sub, _ := stream.findSubscription(command.GetFunction())
		if sub == nil {
			continue
		}
		end := stream.record.GetLast()
		if command.GetVersion() >= Version7 {
			end = min(end, command.GetSkipEnds()[stream.generation.String()])
		}
		for ; result.Count < command.GetSkip() && sub.record.GetNext() <= end; sub.record.Next++ {
			if a.isAddressedTo(stream.message(sub.record.GetNext()), sub) {
				result.Count++
			}
		}
		sub.isDirty = true
		a.touch(stream)
	}
	return result
}
