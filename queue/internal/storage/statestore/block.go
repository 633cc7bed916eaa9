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

// Payloads and call records are keyed by an increasing sequence number. Small values that are written
// together are packed into one bbolt value, a block, because writing each under its own key takes four times
// as long. Other values are stored standalone, under their own key.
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

	// Sizes in bytes of a block's value count, and of one index entry (sequence number and end offset).
	blockCountSize = 4
	blockEntrySize = 12
)

// blockLayout names the buckets that hold one type of value that can be packed into blocks.
type blockLayout struct {
	bucket                               fsm.Bucket // holds the standalone values
	blocksBucketName, liveBitsBucketName []byte
	// blocksChecksumID and liveBitsChecksumID identify the two buckets above in checksums.
	blocksChecksumID   fsm.Bucket
	liveBitsChecksumID fsm.Bucket
}

var (
	payloadLayout = blockLayout{
		bucket:             fsm.BucketPayload,
		blocksBucketName:   []byte("blocks"),
		liveBitsBucketName: []byte("live"),
		blocksChecksumID:   254,
		liveBitsChecksumID: 253,
	}
	callLayout = blockLayout{
		bucket:             fsm.BucketCall,
		blocksBucketName:   []byte("records"),
		liveBitsBucketName: []byte("records-live"),
		blocksChecksumID:   252,
		liveBitsChecksumID: 251,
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

// seqValue is a value with its sequence number and, if known, its position in the Raft log.
type seqValue struct {
	seq         uint64
	value       []byte
	logPosition fsm.LogLocation
}

// newBlock encodes values, which must be sorted by sequence number, as a block. The block's memory is
// allocated from valueArena.
func (l blockLayout) newBlock(values []seqValue, valueArena *arena) (key, value []byte) {
	key = seqKey(values[0].seq)
	size := blockCountSize + blockEntrySize*len(values) + checksumSize
	for _, item := range values {
		size += len(item.value) + checksumSize
	}
	b := binary.BigEndian.AppendUint32(valueArena.alloc(size), uint32(len(values)))
	end := 0
	for _, item := range values {
		end += len(item.value) + checksumSize
		b = binary.BigEndian.AppendUint64(b, item.seq)
		b = binary.BigEndian.AppendUint32(b, uint32(end))
	}
	b = binary.BigEndian.AppendUint32(b, valueChecksum(l.blocksChecksumID, key, b))
	var seq [seqKeySize]byte
	for _, item := range values {
		binary.BigEndian.PutUint64(seq[:], item.seq)
		b = appendWithChecksum(b, l.bucket, seq[:], item.value)
	}
	return key, b
}

// block is a parsed block. It points into bbolt's memory and is only valid during the transaction.
type block struct {
	key          []byte
	indexEntries []byte
	valueArea    []byte
}

func (l blockLayout) parseBlock(key, value []byte) (block, error) {
	errDamaged := fmt.Errorf("checking the block at %x: %w", key, ErrDamaged)
	if len(value) < blockCountSize {
		return block{}, errDamaged
	}
	n := uint64(binary.BigEndian.Uint32(value))
	headerSize := blockCountSize + blockEntrySize*n
	if n == 0 || headerSize+checksumSize > uint64(len(value)) ||
		binary.BigEndian.Uint32(value[headerSize:]) != valueChecksum(l.blocksChecksumID, key, value[:headerSize]) {
		return block{}, errDamaged
	}
	b := block{key: key, indexEntries: value[blockCountSize:headerSize], valueArea: value[headerSize+checksumSize:]}
	if b.endOffset(b.len()-1) != len(b.valueArea) {
		return block{}, errDamaged
	}
	return b, nil
}

func (b block) len() int           { return len(b.indexEntries) / blockEntrySize }
func (b block) seqAt(i int) uint64 { return binary.BigEndian.Uint64(b.indexEntries[i*blockEntrySize:]) }
func (b block) lastSeq() uint64    { return b.seqAt(b.len() - 1) }

// endOffset returns the offset in valueArea at which value i and its checksum end. For i = -1 it returns 0.
func (b block) endOffset(i int) int {
	if i < 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(b.indexEntries[i*blockEntrySize+8:]))
}

// storedValue returns value i followed by its checksum.
func (b block) storedValue(i int) []byte { return b.valueArea[b.endOffset(i-1):b.endOffset(i)] }

func (b block) find(seq uint64) (i int, ok bool) {
	return findSeq(b.len(), seq, b.seqAt)
}

// findSeq does a binary search for seq among n sorted sequence numbers.
func findSeq(n int, seq uint64, seqAt func(i int) uint64) (i int, ok bool) {
	i = sort.Search(n, func(i int) bool { return seqAt(i) >= seq })
	return i, i < n && seqAt(i) == seq
}

// seekAtOrBefore returns the last key that is at most seq, and its value. The key is nil if there is none.
func seekAtOrBefore(c *bbolt.Cursor, seq uint64) (key, value []byte) {
	wantedKey := seqKey(seq)
	key, value = c.Seek(wantedKey)
	switch {
	case key == nil:
		return c.Last()
	case !bytes.Equal(key, wantedKey):
		return c.Prev()
	}
	return key, value
}

// findBlock returns the last block that starts at or before seq. If it contains seq, ok is true and i is the
// position.
func (l blockLayout) findBlock(c *bbolt.Cursor, seq uint64) (b block, i int, ok bool, err error) {
	key, value := seekAtOrBefore(c, seq)
	if key == nil {
		return block{}, 0, false, nil
	}
	if b, err = l.parseBlock(key, value); err != nil {
		return block{}, 0, false, err
	}
	i, ok = b.find(seq)
	return b, i, ok, nil
}

// readLiveBits returns a copy of the block's bitmap of live values.
func (l blockLayout) readLiveBits(tx *bbolt.Tx, b block) ([]byte, error) {
	size := (b.len() + 7) / 8
	stored := tx.Bucket(l.liveBitsBucketName).Get(b.key)
	if stored == nil {
		return bytes.Repeat([]byte{0xff}, size), nil
	}
	bits, err := verifyChecksum(l.liveBitsChecksumID, b.key, stored)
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
	stored, err := l.getStored(tx, key)
	if err != nil {
		return nil, err
	}
	return verifyChecksum(l.bucket, key, stored)
}

// getStored is like get, but returns the value unverified and followed by its checksum.
func (l blockLayout) getStored(tx *bbolt.Tx, key []byte) ([]byte, error) {
	if stored := l.standaloneBucket(tx).Get(key); stored != nil {
		return stored, nil
	}
	if len(key) != seqKeySize { // a longer key names one part of a large request body, which is always standalone
		return nil, ErrNotFound
	}
	b, i, ok, err := l.findBlock(tx.Bucket(l.blocksBucketName).Cursor(), binary.BigEndian.Uint64(key))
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
	return b.storedValue(i), nil
}

// forEach yields every key and value in key order, merging blocks and standalone values. It verifies their
// checksums.
func (l blockLayout) forEach(tx *bbolt.Tx, yield func(key, value []byte) error) error {
	return l.forEachStored(tx, func(key, stored []byte) error {
		value, err := verifyChecksum(l.bucket, key, stored)
		if err != nil {
			return err
		}
		return yield(key, value)
	})
}

// forEachStored is like forEach, but yields each value unverified and followed by its checksum.
func (l blockLayout) forEachStored(tx *bbolt.Tx, yield func(key, stored []byte) error) error {
	cursor := l.standaloneBucket(tx).Cursor()
	standaloneKey, stored := cursor.First()
	err := tx.Bucket(l.blocksBucketName).ForEach(func(key, value []byte) error {
		b, err := l.parseBlock(key, value)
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
				if err := yield(standaloneKey, stored); err != nil {
					return err
				}
			}
			if err := yield(key, b.storedValue(i)); err != nil {
				return err
			}
		}
		return nil
	})
	for ; err == nil && standaloneKey != nil; standaloneKey, stored = cursor.Next() {
		err = yield(standaloneKey, stored)
	}
	return err
}

