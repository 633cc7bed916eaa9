package fsm

import (
	"bytes"
	"encoding/binary"
)

// A kind can store idempotency keys that refer to a number instead of a call, and that count against no limit of calls.
// They have the records of other keys, so older releases load them and let them expire. In place of the call's ID is
// kindKeyPrefix, which no UUID has, then a byte that is 1 for an external caller, and then the number.
const (
	kindKeyPrefix       = "\xff\xff\xff\xff\xff\xff\xff"
	kindKeyExternalByte = len(kindKeyPrefix)
	kindKeyNumberOffset = kindKeyExternalByte + 1
)

// KindKeyCounts counts the keys that Entry.PutKey has stored. External is a part of Total.
type KindKeyCounts struct{ Total, External int }

func (c *KindKeyCounts) add(k keyRecord, delta int) {
	c.Total += delta
	if k.callID[kindKeyExternalByte] == 1 {
		c.External += delta
	}
}

func (k keyRecord) belongsToKind() bool {
	return string(k.callID[:len(kindKeyPrefix)]) == kindKeyPrefix
}

// kindKeyDigest differs from the digest of any call's key, because no function has an empty name.
func kindKeyDigest(key string) keyDigest { return digestOf("", key) }

// FindKey returns the number that Entry.PutKey has stored under a key, unless the key has expired.
func (m *Machine) FindKey(key string) (number uint64, ok bool) {
	k, ok := m.unexpiredKey(kindKeyDigest(key))
	return binary.BigEndian.Uint64(k.callID[kindKeyNumberOffset:]), ok
}

// FindKey is Machine.FindKey.
func (e *Entry) FindKey(key string) (number uint64, ok bool) { return e.applier.FindKey(key) }

// KindKey describes a key for Entry.PutKey.
type KindKey struct {
	Key           string // all kinds share one key space
	Number        uint64
	ExpiresUnixMs int64
	IsExternal    bool
}

// PutKey stores a key that FindKey does not find. It returns false if that would exceed limits.
func (e *Entry) PutKey(key KindKey, limits KindKeyCounts) bool {
	a := e.applier
	digest := kindKeyDigest(key.Key)
	a.dropExpiredKeysFor([]keyDigest{digest})
	if a.kindKeys.Total >= limits.Total || (key.IsExternal && a.kindKeys.External >= limits.External) {
		return false
	}
	k := keyRecord{expiresAtMs: key.ExpiresUnixMs}
	copy(k.callID[:], kindKeyPrefix)
	if key.IsExternal {
		k.callID[kindKeyExternalByte] = 1
	}
	binary.BigEndian.PutUint64(k.callID[kindKeyNumberOffset:], key.Number)
	a.addKey(digest, k)
	a.putRecord(BucketIdempotencyKey, bytes.Clone(digest[:]), a.encodeKey(k))
	return true
}
