package stream

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Access says which private streams a caller may use: those of Namespace if it is Internal, and otherwise none.
type Access struct {
	Internal  bool
	Namespace string // "" is the namespace of SlimFaas itself
}

// Info is a snapshot of a stream.
type Info struct {
	Name       string
	Namespace  string // the owner of a private stream
	Private    bool
	Generation Generation // identifies the stream; message IDs have GenerationOf
	eras       []*wire.StreamEra
	MaxAge     time.Duration
	MaxLength  uint64
	// The retained messages have the numbers First to Last. If there are none, First is Last+1.
	First, Last, Count uint64
	Bytes              uint64 // counted against the capacity, including the payloads that only dead letters keep
	Expired            uint64 // messages that subscribers have lost, counted once per subscriber
	// OldestUnixMs and NewestUnixMs are when the first and the last retained message were appended, or 0.
	OldestUnixMs, NewestUnixMs int64
	Subscriptions              int
}

// Message describes a retained message.
type Message struct {
	Number         uint64
	AppendedUnixMs int64
	BodySize       uint64
	PayloadSeq     uint64    // the key of its wire.StoredRequest in the store
	Body           *fsm.Body // nil unless the body is stored in parts; read-only
	Audience       *string   // see AudienceIncludes; nil if all subscribers get the message
}

// Subscription is a snapshot of a subscription. Positions are message numbers.
type Subscription struct {
	Function   string // the stored name
	Active     bool   // false while the function's annotation disagrees with the stream's visibility
	Generation Generation
	// DeliveryMode is a function.DeliveryMode.
	DeliveryMode string
	// StartSequence is the first message of the subscription. Every message up to AcknowledgedThrough is done or has
	// left the stream. LastAcknowledged is the message that succeeded most recently, or 0.
	StartSequence, AcknowledgedThrough, LastAcknowledged uint64
	// RetentionGapCount counts the messages that left the stream before the function had processed them, most
	// recently at LastGapUnixMs.
	RetentionGapCount uint64
	LastGapUnixMs     int64
	// The next three are the parts of RetentionGapCount whose cause is known. LastGapLimit names the latest cause.
	GapsByAge, GapsByLength, GapsByCapacity uint64
	LastGapLimit                            string
	Blocked                                 uint64 // see Overflow
	// Lag counts the retained messages that are not done, and Pending those of them that have had an attempt.
	// WaitingForCallback, RetryScheduled and Failed are parts of Pending. Runnable is Lag without Failed.
	Lag, Pending, WaitingForCallback, RetryScheduled, Failed, Runnable uint64
	LastStatus                                                         uint32 // of the latest attempt; 0 if none
}

// Delivery names the message that a call delivers.
type Delivery struct {
	Stream, MessageID string
	Private           bool
}

// DeliveryOf returns the message that c delivers. ok is false for any other call.
func DeliveryOf(c fsm.Call) (d Delivery, ok bool) {
	if c.Origin == nil || c.Origin.Kind != kindNumber {
		return Delivery{}, false
	}
	t, ok := decodeTag(c.Origin.Tag)
	return Delivery{Stream: t.name, MessageID: t.generation.MessageID(t.number), Private: t.isPrivate}, ok
}

// Stream returns the stream with this name, or nil.
func (s *State) Stream(name string) *Stream { return s.byName[name] }

// Streams returns all streams, sorted by name.
func (s *State) Streams() []*Stream {
	return slices.SortedFunc(maps.Values(s.byName), func(a, b *Stream) int {
		return strings.Compare(a.record.GetName(), b.record.GetName())
	})
}

// UsedBytes returns what all streams count against their capacity.
func (s *State) UsedBytes() uint64 { return s.usedBytes }

// Counts returns the numbers of streams and of subscriptions.
func (s *State) Counts() (streams, subscriptions int) { return len(s.byName), s.subscriptionCount }

// HasSubscription reports whether the call with this ID is in the window of a subscription.
func (s *State) HasSubscription(id raftcmd.ID) bool {
	return s != nil && s.deliveries[id] != nil && s.deliveries[id].subscription != nil
}