// writeBlockBucket writes the values from an in-memory write buffer, which are sorted by sequence number. A
// nil value is a deletion. New values are stored as references to the Raft log (see reference.go), in blocks,
// or standalone.
func (w *writeTx) writeBlockBucket(layout blockLayout, values []seqValue) error {
	standaloneBucket, blocks := layout.standaloneBucket(w.tx), w.tx.Bucket(layout.blocksBucketName)
	standaloneBucket.FillPercent = fillPercent
	blocks.FillPercent = fillPercent
	nextBlockSeq, err := layout.seqAfterBlocks(blocks)
	if err != nil {
		return err
	}
	var lastRef reference
	// A reference points at a payload's bytes in the Raft log, which saves writing them again.
	if layout.allowsReferences() {
		if lastRef, err = lastReference(w.tx); err != nil {
			return err
		}
		nextBlockSeq = max(nextBlockSeq, lastRef.seq+1)
	}
	// From nextBlockSeq on, no sequence number is in a block or a reference. From nextUnusedSeq on, none is
	// stored at all.
	nextUnusedSeq := max(nextBlockSeq, seqAfterStandalone(standaloneBucket))
	var deletedSeqs []uint64
	var standalone, referenced []seqValue
	packable := make([]seqValue, 0, len(values))
	for _, item := range values {
		if (item.value == nil && item.seq < nextUnusedSeq) || item.seq < nextBlockSeq {
			// A deletion must remove the stored value, if there can be one. A replacement must remove it only
			// from a block or a reference, because a standalone value is simply overwritten.
			deletedSeqs = append(deletedSeqs, item.seq)
		}
		switch {
		case item.value == nil:
		case item.seq < nextUnusedSeq:
			standalone = append(standalone, item)
		// Only log entries above referenceFloor may be referenced, and references must stay in log order.
		case layout.allowsReferences() && item.logPosition.Index > w.referenceFloor &&
			item.logPosition.Index >= lastRef.index &&
			len(item.value) >= minReferencedBytes:
			referenced = append(referenced, item)
			lastRef.index = item.logPosition.Index
		case len(item.value) > maxBlockValueBytes:
			standalone = append(standalone, item)
		default:
			packable = append(packable, item)
		}
	}
	if layout.allowsReferences() {
		if deletedSeqs, err = w.removeReferences(deletedSeqs); err != nil {
			return err
		}
		if err := w.addReferences(referenced); err != nil {
			return err
		}
	}
	removal, err := w.planRemoval(layout, deletedSeqs)
	if err != nil {
		return err
	}
	if err := w.applyRemoval(layout, removal); err != nil {
		return err
	}
	return w.insertValues(layout, packable, standalone)
}

