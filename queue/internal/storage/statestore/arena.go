package statestore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// arenaChunkSize is the minimum size of an arena's chunks, in bytes.
const arenaChunkSize = 1 << 20

// arena is a chunked allocator for the values written in one bbolt transaction, which must stay valid until
// it commits. After reset, the next transaction reuses the chunks.
type arena struct {
	chunks     [][]byte
	usedChunks int // number of chunks in use; only the last has free space
}

// alloc returns a slice with length 0 and capacity n.
func (a *arena) alloc(n int) []byte {
	if a.usedChunks > 0 {
		if chunk := a.chunks[a.usedChunks-1]; cap(chunk)-len(chunk) >= n {
			return a.allocFromLast(n)
		}
	}
	if a.usedChunks == len(a.chunks) {
		a.chunks = append(a.chunks, nil)
	}
	if cap(a.chunks[a.usedChunks]) < n {
		a.chunks[a.usedChunks] = make([]byte, 0, max(n, arenaChunkSize))
	}
	a.usedChunks++
	return a.allocFromLast(n)
}

func (a *arena) allocFromLast(n int) []byte {
	chunk := &a.chunks[a.usedChunks-1]
	start := len(*chunk)
	*chunk = (*chunk)[:start+n]
	return (*chunk)[start : start : start+n]
}

// reset empties the chunks for the next transaction, and drops those that the last transaction did not use.
func (a *arena) reset() {
	a.chunks = a.chunks[:a.usedChunks:a.usedChunks]
	for i, chunk := range a.chunks {
		a.chunks[i] = chunk[:0]
	}
	a.usedChunks = 0
}

// copyWithChecksum returns a copy of value in the arena, followed by its checksum.
func (a *arena) copyWithChecksum(bucket fsm.Bucket, key, value []byte) []byte {
	return appendWithChecksum(a.alloc(len(value)+checksumSize), bucket, key, value)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumSize is the size of the CRC-32C that follows each value in the bbolt database.
const checksumSize = 4

// valueChecksum covers a value together with its bucket and key, so that a misplaced value is detected too.
func valueChecksum(bucket fsm.Bucket, key, value []byte) uint32 {
	c := crc32.Update(uint32(bucket), castagnoli, key)
	return crc32.Update(c, castagnoli, value)
}

func appendWithChecksum(dst []byte, bucket fsm.Bucket, key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(append(dst, value...), valueChecksum(bucket, key, value))
}

// withChecksum returns a newly allocated copy of value, followed by its checksum.
func withChecksum(bucket fsm.Bucket, key, value []byte) []byte {
	return appendWithChecksum(make([]byte, 0, len(value)+checksumSize), bucket, key, value)
}
