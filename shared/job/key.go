package job

import (
	"crypto/sha256"
	"encoding/binary"
)

// HashIdempotencyKey hashes the idempotency key of a request that creates schedules. name is the job's name
// as the caller wrote it.
func HashIdempotencyKey(name, idempotencyKey string) [16]byte {
	sum := sha256.Sum256([]byte("schedules\x00" + name + "\x00" + idempotencyKey))
	return [16]byte(sum[:16])
}

// DeriveScheduleID derives a UUID for the n-th schedule of a request with an idempotency key, so that
// repeating the request yields the same ID. key is the result of HashIdempotencyKey, and scheduleJSON is the
// schedule as encoded by encoding/json.
func DeriveScheduleID(key [16]byte, n int, scheduleJSON []byte) (id [16]byte) {
	prefix := binary.BigEndian.AppendUint32(key[:], uint32(n))
	sum := sha256.Sum256(append(prefix, scheduleJSON...))
	copy(id[:], sum[:])
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // UUID version 8 (custom)
	return id
}
