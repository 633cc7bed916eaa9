package statestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// A sequence number is a number that only grows; payloads and the records of calls have one each. bbolt needs four times as long
// for a key and a page for each small value. So small values that are written together share one value of the file, a
// block.
//
// Blocks have a bucket of their own, under the sequence number of their first value, and never overlap. A second bucket says with
// one bit for each value which of them are alive. A block without an entry there is alive as a whole. A block without
// living values is removed. If most of its values are dead, the others become single values in the bucket of the larger
// ones. A value that is written again goes there, too. So each sequence number is either in a block or in that bucket, never in
// both.
//
// A block begins with the number of its values (4 bytes). For each value follow its sequence number (8) and where it ends,
// counted from the end of this head (4). Then come a CRC-32C over bucket, key and head (4), and the values, each with
// the checksum that it would have alone. Numbers are big endian.

const (
	// blockBytes is the size at which a block is full.
	blockBytes = 64 << 10
	// largest is the largest value that goes into a block, in bytes. Larger ones would gain little, because most of
	// their cost is their bytes.
	largest = 8 << 10
	// fewest is how many values make a block.
	fewest = 3
	// sparse blocks are dissolved: those with less than one living byte in so many.
	sparse = 4

	blockHead  = 4
	blockEntry = 12
)

// family is a kind of values that go into blocks.
type family struct {
	bucket       fsm.Bucket // where single values are
	blocks, live []byte     // names of buckets
	sumBlock     fsm.Bucket // stands for the bucket of blocks in their checksums
	sumLive      fsm.Bucket
}

var (
	payloads = family{bucket: fsm.BucketPayload, blocks: []byte("blocks"), live: []byte("live"), sumBlock: 254, sumLive: 253}
	records  = family{bucket: fsm.BucketCall, blocks: []byte("records"), live: []byte("records-live"), sumBlock: 252, sumLive: 251}
)

// familyOf returns the family of a bucket, or false if all its values are single.
func familyOf(b fsm.Bucket) (family, bool) {
	switch b {
	case fsm.BucketPayload:
		return payloads, true
	case fsm.BucketCall:
		return records, true
	default:
		return family{}, false
	}
}

func (f family) single(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket(bucketNames[f.bucket]) }

func seqKey(seq uint64) []byte { return binary.BigEndian.AppendUint64(nil, seq) }

// seqValue is a value with its sequence number.
type seqValue struct {
	seq    uint64
	value  []byte
	source fsm.Source
}

// newBlock makes a block of values in the order of their sequence numbers.
func (f family) newBlock(values []seqValue, memory *arena) (key, value []byte) {
	key = seqKey(values[0].seq)
	size := blockHead + blockEntry*len(values) + sumSize
	for _, p := range values {
		size += len(p.value) + sumSize
	}
	b := binary.BigEndian.AppendUint32(memory.take(size), uint32(len(values)))
	end := 0
	for _, p := range values {
		end += len(p.value) + sumSize
		b = binary.BigEndian.AppendUint64(b, p.seq)
		b = binary.BigEndian.AppendUint32(b, uint32(end))
	}
	b = binary.BigEndian.AppendUint32(b, sum(f.sumBlock, key, b))
	var seq [numberSize]byte
	for _, p := range values {
		binary.BigEndian.PutUint64(seq[:], p.seq)
		b = appendSealed(b, f.bucket, seq[:], p.value)
	}
	return key, b
}

// block is a block as it was read. Its memory belongs to the file.
type block struct {
	key     []byte
	entries []byte
	bodies  []byte
}

func (f family) readBlock(key, value []byte) (block, error) {
	damaged := fmt.Errorf("checking the block at %x: %w", key, ErrDamaged)
	if len(value) < blockHead {
		return block{}, damaged
	}
	n := uint64(binary.BigEndian.Uint32(value))
	head := blockHead + blockEntry*n
	if n == 0 || head+sumSize > uint64(len(value)) || binary.BigEndian.Uint32(value[head:]) != sum(f.sumBlock, key, value[:head]) {
		return block{}, damaged
	}
	b := block{key: key, entries: value[blockHead:head], bodies: value[head+sumSize:]}
	if b.end(b.len()-1) != len(b.bodies) {
		return block{}, damaged
	}
	return b, nil
}

func (b block) len() int         { return len(b.entries) / blockEntry }
func (b block) seq(i int) uint64 { return binary.BigEndian.Uint64(b.entries[i*blockEntry:]) }
func (b block) last() uint64     { return b.seq(b.len() - 1) }

// end is where the i-th value ends in bodies, with its checksum. For i = -1 it is 0.
func (b block) end(i int) int {
	if i < 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(b.entries[i*blockEntry+8:]))
}

// sealed is the i-th value with its checksum.
func (b block) sealed(i int) []byte { return b.bodies[b.end(i-1):b.end(i)] }

func (b block) find(seq uint64) (i int, ok bool) {
	return findSeq(b.len(), seq, b.seq)
}