// RequiredAudience returns the audience to which the call with this ID may be delivered: the owner of a private
// stream, even a deleted one, or else the audience of a retained message. ok is false if there is no such restriction.
func (s *State) RequiredAudience(id raftcmd.ID) (audience string, ok bool) {
	d := s.deliveries[id]
	if d == nil {
		return "", false
	}
	if record := d.use.stream.record; record.GetPrivate() {
		return record.GetNamespace(), true
	}
	if m, _ := d.use.stream.Message(d.use.number); m.Audience != nil {
		return *m.Audience, true
	}
	return "", false
}

// Permits reports whether a caller may know of the stream and publish to it.
func (s *Stream) Permits(caller Access) bool {
	if !s.record.GetPrivate() {
		return true
	}
	return caller.Internal && caller.Namespace == s.record.GetNamespace()
}

// Info returns a snapshot of the stream.
func (s *Stream) Info() Info {
	r := s.record
	info := Info{
		Name:          r.GetName(),
		Namespace:     r.GetNamespace(),
		Private:       r.GetPrivate(),
		Generation:    s.generation,
		MaxAge:        time.Duration(r.GetMaxAgeMs()) * time.Millisecond,
		MaxLength:     r.GetMaxLength(),
		First:         s.first(),
		Last:          r.GetLast(),
		Count:         uint64(s.messages.length),
		Bytes:         s.usedBytes,
		Expired:       r.GetExpired(),
		Subscriptions: len(s.subscriptions),
		eras:          r.GetEras(),
	}
	if info.Count > 0 {
		info.OldestUnixMs, info.NewestUnixMs = s.message(info.First).appendedAtMs, s.message(info.Last).appendedAtMs
	}
	return info
}

// Message returns the message with this number, if it is retained.
func (s *Stream) Message(number uint64) (Message, bool) {
	if number < s.first() || number > s.record.GetLast() {
		return Message{}, false
	}
	m := s.message(number)
	var audience *string
	if m.audience != 0 {
		audience = new(s.state.audiences[m.audience-1])
	}
	return Message{
		Number:         number,
		AppendedUnixMs: m.appendedAtMs,
		BodySize:       uint64(m.bodySize),
		PayloadSeq:     m.payloadSeq,
		Body:           s.messages.bodies[m.payloadSeq],
		Audience:       audience,
	}, true
}

// Subscriptions returns the stream's subscriptions, sorted by function.
func (s *Stream) Subscriptions() []Subscription {
	all := make([]Subscription, len(s.subscriptions))
	for i, sub := range s.subscriptions {
		all[i] = s.describe(sub)
	}
	return all
}

// Subscription returns the subscription of the function with this stored name.
func (s *Stream) Subscription(function string) (Subscription, bool) {
	sub, _ := s.findSubscription(function)
	if sub == nil {
		return Subscription{}, false
	}
	return s.describe(sub), true
}

// Subscriber holds the settings with which a function has subscribed.
type Subscriber struct {
	Function  string
	Settings  *wire.StreamSubscribe // read-only
	Suspended bool
}

// Settings returns the read-only settings with which a function has subscribed, or nil if it has not.
func (s *Stream) Settings(function string) *wire.StreamSubscribe {
	if sub, _ := s.findSubscription(function); sub != nil {
		return sub.record.GetSettings()
	}
	return nil
}

// Subscribers returns the settings of the stream's subscriptions, sorted by function.
func (s *Stream) Subscribers() []Subscriber {
	all := make([]Subscriber, len(s.subscriptions))
	for i, sub := range s.subscriptions {
		all[i] = Subscriber{sub.record.GetFunction(), sub.record.GetSettings(), sub.record.GetSuspended()}
	}
	return all
}

