package stream

import (
	"math"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// KeyFinder looks up idempotency keys. It is a *fsm.Machine or a *fsm.Entry.
type KeyFinder interface {
	FindKey(key string) (number uint64, ok bool)
}

// scopedKey keeps a stream's keys apart from those of other streams, including earlier ones of the same name.
func (s *Stream) scopedKey(request *wire.StreamAppend) string {
	return string(s.generation[:]) + string(request.GetKey())
}

// HasKey reports whether a message was published to the stream with this idempotency key.
func (s *Stream) HasKey(keys KeyFinder, key []byte) bool {
	_, ok := keys.FindKey(s.scopedKey(&wire.StreamAppend{Key: key}))
	return ok
}

// findDuplicate returns the result of an append that an edge or a publisher has repeated.
func (s *Stream) findDuplicate(keys KeyFinder, request *wire.StreamAppend) (result fsm.Result, ok bool) {
	number, ok := s.messages.recent[fingerprintOf(request.GetId())]
	var detail string
	if len(request.GetKey()) > 0 {
		first, hasKey := keys.FindKey(s.scopedKey(request))
		switch {
		case !hasKey:
			detail = wire.PublishKeyOverQuota
		case ok: // the publisher has sent it only once
			detail = wire.PublishKeyStored
		default:
			detail = wire.PublishKeyRepeated
			number = first
			ok = true
		}
	}
	if !ok {
		return fsm.Result{}, false
	}
	result = s.appendResult(number, detail)
	result.IsDuplicate = true
	return result, true
}

// storeKey stores the key of the stream's last message, if it has one, and returns the Detail of the result.
func (a applier) storeKey(stream *Stream, request *wire.StreamAppend) string {
	if len(request.GetKey()) == 0 {
		return ""
	}
	limits := fsm.KindKeyCounts{Total: math.MaxInt32, External: math.MaxInt32}
	if maxKeys := min(request.GetMaxKeys(), math.MaxInt32); maxKeys > 0 {
		limits = fsm.KindKeyCounts{Total: int(maxKeys), External: int(percentOf(maxKeys, request.GetAnonymousPercent()))}
	}
	key := fsm.KindKey{
		Key:           stream.scopedKey(request),
		Number:        stream.record.GetLast(),
		ExpiresUnixMs: a.entry.NowUnixMs() + request.GetKeyTtlMs(),
		IsExternal:    request.GetAnonymousPercent() > 0,
	}
	if !a.entry.PutKey(key, limits) {
		return wire.PublishKeyOverQuota
	}
	return wire.PublishKeyStored
}
