package fsm

import (
	"encoding/binary"
	"hash/crc32"
)

// A record is a key and its value in one bucket (key space) of the store. The hash of the state is the sum of
// the hashes of its records, so the order of records does not matter. Each operation subtracts the hash of
// the old record and adds that of the new one. Payloads, the stored requests of calls, are not kept in
// memory, so their hashes are unknown when they are deleted. They are therefore never subtracted: the
// machine's metadata record (metaKeyMachineMetadata) holds the sum of the hashes of all payloads ever stored.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordHashMap holds the current hash of each record by recordHashKey, so that it can be subtracted later. It omits
// the records whose hash is available otherwise: calls carry theirs in storedHash, those of idempotency keys are
// recomputed, and a Kind that sets SuppliesRemovedValues passes in the old value when it deletes a record.
type recordHashMap map[string]uint64

func recordHashKey(bucket Bucket, key []byte) string {
	return string(append([]byte{byte(bucket)}, key...))
}

// Hash returns a hash of the whole state except the applied index. It is equal on all nodes that have applied
// the same commands.
func (m *Machine) Hash() uint64 {
	return m.recordHashSum + recordHash(BucketMeta, metaKeyMachineMetadata, m.encodeMetadata())
}

// isHashedInMetadata reports whether the bucket's records count towards the sum of everything ever stored.
func (b Bucket) isHashedInMetadata() bool { return b == BucketPayload || b == BucketCallAttributes }

// updateHash updates the state hash for a write, or for a deletion if value is nil. Calls and idempotency
// keys are handled by updateCallHash and updateKeyHash instead.
func (m *Machine) updateHash(bucket Bucket, key, value []byte) {
	if bucket.isHashedInMetadata() && value != nil {
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(value, castagnoli))
		m.payloadHashSum += recordHash(bucket, key, sum)
	}
	if bucket.isHashedInMetadata() || bucket == BucketCall || bucket == BucketIdempotencyKey ||
		(bucket == BucketMeta && string(key) == string(metaKeyMachineMetadata)) {
		return
	}
	// In this bucket, the first byte of a key is the number of the Kind that owns the record.
	if bucket == BucketKindRecords && len(key) > 0 && m.kindByNumber(key[0]).suppliesRemovedValues {
		if value != nil { // Entry.DeleteWithValue has already subtracted the hash of a deleted record
			m.recordHashSum += recordHash(bucket, key, value)
		}
		return
	}
	mapKey := recordHashKey(bucket, key)
	m.recordHashSum -= m.recordHashes[mapKey]
	if value == nil {
		delete(m.recordHashes, mapKey)
		return
	}
	h := recordHash(bucket, key, value)
	m.recordHashes[mapKey] = h
	m.recordHashSum += h
}

// updateKeyHash updates the state hash for an idempotency key that is added or removed. It recomputes the
// record's hash to avoid keeping a million hashes in memory.
func (m *Machine) updateKeyHash(digest keyDigest, record keyRecord, isRemoved bool) {
	h := recordHash(BucketIdempotencyKey, digest[:], m.encodeKey(record))
	if isRemoved {
		h = -h
	}
	m.recordHashSum += h
}

// updateCallHash updates the state hash for a call. record is nil if the call is being dropped.
func (m *Machine) updateCallHash(c *call, key, record []byte) {
	m.recordHashSum -= c.storedHash
	c.storedHash = 0
	if record != nil {
		c.storedHash = recordHash(BucketCall, key, record)
	}
	m.recordHashSum += c.storedHash
}

// recordHash hashes a record with a variant of FNV-1a over its bucket, key length, value and key. The result
// is mixed so that sums of hashes do not cancel out.
func recordHash(bucket Bucket, key, value []byte) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := (offset ^ uint64(bucket)) * prime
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
