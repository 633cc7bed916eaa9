package fsm

import (
	"encoding/binary"
	"hash/crc32"
)

// The state's hash is the sum of the records' hashes, so the order of records does not matter. Each
// operation subtracts the old record's hash and adds the new record's. The machine does not keep
// payloads, so they stay in the hash for ever: the state record has the sum of the hashes of all
// payloads ever stored.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sums holds the hashes of records other than calls. A call carries its own hash.
type sums map[string]uint64

func sumKey(b Bucket, key []byte) string { return string(append([]byte{byte(b)}, key...)) }

// Hash covers the whole state except the applied index, and is equal on all nodes that applied the
// same commands.
func (m *Machine) Hash() uint64 {
	return m.hash + recordHash(BucketMeta, keyState, m.encodeState())
}

// account updates the hash for a put (value not nil) or a removal. Calls use accountCall, and
// idempotency keys use accountKey.
func (m *Machine) account(b Bucket, key, value []byte) {
	if b == BucketPayload && value != nil {
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(value, castagnoli))
		m.payloads += recordHash(b, key, sum)
	}
	if b == BucketPayload || b == BucketCall || b == BucketKey || b == BucketMeta && string(key) == string(keyState) {
		return
	}
	if b == BucketKind && len(key) > 0 && m.keeper(key[0]).knowsRecords {
		if value != nil { // Entry.Remove subtracts
			m.hash += recordHash(b, key, value)
		}
		return
	}
	k := sumKey(b, key)
	m.hash -= m.sums[k]
	if value == nil {
		delete(m.sums, k)
		return
	}
	h := recordHash(b, key, value)
	m.sums[k] = h
	m.hash += h
}

// accountKey updates the hash for an idempotency key. The record's hash is recomputed, to avoid
// keeping a million hashes in memory.
func (m *Machine) accountKey(digest keyDigest, k key, gone bool) {
	h := recordHash(BucketKey, digest[:], m.encodeKey(k))
	if gone {
		h = -h
	}
	m.hash += h
}

// accountCall updates the hash for a call. record is nil if the call is dropped.
func (m *Machine) accountCall(c *call, key, record []byte) {
	m.hash -= c.sum
	c.sum = 0
	if record != nil {
		c.sum = recordHash(BucketCall, key, record)
	}
	m.hash += c.sum
}

// recordHash hashes a record: FNV-1a over bucket, lengths, key and value, mixed so that sums of
// hashes do not cancel out.
func recordHash(b Bucket, key, value []byte) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := (offset ^ uint64(b)) * prime
	h = (h ^ uint64(len(key))) * prime
	for len(value) >= 8 { // eight bytes at a time; the calls of mix compensate
		h = mix(h ^ binary.LittleEndian.Uint64(value))
		value = value[8:]
	}
	for _, c := range value {
		h = (h ^ uint64(c)) * prime
	}
	h = mix(h)
	for _, c := range key {
		h = (h ^ uint64(c)) * prime
	}
	return mix(h ^ uint64(len(value)))
}

// mix is MurmurHash3's finalizer: a bijection in which every bit moves every other.
func mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	h ^= h >> 33
	return h
}
