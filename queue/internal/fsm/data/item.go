package data

import (
	"encoding/binary"
	"errors"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// table is one space of keys. The numbers are stored, and the first three are those of wire.DataTable.
type table uint8

const (
	sets table = 1 + iota
	hashsets
	files
	uploads // files on their way in, by the upload's id
	retired // files that somebody may still be reading, by the sequence number of their parts
	keys    // idempotency keys, by their digest
	tables
)

// leastBytes is what an item counts at least. The limit on bytes thus limits the memory for ids, too.
const leastBytes = 1 << 10

// Item is what is in memory of a value or a file.
type Item struct {
	Key  string // see Key
	ETag uint64 // is the number of the item's record, too
	End  int64  // UTC milliseconds; 0: none
	Size uint64
	// Seq is the sequence number under which the store has the content. 0: the content is empty, or a number in Note.
	Seq uint64
	// Parts says that the content is stored in so many parts, and Sum is their CRC-32C. 0: as one payload.
	Parts, Sum uint32
	// Note is the text of a number, or a file's type and name, or what a write under an idempotency key has answered.
	Note string
}

// Key is the key of an id. Keys of one namespace sort as their ids do.
func Key(namespace, id string) string { return namespace + "\x00" + id }

// Over says whether the item has ended at this time, in UTC milliseconds.
func (it *Item) Over(now int64) bool { return it.End != 0 && it.End <= now }

// Counts returns how much of the limit an item of this size takes.
func Counts(size uint64) uint64 { return max(size, leastBytes) }

// partsOf returns how many parts so many bytes have.
func partsOf(size uint64) uint32 { return uint32((size + wire.PartSize - 1) / wire.PartSize) }

// record is an item as bytes, in memory and in the store: the key's length, the key, End, ETag, Size, how far Seq lies
// below ETag + 1, Parts, Sum and Note. Numbers are unsigned varints.
type record []byte

var errRecord = errors.New("it is no record of data")

func (it *Item) record() record {
	b := binary.AppendUvarint(make([]byte, 0, 32+len(it.Key)+len(it.Note)), uint64(len(it.Key)))
	b = append(b, it.Key...)
	below := uint64(0)
	if it.Seq != 0 {
		below = it.ETag + 1 - it.Seq
	}
	for _, n := range [...]uint64{uint64(it.End), it.ETag, it.Size, below, uint64(it.Parts), uint64(it.Sum)} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, it.Note...)
}

// cut splits b behind a field that begins with its length.
func cut(b []byte) (field, rest []byte) {
	length, n := binary.Uvarint(b)
	end := n + int(length)
	return b[n:end], b[end:]
}

func (r record) key() []byte {
	key, _ := cut(r)
	return key
}

func (r record) end() int64 {
	_, rest := cut(r)
	end, _ := binary.Uvarint(rest)
	return int64(end)
}

// item reads a record. ok is false if the bytes are none.
func (r record) item() (it Item, ok bool) {
	if length, n := binary.Uvarint(r); n <= 0 || length > uint64(len(r)-n) {
		return it, false
	}
	key, rest := cut(r)
	var numbers [6]uint64
	for i := range numbers {
		number, n := binary.Uvarint(rest)
		if n <= 0 {
			return it, false
		}
		numbers[i], rest = number, rest[n:]
	}
	it = Item{
		Key: string(key), End: int64(numbers[0]), ETag: numbers[1], Size: numbers[2],
		Parts: uint32(numbers[4]), Sum: uint32(numbers[5]), Note: string(rest),
	}
	if below := numbers[3]; below != 0 {
		it.Seq = it.ETag + 1 - below
	}
	return it, true
}

// stored returns key and value under which the store has the record. The key is the ETag in 7 bytes: with keys that
// only grow, a write touches few pages of the file. The value is the table and the record.
func stored(t table, etag uint64, r record) (key, value []byte) {
	return binary.BigEndian.AppendUint64(nil, etag)[1:], append([]byte{byte(t)}, r...)
}
