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

// Payloads and call records are keyed by an increasing sequence number. Storing each small value under its
// own bbolt key takes four times as long, so small values that are written together are packed into one bbolt
// value, a block. Other values are stored standalone, under their own key.
//
// Blocks have their own bucket, are keyed by their first sequence number, and never overlap. A second bucket
// holds a bitmap of each block's live (not deleted) values; a block without a bitmap is entirely live. When
// most of a block is deleted, it is dissolved: the remaining values become standalone. An overwritten value
// also becomes standalone. A sequence number is therefore live in a block or standalone, never both.
//
// A block starts with its number of values (4 bytes). Then, for each value, come its sequence number (8) and
// its end offset within the value area (4). A CRC-32C of the bucket, key and this header (4) follows, and
// then the values, each with the checksum that it would have standalone. Integers are big-endian.

const (
	// targetBlockBytes is the size at which a block is full.
	targetBlockBytes = 64 << 10
	// maxBlockValueBytes is the size of the largest value that goes into a block. Larger ones would gain
	// little, because their size dominates the cost.
	maxBlockValueBytes = 8 << 10
	// minBlockValues is the smallest number of values worth a block.
	minBlockValues = 3
	// A block is dissolved when less than 1/sparseBlockRatio of its bytes are live.
	sparseBlockRatio = 4

	blockCountSize = 4
	blockEntrySize = 12
)

// blockLayout names the buckets that hold one type of value that can be packed into blocks.
type blockLayout struct {
	bucket           fsm.Bucket // holds the standalone values
	blocks, liveBits []byte     // names of the buckets for blocks and their bitmaps
	blockChecksumID  fsm.Bucket // identify those two buckets in checksums
	liveChecksumID   fsm.Bucket
}

var (
	payloadLayout = blockLayout{
		bucket: fsm.BucketPayload, blocks: []byte("blocks"), liveBits: []byte("live"), blockChecksumID: 254,
		liveChecksumID: 253,
	}
	callLayout = blockLayout{
		bucket: fsm.BucketCall, blocks: []byte("records"), liveBits: []byte("records-live"), blockChecksumID: 252,
		liveChecksumID: 251,
	}
)

// blockLayoutOf returns the layout for a bucket, or false if the bucket does not use blocks.
func blockLayoutOf(b fsm.Bucket) (blockLayout, bool) {
	switch b {
	case fsm.BucketPayload:
		return payloadLayout, true
	case fsm.BucketCall:
		return callLayout, true
	default:
		return blockLayout{}, false
	}
}

func (l blockLayout) standaloneBucket(tx *bbolt.Tx) *bbolt.Bucket {
	return tx.Bucket(bucketNames[l.bucket])
}

func seqKey(seq uint64) []byte { return binary.BigEndian.AppendUint64(nil, seq) }

// seqValue is a value with its sequence number and, if known, its position in the log.
type seqValue struct {
	seq    uint64
	value  []byte
	source fsm.Source
}

// newBlock encodes values, which must be sorted by sequence number, as a block.
func (l blockLayout) newBlock(values []seqValue, memory *arena) (key, value []byte) {
	key = seqKey(values[0].seq)
	size := blockCountSize + blockEntrySize*len(values) + checksumSize
	for _, p := range values {
		size += len(p.value) + checksumSize
	}
	b := binary.BigEndian.AppendUint32(memory.alloc(size), uint32(len(values)))
	end := 0
	for _, p := range values {
		end += len(p.value) + checksumSize
		b = binary.BigEndian.AppendUint64(b, p.seq)
		b = binary.BigEndian.AppendUint32(b, uint32(end))
	}
	b = binary.BigEndian.AppendUint32(b, valueChecksum(l.blockChecksumID, key, b))
	var seq [seqKeySize]byte
	for _, p := range values {
		binary.BigEndian.PutUint64(seq[:], p.seq)
		b = appendWithChecksum(b, l.bucket, seq[:], p.value)
	}
	return key, b
}

// block is a parsed block. It points into bbolt's memory and is only valid during the transaction.
type block struct {
	key     []byte
	entries []byte
	bodies  []byte
}