// insertValues writes new values. It packs those in packable into blocks; their range of sequence numbers
// must not overlap an existing block.
func (w *writeTx) insertValues(layout blockLayout, packable, standalone []seqValue) error {
	standaloneBucket, blocks := layout.standaloneBucket(w.tx), w.tx.Bucket(layout.blocksBucketName)
	for len(packable) > 0 {
		n, size := 0, 0
		for n < len(packable) && size < targetBlockBytes {
			size += blockEntrySize + len(packable[n].value) + checksumSize
			n++
		}
		if n < minBlockValues {
			standalone = append(standalone, packable[:n]...)
		} else {
			key, value := layout.newBlock(packable[:n], w.arena)
			if err := w.setItem(blocks, layout.blocksChecksumID, key, value); err != nil {
				return fmt.Errorf("writing a block: %w", err)
			}
		}
		packable = packable[n:]
	}
	for _, item := range standalone {
		if err := w.put(standaloneBucket, layout.bucket, seqKey(item.seq), item.value); err != nil {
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
	b, err := l.parseBlock(key, value)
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
	return binary.BigEndian.Uint64(key) + 1 // the longer key of a body part also starts with a sequence number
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
func (w *writeTx) planRemoval(layout blockLayout, seqs []uint64) (r removalPlan, err error) {
	cursor := w.tx.Bucket(layout.blocksBucketName).Cursor()
	for len(seqs) > 0 {
		b, _, inBlock, err := layout.findBlock(cursor, seqs[0])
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
		if err := r.addBlock(layout, w.tx, b, seqs[:n]); err != nil {
			return r, err
		}
		seqs = seqs[n:]
	}
	return r, nil
}

// addBlock plans the deletion of seqs, which all lie within the range of block b.
func (r *removalPlan) addBlock(layout blockLayout, tx *bbolt.Tx, b block, seqs []uint64) error {
	bits, err := layout.readLiveBits(tx, b)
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
	if liveBytes*sparseBlockRatio >= len(b.valueArea) {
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
func (w *writeTx) applyRemoval(layout blockLayout, r removalPlan) error {
	standaloneBucket, blocks, live := layout.standaloneBucket(w.tx), w.tx.Bucket(layout.blocksBucketName),
		w.tx.Bucket(layout.liveBitsBucketName)
	for _, seq := range r.standalone {
		if err := w.setItem(standaloneBucket, layout.bucket, seqKey(seq), nil); err != nil {
			return fmt.Errorf("removing the value at %d: %w", seq, err)
		}
	}
	for _, key := range r.dissolved {
		if err := errors.Join(w.setItem(blocks, layout.blocksChecksumID, key, nil),
			w.setItem(live, layout.liveBitsChecksumID, key, nil)); err != nil {
			return fmt.Errorf("removing the block at %x: %w", key, err)
		}
	}
	for _, item := range r.survivors {
		if err := w.setItem(standaloneBucket, layout.bucket, seqKey(item.seq), item.value); err != nil {
			return fmt.Errorf("moving the value at %d out of its block: %w", item.seq, err)
		}
	}
	for _, bitmap := range r.bitmaps {
		if err := w.put(live, layout.liveBitsChecksumID, bitmap.key, bitmap.value); err != nil {
			return err
		}
	}
	return nil
}
