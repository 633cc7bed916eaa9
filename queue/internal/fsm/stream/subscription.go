package stream

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxSubscriptions limits the subscriptions of all streams together, and with them the number of deliveries.
const MaxSubscriptions = 5000

// subscription is a function's position in a stream.
type subscription struct {
	storedRecord
	record *wire.StreamSubscriptionRecord
	// deliveries holds the unfinished calls and the dead letters of the retained messages, by message number. All of
	// them lie before record.Next, and the other messages before it are done.
	deliveries   map[uint64]*delivery
	countByState [fsm.Cancelled + 1]int // of deliveries
	blocked      blockedDeliveries
}

var resultNoSubscription = fsm.Result{Code: fsm.NotFound, Detail: "the function does not subscribe to the stream"}

// RefusalReason returns why the stream refuses a subscriber that asks for this visibility and runs in this
// namespace, or "" if it admits it.
func (s *Stream) RefusalReason(private bool, namespace string) string {
	switch {
	case s.record.GetPrivate() && s.record.GetNamespace() != namespace:
		return "the stream is private to another namespace"
	case s.record.GetPrivate() && !private:
		return "the stream is private, but the function subscribes to it as public"
	case !s.record.GetPrivate() && private:
		return "the stream is public, but the function subscribes to it as private"
	}
	return ""
}

// subscribe creates a subscription behind the stream's last message, or updates its settings. stream is nil if it
// does not exist.
func (a applier) subscribe(stream *Stream, command *wire.StreamCommand) fsm.Result {
	settings, function := command.GetSubscribe(), command.GetFunction()
	if function == "" || settings.GetMaxAgeMs() < 0 || (settings.GetMaxAgeMs() == 0) != (settings.GetMaxLength() == 0) {
		return fsm.Result{Code: fsm.Invalid, Detail: "the subscription has no function, or an invalid retention"}
	}
	if stream != nil {
		if sub, _ := stream.findSubscription(function); sub != nil {
			return a.updateSubscription(stream, sub, settings)
		}
	}
	switch {
	case stream == nil && !settings.GetCreate():
		return resultNoStream
	case a.subscriptionCount >= MaxSubscriptions:
		return fsm.Result{Code: fsm.Full, Detail: DetailTooManySubscriptions}
	case stream == nil:
		if refusal := a.checkCreate(command); refusal.Code != fsm.OK {
			return refusal
		}
		stream = a.createStream(command.GetStream(), settings.GetPrivate(), settings.GetNamespace(), command.GetSeed())
	}
	if reason := stream.RefusalReason(settings.GetPrivate(), settings.GetNamespace()); reason != "" {
		return fsm.Result{Code: fsm.Conflict, Detail: reason}
	}
	if !settings.GetDeclared() && stream.hasAttemptInProgress(function) {
		return fsm.Result{Code: fsm.Conflict, Detail: "an attempt of the previous subscription is still in progress"}
	}
	a.startSubscription(stream, command, settings, stream.record.GetLast()+1)
	a.updateRetention(stream)
	return fsm.Result{}
}

// updateSubscription applies new settings. If the stream refuses them, the subscription is suspended: it keeps its
// position and its retention, but no more messages become calls.
func (a applier) updateSubscription(stream *Stream, sub *subscription, settings *wire.StreamSubscribe) fsm.Result {
	if sub.record.GetSettings().GetDeclared() && !settings.GetDeclared() {
		return fsm.Result{IsDuplicate: true} // the annotation takes precedence
	}
	reason := stream.RefusalReason(settings.GetPrivate(), settings.GetNamespace())
	sub.record.Suspended = reason != ""
	sub.isDirty = true
	a.touch(stream)
	if reason != "" {
		return fsm.Result{Code: fsm.Conflict, Detail: reason}
	}
	sub.record.Settings = settings
	a.updateRetention(stream)
	return fsm.Result{}
}

// startSubscription adds the subscription of the command's function, whose first message has the number start.
func (a applier) startSubscription(
	stream *Stream, command *wire.StreamCommand, settings *wire.StreamSubscribe, start uint64,
) *subscription {
	id := a.entry.NextSeq()
	sub := a.addSubscription(stream, id, &wire.StreamSubscriptionRecord{
		Stream:        stream.id,
		Function:      command.GetFunction(),
		Settings:      settings,
		Secret:        deriveSecret(command.GetSeed(), id),
		StartedUnixMs: a.entry.NowUnixMs(),
		Start:         start,
		Next:          start,
	})
	sub.isDirty = true
	stream.updateBacklog()
	a.touch(stream)
	return sub
}

func (s *State) addSubscription(stream *Stream, id uint64, record *wire.StreamSubscriptionRecord) *subscription {
	sub := &subscription{storedRecord: storedRecord{id: id}, record: record, deliveries: map[uint64]*delivery{}}
	_, index := stream.findSubscription(record.GetFunction())
	stream.subscriptions = slices.Insert(stream.subscriptions, index, sub)
	s.subscriptionCount++
	return sub
}

// updateRetention sets the stream's limits to the largest that a subscriber asks for. They stay as they are if no
// subscriber asks for any.
func (a applier) updateRetention(stream *Stream) {
	var maxAgeMs int64
	var maxLength uint64
	for _, sub := range stream.subscriptions {
		settings := sub.record.GetSettings()
		maxAgeMs, maxLength = max(maxAgeMs, settings.GetMaxAgeMs()), max(maxLength, settings.GetMaxLength())
	}
	if maxLength > 0 {
		stream.record.MaxAgeMs = maxAgeMs
		stream.record.MaxLength = maxLength
		a.markDirty(stream)
	}
	a.entry.Notify(Changed{})
}

// unsubscribe ends a subscription. From Version4 on, the result's Count is the number of messages that it loses.
func (a applier) unsubscribe(stream *Stream, command *wire.StreamCommand) (result fsm.Result) {
	if stream == nil {
		return resultNoStream
	}
	sub, _ := stream.findSubscription(command.GetFunction())
	if sub == nil {
		return resultNoSubscription
	}
	if command.GetVersion() >= Version4 {
		result.Count = stream.countUnprocessed(sub, stream.record.GetLast()+1)
		stream.record.Expired += result.Count
	}
	a.endSubscription(stream, sub)
	stream.record.UnusedSinceUnixMs = a.entry.NowUnixMs()
	a.markDirty(stream)
	a.updateRetention(stream)
	return result
}

// endSubscription removes a subscription and cancels its waiting calls. Its dead letters stay.
func (a applier) endSubscription(stream *Stream, sub *subscription) {
	for _, number := range slices.Sorted(maps.Keys(sub.deliveries)) {
		a.abandon(sub.deliveries[number])
	}
	_, index := stream.findSubscription(sub.record.GetFunction())
	stream.subscriptions = slices.Delete(stream.subscriptions, index, index+1)
	a.subscriptionCount--
	stream.updateBacklog()
	sub.deleteRecord(a.entry)
}
