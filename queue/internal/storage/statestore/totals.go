package statestore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// keyTotals is the key in bucketMeta of the file's totals. The value holds the ID and the applied index of the
// transaction that wrote it, the count and the sum (8 bytes each). Older releases leave it unchanged when they write,
// so it is valid only if the first two are current.
var keyTotals = []byte("totals")

// totals summarizes all items outside bucketMeta. It reveals what the checksums of values cannot: an item that is
// missing, and a damaged page number that leads to an intact but outdated page.
type totals struct{ count, sum uint64 }

// itemDigest returns an item's share of totals.sum. Payloads never change, so only their keys count, which keeps
// damage to a payload repairable.
func itemDigest(id fsm.Bucket, key, stored []byte) uint64 {
	digest := uint64(crc32.Update(uint32(id), castagnoli, key))
	if id == fsm.BucketPayload || id == payloadLayout.blocksChecksumID || len(stored) < checksumSize {
		return digest
	}
	return digest<<32 | uint64(binary.BigEndian.Uint32(stored[len(stored)-checksumSize:]))
}

// checksumIDs holds the checksum ID of every bucket except bucketMeta, by name.
var checksumIDs = func() map[string]fsm.Bucket {
	ids := map[string]fsm.Bucket{string(bucketReferences): referencesChecksumID}
	for i, name := range bucketNames {
		ids[string(name)] = fsm.Bucket(i)
	}
	for _, l := range []blockLayout{payloadLayout, callLayout} {
		ids[string(l.blocksBucketName)] = l.blocksChecksumID
		ids[string(l.liveBitsBucketName)] = l.liveBitsChecksumID
	}
	return ids
}()

// checksumIDOf is like a lookup in checksumIDs, but also knows the numbered buckets that a newer release may add.
func checksumIDOf(name []byte) (id fsm.Bucket, ok bool) {
	if len(name) == 1 {
		return fsm.Bucket(name[0]), true
	}
	id, ok = checksumIDs[string(name)]
	return id, ok
}

func countItems(tx *bbolt.Tx) (t totals, err error) {
	err = tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		id, ok := checksumIDOf(name)
		if !ok {
			return nil
		}
		return b.ForEach(func(key, stored []byte) error {
			t.count++
			t.sum += itemDigest(id, key, stored)
			return nil
		})
	})
	return t, err
}

// totalsStamp returns the beginning of the totals that transaction txID writes.
func totalsStamp(tx *bbolt.Tx, txID int) ([]byte, error) {
	index, err := getMeta(tx, keyApplied)
	return binary.BigEndian.AppendUint64(seqKey(uint64(txID)), index), err
}

// readTotals returns the stored totals. ok is false unless transaction txID wrote them.
func readTotals(tx *bbolt.Tx, txID int) (t totals, ok bool, err error) {
	stamp, err := totalsStamp(tx, txID)
	stored := tx.Bucket(bucketMeta).Get(keyTotals)
	if err != nil || stored == nil {
		return t, false, err
	}
	value, err := verifyChecksum(metaChecksumID, keyTotals, stored)
	value, ok = bytes.CutPrefix(value, stamp)
	if !ok || len(value) != 16 {
		return t, false, err
	}
	return totals{count: binary.BigEndian.Uint64(value), sum: binary.BigEndian.Uint64(value[8:])}, true, nil
}

// checkTotals compares the items that a read transaction sees with the stored totals.
func checkTotals(tx *bbolt.Tx) error {
	want, ok, err := readTotals(tx, tx.ID())
	if !ok {
		return err
	}
	got, err := countItems(tx)
	if err == nil && got != want {
		err = fmt.Errorf("found %d items with checksum %x, but %d with checksum %x were written: %w",
			got.count, got.sum, want.count, want.sum, ErrDamaged)
	}
	return err
}

// withTotals calls write, and then stores the new totals.
func (w *writeTx) withTotals(write func(*writeTx) error) error {
	t, ok, err := readTotals(w.tx, w.tx.ID()-1)
	if err == nil && !ok {
		t, err = countItems(w.tx)
	}
	if err != nil {
		return err
	}
	w.totals = t
	if err := write(w); err != nil {
		return err
	}
	value, err := totalsStamp(w.tx, w.tx.ID())
	if err != nil {
		return err
	}
	value = binary.BigEndian.AppendUint64(value, w.totals.count)
	value = binary.BigEndian.AppendUint64(value, w.totals.sum)
	return w.tx.Bucket(bucketMeta).Put(keyTotals, withChecksum(metaChecksumID, keyTotals, value))
}

// setItem stores a value that already has its checksum, or deletes the key if stored is nil. Every write outside
// bucketMeta must use it, so that the totals stay correct.
func (w *writeTx) setItem(b *bbolt.Bucket, id fsm.Bucket, key, stored []byte) error {
	old := b.Get(key)
	if old != nil {
		w.totals.count--
		w.totals.sum -= itemDigest(id, key, old)
	}
	switch {
	case stored != nil:
		w.totals.count++
		w.totals.sum += itemDigest(id, key, stored)
		return b.Put(key, stored)
	case old != nil:
		return b.Delete(key)
	}
	return nil
}
