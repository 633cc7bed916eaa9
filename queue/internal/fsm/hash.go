package fsm

import (
	"encoding/binary"
	"hash/crc32"
)

// The hash of the state is the sum of the hashes of its records, so the order of records does not matter.
// Each operation subtracts the hash of the old record and adds that of the new one. Payloads are not kept in
// memory, so their hashes cannot be subtracted. Instead, the state record holds the sum of the hashes of all
// payloads ever stored.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordHashMap holds the current hash of each record by recordHashKey. It omits calls, idempotency keys and
// the records of kinds that set TracksRecords.
type recordHashMap map[string]uint64

func recordHashKey(b Bucket, key []byte) string { return string(append([]byte{byte(b)}, key...)) }

// Hash returns a hash of the whole state except the applied index. It is equal on all nodes that have applied
// the same commands.
func (m *Machine) Hash() uint64 {
	return m.hash + recordHash(BucketMeta, metaKeyState, m.encodeState())
}

// updateHash updates the state hash for a write, or for a deletion if value is nil. Calls and idempotency
// keys are handled by updateCallHash and updateKeyHash instead.
func (m *Machine) updateHash(b Bucket, key, value []byte) {
	if b == BucketPayload && value != nil {
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(value, castagnoli))
		m.payloadHash += recordHash(b, key, sum)
	}
	if b == BucketPayload || b == BucketCall || b == BucketKey || b == BucketMeta && string(key) == string(metaKeyState) {
		return
	}
	if b == BucketKind && len(key) > 0 && m.kindByNumber(key[0]).tracksRecords {
		if value != nil { // Entry.Remove has already subtracted the hash of a deleted record
			m.hash += recordHash(b, key, value)
		}
		return
	}
	k := recordHashKey(b, key)
	m.hash -= m.recordHashes[k]
	if value == nil {
		delete(m.recordHashes, k)
		return
	}
	h := recordHash(b, key, value)
	m.recordHashes[k] = h
	m.hash += h
}

// updateKeyHash updates the state hash for an idempotency key that is added or removed. It recomputes the
// record's hash to avoid keeping a million hashes in memory.
func (m *Machine) updateKeyHash(digest keyDigest, k keyRecord, removed bool) {
	h := recordHash(BucketKey, digest[:], m.encodeKey(k))
	if removed {
		h = -h
	}
	m.hash += h
}

// updateCallHash updates the state hash for a call. record is nil if the call is being dropped.
func (m *Machine) updateCallHash(c *call, key, record []byte) {
	m.hash -= c.hash
	c.hash = 0
	if record != nil {
		c.hash = recordHash(BucketCall, key, record)
	}
	m.hash += c.hash
}

// recordHash hashes a record: FNV-1a over bucket, lengths, key and value, mixed so that sums of
// hashes do not cancel out.
func recordHash(b Bucket, key, value []byte) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := (offset ^ uint64(b)) * prime
	h = (h ^ uint64(len(key))) * prime
	for len(value) >= 8 { // eight bytes at a time; mix64 makes up for the weaker diffusion
		h = mix64(h ^ binary.LittleEndian.Uint64(value))
		value = value[8:]
	}
	for _, c := range value {
		h = (h ^ uint64(c)) * prime
	}
	h = mix64(h)
	for _, c := range key {
		h = (h ^ uint64(c)) * prime
	}
	return mix64(h ^ uint64(len(value)))
}

// mix64 is the 64-bit finalizer of MurmurHash3, a bijection in which every input bit affects every output
// bit.
func mix64(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	h ^= h >> 33
	return h
}