func (l blockLayout) readBlock(key, value []byte) (block, error) {
	damaged := fmt.Errorf("checking the block at %x: %w", key, ErrDamaged)
	if len(value) < blockCountSize {
		return block{}, damaged
	}
	n := uint64(binary.BigEndian.Uint32(value))
	headerSize := blockCountSize + blockEntrySize*n
	if n == 0 || headerSize+checksumSize > uint64(len(value)) ||
		binary.BigEndian.Uint32(value[headerSize:]) != valueChecksum(l.blockChecksumID, key, value[:headerSize]) {
		return block{}, damaged
	}
	b := block{key: key, entries: value[blockCountSize:headerSize], bodies: value[headerSize+checksumSize:]}
	if b.endOffset(b.len()-1) != len(b.bodies) {
		return block{}, damaged
	}
	return b, nil
}

func (b block) len() int           { return len(b.entries) / blockEntrySize }
func (b block) seqAt(i int) uint64 { return binary.BigEndian.Uint64(b.entries[i*blockEntrySize:]) }
func (b block) lastSeq() uint64    { return b.seqAt(b.len() - 1) }

// endOffset returns the offset in bodies at which value i and its checksum end. For i = -1 it returns 0.
func (b block) endOffset(i int) int {
	if i < 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(b.entries[i*blockEntrySize+8:]))
}

// storedValue returns value i followed by its checksum.
func (b block) storedValue(i int) []byte { return b.bodies[b.endOffset(i-1):b.endOffset(i)] }

func (b block) find(seq uint64) (i int, ok bool) {
	return findSeq(b.len(), seq, b.seqAt)
}

// findSeq does a binary search for seq among n sorted sequence numbers.
func findSeq(n int, seq uint64, at func(i int) uint64) (i int, ok bool) {
	i = sort.Search(n, func(i int) bool { return at(i) >= seq })
	return i, i < n && at(i) == seq
}

// seekUpTo returns the last pair whose key is at most seq. The key is nil if there is none.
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

// findBlock returns the last block that starts at or before seq. If it contains seq, ok is true and i is the
// position.
func (l blockLayout) findBlock(c *bbolt.Cursor, seq uint64) (b block, i int, ok bool, err error) {
	key, value := seekUpTo(c, seq)
	if key == nil {
		return block{}, 0, false, nil
	}
	if b, err = l.readBlock(key, value); err != nil {
		return block{}, 0, false, err
	}
	i, ok = b.find(seq)
	return b, i, ok, nil
}

// readLiveBits returns a copy of the block's bitmap of live values.
func (l blockLayout) readLiveBits(tx *bbolt.Tx, b block) ([]byte, error) {
	size := (b.len() + 7) / 8
	stored := tx.Bucket(l.liveBits).Get(b.key)
	if stored == nil {
		return bytes.Repeat([]byte{0xff}, size), nil
	}
	bits, err := verifyChecksum(l.liveChecksumID, b.key, stored)
	if err != nil {
		return nil, err
	}
	if len(bits) != size {
		return nil, fmt.Errorf("checking the bitmap of the block at %x: %w", b.key, ErrDamaged)
	}
	return bytes.Clone(bits), nil
}

func isLive(bits []byte, i int) bool { return bits[i/8]&(1<<(i%8)) != 0 }

// get returns the value of a key, without copying it out of bbolt's memory. It fails with ErrNotFound or
// ErrDamaged.
func (l blockLayout) get(tx *bbolt.Tx, key []byte) ([]byte, error) {
	if stored := l.standaloneBucket(tx).Get(key); stored != nil {
		return verifyChecksum(l.bucket, key, stored)
	}
	if len(key) != seqKeySize { // parts of a body are always standalone
		return nil, ErrNotFound
	}
	b, i, ok, err := l.findBlock(tx.Bucket(l.blocks).Cursor(), binary.BigEndian.Uint64(key))
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, ErrNotFound
	}
	bits, err := l.readLiveBits(tx, b)
	if err != nil {
		return nil, err
	}
	if !isLive(bits, i) {
		return nil, ErrNotFound
	}
	return verifyChecksum(l.bucket, key, b.storedValue(i))
}