// findSeq searches n sequence numbers that are in order.
func findSeq(n int, seq uint64, at func(i int) uint64) (i int, ok bool) {
	i = sort.Search(n, func(i int) bool { return at(i) >= seq })
	return i, i < n && at(i) == seq
}

// seekUpTo returns the pair whose key is the sequence number, or else the last pair before it. The key is nil if there is none.
func seekUpTo(c *bbolt.Cursor, seq uint64) (key, value []byte) {
	want := seqKey(seq)
	key, value = c.Seek(want)
	switch {
	case key == nil:
		return c.Last()
	case !bytes.Equal(key, want):
		return c.Prev()
	}
	return key, value
}

// blockOf returns the block that has the sequence number, and the number of the value in it.
func (f family) blockOf(c *bbolt.Cursor, seq uint64) (b block, i int, ok bool, err error) {
	key, value := seekUpTo(c, seq)
	if key == nil {
		return block{}, 0, false, nil
	}
	if b, err = f.readBlock(key, value); err != nil {
		return block{}, 0, false, err
	}
	i, ok = b.find(seq)
	return b, i, ok, nil
}

// alive returns a copy of the bits that say which values of a block are alive.
func (f family) alive(tx *bbolt.Tx, b block) ([]byte, error) {
	size := (b.len() + 7) / 8
	sealed := tx.Bucket(f.live).Get(b.key)
	if sealed == nil {
		return bytes.Repeat([]byte{0xff}, size), nil
	}
	bits, err := checkSum(f.sumLive, b.key, sealed)
	if err != nil {
		return nil, err
	}
	if len(bits) != size {
		return nil, fmt.Errorf("checking what is alive of the block at %x: %w", b.key, ErrDamaged)
	}
	return bytes.Clone(bits), nil
}

func isAlive(bits []byte, i int) bool { return bits[i/8]&(1<<(i%8)) != 0 }

// at returns the value of a key, where it lies in the file. Errors are ErrNotFound and ErrDamaged.
func (f family) at(tx *bbolt.Tx, key []byte) ([]byte, error) {
	if sealed := f.single(tx).Get(key); sealed != nil {
		return checkSum(f.bucket, key, sealed)
	}
	if len(key) != numberSize { // a part of a body
		return nil, ErrNotFound
	}
	b, i, ok, err := f.blockOf(tx.Bucket(f.blocks).Cursor(), binary.BigEndian.Uint64(key))
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, ErrNotFound
	}
	bits, err := f.alive(tx, b)
	if err != nil {
		return nil, err
	}
	if !isAlive(bits, i) {
		return nil, ErrNotFound
	}
	return checkSum(f.bucket, key, b.sealed(i))
}

// each yields every pair in the order of the keys, and checks each.
func (f family) each(tx *bbolt.Tx, yield func(key, value []byte) error) error {
	checked := func(key, sealed []byte) error {
		value, err := checkSum(f.bucket, key, sealed)
		if err != nil {
			return err
		}
		return yield(key, value)
	}
	singles := f.single(tx).Cursor()
	single, sealed := singles.First()
	err := tx.Bucket(f.blocks).ForEach(func(key, value []byte) error {
		b, err := f.readBlock(key, value)
		if err != nil {
			return err
		}
		bits, err := f.alive(tx, b)
		if err != nil {
			return err
		}
		for i := range b.len() {
			if !isAlive(bits, i) {
				continue
			}
			key := seqKey(b.seq(i))
			for ; single != nil && bytes.Compare(single, key) < 0; single, sealed = singles.Next() {
				if err := checked(single, sealed); err != nil {
					return err
				}
			}
			if err := checked(key, b.sealed(i)); err != nil {
				return err
			}
		}
		return nil
	})
	for ; err == nil && single != nil; single, sealed = singles.Next() {
		err = checked(single, sealed)
	}
	return err
}

// writeFamily writes the values of a layer, in the order of their sequence numbers.
// A nil value removes its sequence number.
func (w *writing) writeFamily(f family, values []seqValue) error {
	single, blocks := f.single(w.tx), w.tx.Bucket(f.blocks)
	single.FillPercent, blocks.FillPercent = fillPercent, fillPercent
	beyond, err := f.firstFree(blocks)
	if err != nil {
		return err
	}
	var last reference
	if f.refers() {
		if last, err = lastReference(w.tx); err != nil {
			return err
		}
		beyond = max(beyond, last.seq+1)
	}
	unused := max(beyond, firstUnused(single))
	var gone []uint64
	var alone, referred []seqValue
	small := make([]seqValue, 0, len(values))
	for _, p := range values {
		if p.value == nil && p.seq < unused || p.seq < beyond { // otherwise it came and went within the layer
			gone = append(gone, p.seq)
		}
		switch {
		case p.value == nil:
		case p.seq < unused:
			alone = append(alone, p)
		case f.refers() && p.source.Index > w.mayRefer && p.source.Index >= last.index && len(p.value) >= fewestReferred:
			referred = append(referred, p)
			last.index = p.source.Index
		case len(p.value) > largest:
			alone = append(alone, p)
		default:
			small = append(small, p)
		}
	}
	if f.refers() {
		if gone, err = w.unrefer(gone); err != nil {
			return err
		}
		if err := w.refer(referred); err != nil {
			return err
		}
	}
	removal, err := w.remove(f, gone)
	if err != nil {
		return err
	}
	if err := w.carry(f, removal); err != nil {
		return err
	}
	return w.bring(f, small, alone)
}

