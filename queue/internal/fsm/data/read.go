package data

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// All times in this file are Unix milliseconds. A table argument selects sets (plain values and counters),
// hashsets or files.

// Get returns the item with the given key, unless it has expired.
func (s *State) Get(t wire.DataTable, key string, nowMs int64) (Item, bool) {
	if it, ok := s.getItem(table(t), key); ok && !it.IsExpired(nowMs) {
		return it, true
	}
	return Item{}, false
}

// FileMetadata returns the content type and the name of a file item.
func (it *Item) FileMetadata() (contentType, name string) {
	// For a file, the item's Inline text holds the content type, a newline and the name.
	contentType, name, _ = strings.Cut(it.Inline, "\n")
	return contentType, name
}

// List yields the unexpired IDs in a namespace that start with prefix and sort later than afterID, each with
// its expiry time (0 if it never expires).
func (s *State) List(t wire.DataTable, namespace, prefix, afterID string, nowMs int64) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		// A key is the namespace, a zero byte and the ID. afterID+"\x00" is the first string after afterID.
		keyPrefix := []byte(Key(namespace, prefix))
		for r := range s.indexes[t].recordsFrom(Key(namespace, max(prefix, afterID+"\x00"))) {
			if !bytes.HasPrefix(r.key(), keyPrefix) {
				return
			}
			if expiryOrNever(r) > nowMs && !yield(string(r.key()[len(namespace)+1:]), r.expiresAtMs()) {
				return
			}
		}
	}
}

// UsedBytes returns the number of bytes charged against the storage quota.
func (s *State) UsedBytes() uint64 { return s.usedBytes }

// FitsQuota reports whether a write of the given size would currently stay within the quota of maxBytes.
func (s *State) FitsQuota(w *wire.DataWrite, size, maxBytes uint64) bool {
	// A large file is uploaded in parts. ChargedBytes rounds a small size up to the minimum that an item
	// costs.
	if w.GetUpload() != nil { // the parts are stored before the file that they replace is removed
		return s.usedBytes+ChargedBytes(size) <= maxBytes
	}
	// The write's Key is its idempotency key. A duplicate stores nothing, so it always fits.
	_, isDuplicate := s.getItem(tableIdempotencyKeys, string(w.GetKey().GetDigest()))
	return isDuplicate || s.itemFitsQuota(table(w.GetTable()), Key(w.GetNamespace(), w.GetId()), size, maxBytes)
}

// NextReclaimTime returns the earliest time at which quota will be freed. It returns 0 if unfinished uploads
// or the parts of deleted files exist, since they may be freed at any moment. ok is false if nothing will
// expire.
func (s *State) NextReclaimTime() (atMs int64, ok bool) {
	if s.totals[tableDeletedFiles].count+s.totals[tableUploads].count > 0 {
		return 0, true
	}
	atMs = min(s.indexes[tableSets].earliestExpiry(), s.indexes[tableHashsets].earliestExpiry(),
		s.indexes[tableFiles].earliestExpiry())
	return atMs, atMs != neverExpires
}

// NextExpiry returns the earliest expiry time in any table, including the internal ones such as that of
// idempotency keys. ok is false if nothing will expire.
func (s *State) NextExpiry() (atMs int64, ok bool) {
	atMs = neverExpires
	for t := range s.indexes {
		atMs = min(atMs, s.indexes[t].earliestExpiry())
	}
	return atMs, atMs != neverExpires
}

// DeletedFileSeqs yields the sequence numbers of deleted files whose parts are waiting to be freed.
func (s *State) DeletedFileSeqs(yield func(seq uint64) bool) {
	for r := range s.indexes[tableDeletedFiles].recordsFrom("") {
		if it, _ := r.decodeItem(); !yield(it.Seq) {
			return
		}
	}
}

// TableSize returns the number and total size of the items in a table, including expired items that have not
// been removed yet.
func (s *State) TableSize(t wire.DataTable) (count, size uint64) {
	return s.totals[t].count, s.totals[t].bytes
}

// IdempotencyKeyCount returns the number of stored idempotency keys.
func (s *State) IdempotencyKeyCount() uint64 {
	return s.totals[tableIdempotencyKeys].count
}

// ExpiringItem describes an item that has an expiry time.
type ExpiringItem struct {
	Table         wire.DataTable
	Namespace, ID string
	Size          uint64
	ExpiresAtMs   int64
}

// ExpiringSoon returns up to maxItems items that expire after nowMs, earliest first.
func (s *State) ExpiringSoon(maxItems int, nowMs int64) []ExpiringItem {
	earliestItems := make([]ExpiringItem, 0, maxItems+1)
	// expiringBy reads cutoffMs through a pointer, so lowering it once the list is full skips later expiries.
	cutoffMs := int64(neverExpires - 1)
	for t := tableSets; t <= tableFiles; t++ {
		for r := range s.indexes[t].expiringBy(&cutoffMs) {
			it, _ := r.decodeItem()
			if it.IsExpired(nowMs) {
				continue
			}
			item := ExpiringItem{Table: wire.DataTable(t), Size: it.Size, ExpiresAtMs: it.ExpiresAtMs}
			item.Namespace, item.ID, _ = strings.Cut(it.Key, "\x00")
			i, _ := slices.BinarySearchFunc(earliestItems, it.ExpiresAtMs+1, func(e ExpiringItem, expiresAtMs int64) int {
				return cmp.Compare(e.ExpiresAtMs, expiresAtMs)
			})
			earliestItems = slices.Insert(earliestItems, i, item)
			if len(earliestItems) >= maxItems {
				earliestItems = earliestItems[:maxItems]
				cutoffMs = earliestItems[maxItems-1].ExpiresAtMs - 1
			}
		}
	}
	return earliestItems
}
