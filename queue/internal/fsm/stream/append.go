package stream

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Values of fsm.Result.Detail, each noted with the result code that accompanies it.
const (
	DetailTooManyStreams       = "the queue has reached its limit of streams (QUEUE_MAX_STREAMS)"          // fsm.Full
	DetailTooManySubscriptions = "the queue has reached its limit of subscriptions"                        // fsm.Full
	DetailSubscribersBehind    = "streams are full (QUEUE_STREAM_BYTES), and a subscriber has to catch up" // fsm.Full
	DetailTooLarge             = "the message is larger than the capacity of streams (QUEUE_STREAM_BYTES)" // fsm.Invalid
	DetailNotCreatedYet        = "the stream has not been created yet"                                     // fsm.Stale
	DetailUploadIncomplete     = "some parts of the body are missing"                                      // fsm.Stale
)

const (
	// messageOverheadBytes is what a message counts against the capacity besides its payload and body. The capacity
	// thus also limits the number of messages, and with it their memory.
	messageOverheadBytes = 128
	// backpressureMs is how long a message that a subscriber still needs is protected from its own stream's
	// publishers when the capacity is used up.
	backpressureMs = 60_000
)

// chargedBytes returns what a message counts against the capacity. body is nil unless it is stored in parts.
func chargedBytes(payloadSize uint32, body *fsm.Body) uint64 {
	size := messageOverheadBytes + uint64(payloadSize)
	if body != nil {
		size += body.Size
	}
	return size
}

func fingerprintOf(id []byte) uint64 {
	return binary.BigEndian.Uint64(id) ^ binary.BigEndian.Uint64(id[8:])
}

// CheckAppend returns the result with which the state would refuse an append at the given time, or that of the
// earlier append that it repeats. Otherwise it returns the zero Result.
func (s *State) CheckAppend(command *wire.StreamCommand, payloadSize int, nowUnixMs int64) fsm.Result {
	request, stream := command.GetAppend(), s.byName[command.GetStream()]
	if len(request.GetId()) != len(raftcmd.ID{}) || request.GetBodySize() > math.MaxUint32 {
		return fsm.Result{Code: fsm.Invalid, Detail: "the message has no valid ID or size"}
	}
	switch {
	case stream != nil && !stream.Permits(Access{Internal: request.GetInternal(), Namespace: request.GetNamespace()}),
		stream == nil && request.GetCreatePrivate() && !request.GetInternal():
		return resultNoStream
	case stream != nil:
		if number, ok := stream.messages.recent[fingerprintOf(request.GetId())]; ok {
			return fsm.Result{IsDuplicate: true, ID: raftcmd.ID(stream.generation), IssuedID: number}
		}
	case !request.GetCreate():
		return fsm.Result{Code: fsm.Stale, Detail: DetailNotCreatedYet}
	default:
		if refusal := s.checkCreate(command.GetStream(), command.GetMaxStreams()); refusal.Code != fsm.OK {
			return refusal
		}
	}
	size := chargedBytes(uint32(payloadSize), nil)
	if request.GetParts() > 0 {
		size += request.GetBodySize()
	}
	switch {
	case size > command.GetMaxBytes():
		return fsm.Result{Code: fsm.Invalid, Detail: DetailTooLarge}
	case stream != nil && s.usedBytes+size > command.GetMaxBytes() && s.isOldestProtected(stream, nowUnixMs) &&
		s.pickVictim(stream, size) == stream:
		return fsm.Result{Code: fsm.Full, Detail: DetailSubscribersBehind}
	}
	return fsm.Result{}
}

// isOldestProtected reports whether the stream's oldest message is recent, and a subscriber has yet to process it.
func (s *State) isOldestProtected(stream *Stream, nowUnixMs int64) bool {
	if stream.messages.length == 0 || nowUnixMs-stream.messages.at(0).appendedAtMs >= backpressureMs {
		return false
	}
	number := stream.first()
	return slices.ContainsFunc(stream.subscriptions, func(sub *subscription) bool {
		d := sub.deliveries[number]
		return d != nil && d.state != fsm.Dead ||
			sub.record.GetNext() == number && s.isAddressedTo(stream.messages.at(0), sub)
	})
}

// appendMessage stores a message, whose payload is the last payloadSize bytes of the command. In the result, ID is
// the stream's generation and IssuedID the message's number.
func (a applier) appendMessage(command *wire.StreamCommand, payloadSize int) fsm.Result {
	result := a.CheckAppend(command, payloadSize, a.entry.NowUnixMs())
	if result != (fsm.Result{}) {
		return result
	}
	request := command.GetAppend()
	var body *fsm.Body
	if request.GetParts() > 0 {
		body = a.entry.ClaimUpload(raftcmd.ID(request.GetId()),
			raftcmd.Body{Parts: request.GetParts(), Size: request.GetBodySize(), Checksum: request.GetBodySum()})
		if body == nil {
			return fsm.Result{Code: fsm.Stale, Detail: DetailUploadIncomplete}
		}
	}
	stream := a.byName[command.GetStream()]
	if stream == nil {
		stream = a.createStream(command.GetStream(), request.GetCreatePrivate(), request.GetNamespace(), request.GetId())
	}
	if stream.messages.length == 0 {
		a.entry.Notify(Changed{}) // the message is the next to expire
	}
	// Removing two messages for each new one also works off the excess after the limit was lowered.
	a.trim(stream, stream.record.GetMaxLength()-1, 2)
	a.evictFor(stream, chargedBytes(uint32(payloadSize), body), command.GetMaxBytes())

	m := message{
		payloadSeq: a.entry.PutCommandPayload(payloadSize), appendedAtMs: a.entry.NowUnixMs(),
		fingerprint: fingerprintOf(request.GetId()), payloadSize: uint32(payloadSize),
		bodySize: uint32(request.GetBodySize()),
	}
	if request.Audience != nil {
		m.audience = a.internAudience(request.GetAudience())
	}
	stream.record.Last++
	number := stream.record.GetLast()
	a.addMessage(stream, number, m, body)
	a.entry.PutNew(recordKey(m.payloadSeq), a.encodeMessage(stream, number, &m, body))
	a.markDirty(stream)
	return fsm.Result{ID: raftcmd.ID(stream.generation), IssuedID: number}
}

func (s *State) addMessage(stream *Stream, number uint64, m message, body *fsm.Body) {
	stream.messages.push(number, m, body)
	s.addUsage(stream, chargedBytes(m.payloadSize, body))
}

func (s *State) addUsage(stream *Stream, bytes uint64) {
	stream.usedBytes += bytes
	s.usedBytes += bytes
}

// internAudience returns the value of message.audience for a namespace.
func (s *State) internAudience(namespace string) uint32 {
	index := slices.Index(s.audiences, namespace)
	if index < 0 {
		index = len(s.audiences)
		s.audiences = append(s.audiences, namespace)
	}
	return uint32(index + 1)
}

// isAddressedTo reports whether the subscriber gets the message.
func (s *State) isAddressedTo(m message, sub *subscription) bool {
	return m.audience == 0 || s.audiences[m.audience-1] == sub.record.GetSettings().GetNamespace()
}
