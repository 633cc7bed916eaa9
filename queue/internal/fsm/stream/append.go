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

	DetailShareUsed = "publishers without an API key have used their share of streams (QUEUE_SHARE_PERCENT), and a " +
		"subscriber has to catch up" // fsm.Full
	DetailTooLargeForShare = "the message is larger than the share of streams for publishers without an API key " +
		"(QUEUE_SHARE_PERCENT)" // fsm.Invalid
)

const (
	// messageOverheadBytes is what a message counts against the capacity besides its payload and body. The capacity
	// thus also limits the number of messages, and with it their memory.
	messageOverheadBytes = 128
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
func (s *State) CheckAppend(keys KeyFinder, command *wire.StreamCommand, payloadSize int, nowUnixMs int64) fsm.Result {
	request, stream := command.GetAppend(), s.byName[command.GetStream()]
	if len(request.GetId()) != len(raftcmd.ID{}) || request.GetBodySize() > math.MaxUint32 {
		return fsm.Result{Code: fsm.Invalid, Detail: "the message has no valid ID or size"}
	}
	switch {
	case stream != nil && !stream.Permits(Access{Internal: request.GetInternal(), Namespace: request.GetNamespace()}),
		stream == nil && request.GetCreatePrivate() && !request.GetInternal():
		return resultNoStream
	case stream != nil:
		if result, ok := stream.findDuplicate(keys, request); ok {
			return result
		}
	case !request.GetCreate():
		return fsm.Result{Code: fsm.Stale, Detail: DetailNotCreatedYet}
	default:
		if refusal := s.checkCreate(command); refusal.Code != fsm.OK {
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
	case command.GetVersion() >= Version2:
		return s.checkCapacity(stream, command, size)
	case stream != nil && s.usedBytes+size > command.GetMaxBytes() && s.isOldestProtected(stream, nowUnixMs) &&
		s.pickVictim(stream, size) == stream:
		return fsm.Result{Code: fsm.Full, Detail: DetailSubscribersBehind}
	}
	return fsm.Result{}
}

// appendMessage stores a message, whose payload is the last payloadSize bytes of the command.
func (a applier) appendMessage(command *wire.StreamCommand, payloadSize int) fsm.Result {
	result := a.CheckAppend(a.entry, command, payloadSize, a.entry.NowUnixMs())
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
	a.startEraIfRestored(stream, command.GetSequenceFloor(), request.GetId())
	if stream.messages.length == 0 {
		a.entry.Notify(Changed{}) // the message is the next to expire
	}
	// Removing two messages for each new one also works off the excess after the limit was lowered.
	a.trim(stream, stream.record.GetMaxLength()-1, 2)
	size := chargedBytes(uint32(payloadSize), body)
	a.evictFor(stream, size, command.GetMaxBytes())
	if request.GetAnonymousPercent() > 0 {
		stream.setAnonymousBytes(stream.anonymousBytes() + size)
	} else if a.isVersion2 {
		stream.setAnonymousBytes(stream.anonymousBytes())
	}

	m := message{
		payloadSeq:   a.entry.PutCommandPayload(payloadSize),
		appendedAtMs: a.entry.NowUnixMs(),
		fingerprint:  fingerprintOf(request.GetId()),
		payloadSize:  uint32(payloadSize),
		bodySize:     uint32(request.GetBodySize()),
		orderingKey:  request.GetOrderingKey(),
	}
	if m.orderingKey != 0 {
		a.entry.UseOrderingKeys()
	}
	if request.Audience != nil {
		m.audience = a.internAudience(request.GetAudience())
	}
	stream.record.Last++
	number := stream.record.GetLast()
	a.addMessage(stream, number, m, body)
	a.entry.PutNew(recordKey(m.payloadSeq), a.encodeMessage(stream, number, &m, body))
	a.markDirty(stream)
	if len(stream.subscriptions) == 0 {
		stream.updateBacklog()
	}
	return stream.appendResult(number, a.storeKey(stream, request))
}

// appendResult returns the result for a stored message. ID is the generation in its ID, and IssuedID its number.
func (s *Stream) appendResult(number uint64, detail string) fsm.Result {
	generation := generationOf(s.generation, s.record.GetEras(), number)
	return fsm.Result{ID: raftcmd.ID(generation), IssuedID: number, Detail: detail}
}

func (s *State) addMessage(stream *Stream, number uint64, m message, body *fsm.Body) {
	stream.messages.push(number, m, body)
	s.addUsage(stream, chargedBytes(m.payloadSize, body))
	stream.addBacklog(chargedBytes(m.payloadSize, body))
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
	return m.audience == 0 || AudienceIncludes(s.audiences[m.audience-1], sub.record.GetSettings().GetNamespace())
}