// forEach verifies and yields every pair in key order, merging blocks and standalone values.
func (l blockLayout) forEach(tx *bbolt.Tx, yield func(key, value []byte) error) error {
	verifyAndYield := func(key, stored []byte) error {
		value, err := verifyChecksum(l.bucket, key, stored)
		if err != nil {
			return err
		}
		return yield(key, value)
	}
	cursor := l.standaloneBucket(tx).Cursor()
	standaloneKey, stored := cursor.First()
	err := tx.Bucket(l.blocks).ForEach(func(key, value []byte) error {
		b, err := l.readBlock(key, value)
		if err != nil {
			return err
		}
		bits, err := l.readLiveBits(tx, b)
		if err != nil {
			return err
		}
		for i := range b.len() {
			if !isLive(bits, i) {
				continue
			}
			key := seqKey(b.seqAt(i))
			for ; standaloneKey != nil && bytes.Compare(standaloneKey, key) < 0; standaloneKey, stored = cursor.Next() {
				if err := verifyAndYield(standaloneKey, stored); err != nil {
					return err
				}
			}
			if err := verifyAndYield(key, b.storedValue(i)); err != nil {
				return err
			}
		}
		return nil
	})
	for ; err == nil && standaloneKey != nil; standaloneKey, stored = cursor.Next() {
		err = verifyAndYield(standaloneKey, stored)
	}
	return err
}

// writeBlockBucket writes a layer's values, which are sorted by sequence number. A nil value is a deletion.
// New values are stored as log references, in blocks, or standalone.
func (w *writeTx) writeBlockBucket(f blockLayout, values []seqValue) error {
	standaloneBucket, blocks := f.standaloneBucket(w.tx), w.tx.Bucket(f.blocks)
	standaloneBucket.FillPercent, blocks.FillPercent = fillPercent, fillPercent
	nextBlockSeq, err := f.seqAfterBlocks(blocks)
	if err != nil {
		return err
	}
	var last reference
	if f.allowsReferences() {
		if last, err = lastReference(w.tx); err != nil {
			return err
		}
		nextBlockSeq = max(nextBlockSeq, last.seq+1)
	}
	nextUnusedSeq := max(nextBlockSeq, seqAfterStandalone(standaloneBucket))
	var deleted []uint64
	var standalone, referenced []seqValue
	small := make([]seqValue, 0, len(values))
	for _, p := range values {
		if p.value == nil && p.seq < nextUnusedSeq || p.seq < nextBlockSeq { // otherwise the file has nothing to delete
			deleted = append(deleted, p.seq)
		}
		switch {
		case p.value == nil:
		case p.seq < nextUnusedSeq:
			standalone = append(standalone, p)
		case f.allowsReferences() && p.source.Index > w.referenceFloor && p.source.Index >= last.index &&
			len(p.value) >= minReferencedBytes:
			referenced = append(referenced, p)
			last.index = p.source.Index
		case len(p.value) > maxBlockValueBytes:
			standalone = append(standalone, p)
		default:
			small = append(small, p)
		}
	}
	if f.allowsReferences() {
		if deleted, err = w.removeReferences(deleted); err != nil {
			return err
		}
		if err := w.addReferences(referenced); err != nil {
			return err
		}
	}
	removal, err := w.planRemoval(f, deleted)
	if err != nil {
		return err
	}
	if err := w.applyRemoval(f, removal); err != nil {
		return err
	}
	return w.insertValues(f, small, standalone)
}

// insertValues writes new values. It packs small into blocks, whose range must not overlap existing blocks.
func (w *writeTx) insertValues(f blockLayout, small, standalone []seqValue) error {
	standaloneBucket, blocks := f.standaloneBucket(w.tx), w.tx.Bucket(f.blocks)
	for len(small) > 0 {
		n, size := 0, 0
		for n < len(small) && size < targetBlockBytes {
			size += blockEntrySize + len(small[n].value) + checksumSize
			n++
		}
		if n < minBlockValues {
			standalone = append(standalone, small[:n]...)
		} else if err := blocks.Put(f.newBlock(small[:n], w.arena)); err != nil {
			return fmt.Errorf("writing a block: %w", err)
		}
		small = small[n:]
	}
	for _, p := range standalone {
		if err := w.put(standaloneBucket, f.bucket, seqKey(p.seq), p.value); err != nil {
			return err
		}
	}
	return nil
}