// bring writes new values. Small ones go into blocks, which must not overlap with others.
func (w *writing) bring(f family, small, alone []seqValue) error {
	single, blocks := f.single(w.tx), w.tx.Bucket(f.blocks)
	for len(small) > 0 {
		n, size := 0, 0
		for n < len(small) && size < blockBytes {
			size += blockEntry + len(small[n].value) + sumSize
			n++
		}
		if n < fewest {
			alone = append(alone, small[:n]...)
		} else if err := blocks.Put(f.newBlock(small[:n], w.arena)); err != nil {
			return fmt.Errorf("writing a block: %w", err)
		}
		small = small[n:]
	}
	for _, p := range alone {
		if err := w.put(single, f.bucket, seqKey(p.seq), p.value); err != nil {
			return err
		}
	}
	return nil
}

// firstFree is the first sequence number behind all blocks.
func (f family) firstFree(blocks *bbolt.Bucket) (uint64, error) {
	key, value := blocks.Cursor().Last()
	if key == nil {
		return 0, nil
	}
	b, err := f.readBlock(key, value)
	if err != nil {
		return 0, err
	}
	return b.last() + 1, nil
}

// firstUnused is the first sequence number behind all single values.
func firstUnused(single *bbolt.Bucket) uint64 {
	key, _ := single.Cursor().Last()
	if len(key) < numberSize {
		return 0
	}
	return binary.BigEndian.Uint64(key) + 1 // the key of a part is longer than its sequence number
}

// removal is what removing values changes in the file. All of it is found before anything is written, because a cursor
// of bbolt may run for ever over pages that its own transaction has emptied.
type removal struct {
	single    []uint64   // sequence numbers that may have a single value
	live      []named    // blocks whose living values change
	dissolved [][]byte   // blocks that go
	survivors []seqValue // their living values, with checksums
}

type named struct{ key, value []byte }

// remove finds out how to remove values, wherever they are. The sequence numbers are in order.
func (w *writing) remove(f family, seqs []uint64) (r removal, err error) {
	cursor := w.tx.Bucket(f.blocks).Cursor()
	for len(seqs) > 0 {
		b, _, in, err := f.blockOf(cursor, seqs[0])
		if err != nil {
			return r, err
		}
		if !in {
			r.single = append(r.single, seqs[0])
			seqs = seqs[1:]
			continue
		}
		n := 1
		for n < len(seqs) && seqs[n] <= b.last() {
			n++
		}
		if err := r.from(f, w.tx, b, seqs[:n]); err != nil {
			return r, err
		}
		seqs = seqs[n:]
	}
	return r, nil
}

// from adds to the removal those sequence numbers that this block has.
func (r *removal) from(f family, tx *bbolt.Tx, b block, seqs []uint64) error {
	bits, err := f.alive(tx, b)
	if err != nil {
		return err
	}
	for _, seq := range seqs {
		if i, ok := b.find(seq); ok && isAlive(bits, i) {
			bits[i/8] &^= 1 << (i % 8)
		} else {
			r.single = append(r.single, seq)
		}
	}
	left := 0 // bytes
	for i := range b.len() {
		if isAlive(bits, i) {
			left += len(b.sealed(i))
		}
	}
	key := bytes.Clone(b.key)
	if left*sparse >= len(b.bodies) {
		r.live = append(r.live, named{key, bits})
		return nil
	}
	r.dissolved = append(r.dissolved, key)
	for i := range b.len() {
		if isAlive(bits, i) {
			r.survivors = append(r.survivors, seqValue{seq: b.seq(i), value: bytes.Clone(b.sealed(i))})
		}
	}
	return nil
}

// carry carries out a removal.
func (w *writing) carry(f family, r removal) error {
	single, blocks, live := f.single(w.tx), w.tx.Bucket(f.blocks), w.tx.Bucket(f.live)
	for _, seq := range r.single {
		if err := single.Delete(seqKey(seq)); err != nil {
			return fmt.Errorf("removing the value at %d: %w", seq, err)
		}
	}
	for _, key := range r.dissolved {
		if err := errors.Join(blocks.Delete(key), live.Delete(key)); err != nil {
			return fmt.Errorf("removing the block at %x: %w", key, err)
		}
	}
	for _, p := range r.survivors {
		if err := single.Put(seqKey(p.seq), p.value); err != nil {
			return fmt.Errorf("moving the value at %d out of its block: %w", p.seq, err)
		}
	}
	for _, n := range r.live {
		if err := w.put(live, f.sumLive, n.key, n.value); err != nil {
			return err
		}
	}
	return nil
}