func (s *Stream) describe(sub *subscription) Subscription {
	r := sub.record
	firstOpen := r.GetNext()
	for number := range sub.deliveries {
		firstOpen = min(firstOpen, number)
	}
	lag, failed := s.record.GetLast()+1-r.GetNext()+uint64(len(sub.deliveries)), uint64(sub.countByState[fsm.Dead])
	return Subscription{
		Function:            r.GetFunction(),
		Active:              !r.GetSuspended(),
		Generation:          s.generation,
		DeliveryMode:        r.GetSettings().GetDeliveryMode(),
		StartSequence:       r.GetStart(),
		AcknowledgedThrough: firstOpen - 1,
		LastAcknowledged:    r.GetLastAcknowledged(),
		RetentionGapCount:   r.GetGaps(),
		LastGapUnixMs:       r.GetLastGapUnixMs(),
		GapsByAge:           r.GetGapsByAge(),
		GapsByLength:        r.GetGapsByLength(),
		GapsByCapacity:      r.GetGapsByCapacity(),
		LastGapLimit:        r.GetLastGapLimit(),
		Blocked:             s.overflow(sub).Blocked,
		Lag:                 lag,
		Pending:             uint64(len(sub.deliveries) - sub.countByState[fsm.Queued]),
		WaitingForCallback:  uint64(sub.countByState[fsm.AwaitingCallback]),
		RetryScheduled:      uint64(sub.countByState[fsm.Delayed]),
		Failed:              failed,
		Runnable:            lag - failed,
		LastStatus:          r.GetLastStatus(),
	}
}

// HasBacklog reports whether any stream retains a message that the function has yet to process.
func (s *State) HasBacklog(function string) bool {
	return s != nil && slices.ContainsFunc(s.all, func(stream *Stream) bool {
		subscription, _ := stream.Subscription(function)
		return subscription.Lag > 0
	})
}

// A Backlog names the messages that waited for a function at one time, and were not calls yet.
type Backlog struct {
	Function string
	Count    uint64
	spans    map[Generation]span
}

// A span is a range of message numbers, including both ends.
type span struct{ first, last uint64 }

// BacklogOf returns the current backlog of a function.
func (s *State) BacklogOf(function string) Backlog {
	backlog := Backlog{Function: function, spans: map[Generation]span{}}
	for _, stream := range s.all {
		sub, _ := stream.findSubscription(function)
		if sub == nil || sub.record.GetNext() > stream.record.GetLast() {
			continue
		}
		backlog.spans[stream.generation] = span{sub.record.GetNext(), stream.record.GetLast()}
		backlog.Count += s.countAddressed(stream, sub, stream.record.GetLast())
	}
	return backlog
}

// SkipEnds returns the ends of a skip command that drops what is left of a backlog, and the number of those messages.
// It leaves out a stream that has been replayed from an earlier message since.
func (s *State) SkipEnds(backlog Backlog) (ends map[string]uint64, count uint64) {
	ends = map[string]uint64{}
	for _, stream := range s.all {
		sub, _ := stream.findSubscription(backlog.Function)
		if span, ok := backlog.spans[stream.generation]; ok && sub != nil && sub.record.GetNext() >= span.first {
			ends[stream.generation.String()] = span.last
			count += s.countAddressed(stream, sub, span.last)
		}
	}
	return ends, count
}

// countAddressed counts a subscriber's messages up to the number last that are not calls yet.
func (s *State) countAddressed(stream *Stream, sub *subscription, last uint64) (count uint64) {
	for number := sub.record.GetNext(); number <= last; number++ {
		if s.isAddressedTo(stream.message(number), sub) {
			count++
		}
	}
	return count
}

// CallsOf returns the IDs of the calls that the messages of a backlog have become.
func (s *State) CallsOf(backlog Backlog) (ids []raftcmd.ID) {
	for _, stream := range s.all {
		sub, _ := stream.findSubscription(backlog.Function)
		if sub == nil {
			continue
		}
		span := backlog.spans[stream.generation]
		for number, d := range sub.deliveries {
			if number >= span.first && number <= span.last {
				ids = append(ids, d.id)
			}
		}
	}
	return ids
}

// SkippableOf returns how many messages a skip command before Version7 can drop before it reaches one that is newer
// than a backlog.
func (s *State) SkippableOf(backlog Backlog) (count uint64) {
	for _, stream := range s.all {
		sub, _ := stream.findSubscription(backlog.Function)
		if sub == nil {
			continue
		}
		end := backlog.spans[stream.generation].last
		for number := sub.record.GetNext(); number <= stream.record.GetLast(); number++ {
			if !s.isAddressedTo(stream.message(number), sub) {
				continue
			}
			if number > end {
				return count
			}
			count++
		}
	}
	return count
}