// seqAfterBlocks returns the first sequence number after all blocks.
func (l blockLayout) seqAfterBlocks(blocks *bbolt.Bucket) (uint64, error) {
	key, value := blocks.Cursor().Last()
	if key == nil {
		return 0, nil
	}
	b, err := l.readBlock(key, value)
	if err != nil {
		return 0, err
	}
	return b.lastSeq() + 1, nil
}

// seqAfterStandalone returns the first sequence number after all standalone values.
func seqAfterStandalone(standaloneBucket *bbolt.Bucket) uint64 {
	key, _ := standaloneBucket.Cursor().Last()
	if len(key) < seqKeySize {
		return 0
	}
	return binary.BigEndian.Uint64(key) + 1 // a part's key starts with its sequence number
}

// removalPlan lists the changes needed to delete some values. It is completed before anything is written,
// because a bbolt cursor can loop forever on pages that its own transaction has emptied.
type removalPlan struct {
	standalone []uint64   // sequence numbers that may be stored standalone
	bitmaps    []keyValue // updated bitmaps, by block key
	dissolved  [][]byte   // keys of the blocks to delete
	survivors  []seqValue // live values of those blocks, with checksums
}

type keyValue struct{ key, value []byte }

// planRemoval plans the deletion of the values with the given sorted sequence numbers.
func (w *writeTx) planRemoval(f blockLayout, seqs []uint64) (r removalPlan, err error) {
	cursor := w.tx.Bucket(f.blocks).Cursor()
	for len(seqs) > 0 {
		b, _, inBlock, err := f.findBlock(cursor, seqs[0])
		if err != nil {
			return r, err
		}
		if !inBlock {
			r.standalone = append(r.standalone, seqs[0])
			seqs = seqs[1:]
			continue
		}
		n := 1
		for n < len(seqs) && seqs[n] <= b.lastSeq() {
			n++
		}
		if err := r.addBlock(f, w.tx, b, seqs[:n]); err != nil {
			return r, err
		}
		seqs = seqs[n:]
	}
	return r, nil
}

// addBlock plans the deletion of seqs, which all lie within the range of block b.
func (r *removalPlan) addBlock(f blockLayout, tx *bbolt.Tx, b block, seqs []uint64) error {
	bits, err := f.readLiveBits(tx, b)
	if err != nil {
		return err
	}
	for _, seq := range seqs {
		if i, ok := b.find(seq); ok && isLive(bits, i) {
			bits[i/8] &^= 1 << (i % 8)
		} else {
			r.standalone = append(r.standalone, seq)
		}
	}
	liveBytes := 0
	for i := range b.len() {
		if isLive(bits, i) {
			liveBytes += len(b.storedValue(i))
		}
	}
	key := bytes.Clone(b.key)
	if liveBytes*sparseBlockRatio >= len(b.bodies) {
		r.bitmaps = append(r.bitmaps, keyValue{key, bits})
		return nil
	}
	r.dissolved = append(r.dissolved, key)
	for i := range b.len() {
		if isLive(bits, i) {
			r.survivors = append(r.survivors, seqValue{seq: b.seqAt(i), value: bytes.Clone(b.storedValue(i))})
		}
	}
	return nil
}

// applyRemoval executes a removalPlan.
func (w *writeTx) applyRemoval(f blockLayout, r removalPlan) error {
	standaloneBucket, blocks, live := f.standaloneBucket(w.tx), w.tx.Bucket(f.blocks), w.tx.Bucket(f.liveBits)
	for _, seq := range r.standalone {
		if err := standaloneBucket.Delete(seqKey(seq)); err != nil {
			return fmt.Errorf("removing the value at %d: %w", seq, err)
		}
	}
	for _, key := range r.dissolved {
		if err := errors.Join(blocks.Delete(key), live.Delete(key)); err != nil {
			return fmt.Errorf("removing the block at %x: %w", key, err)
		}
	}
	for _, p := range r.survivors {
		if err := standaloneBucket.Put(seqKey(p.seq), p.value); err != nil {
			return fmt.Errorf("moving the value at %d out of its block: %w", p.seq, err)
		}
	}
	for _, n := range r.bitmaps {
		if err := w.put(live, f.liveChecksumID, n.key, n.value); err != nil {
			return err
		}
	}
	return nil
}
