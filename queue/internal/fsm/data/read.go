package data

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// All times in this file are Unix milliseconds. A table argument selects sets, hashsets or files.

// Get returns the item with the given key, unless it has expired.
func (s *State) Get(t wire.DataTable, key string, now int64) (Item, bool) {
	if it, ok := s.getItem(table(t), key); ok && !it.IsExpired(now) {
		return it, true
	}
	return Item{}, false
}

// File returns the content type and the name of a file item.
func (it *Item) File() (contentType, name string) {
	contentType, name, _ = strings.Cut(it.Inline, "\n")
	return contentType, name
}

// List yields the unexpired IDs in a namespace that start with prefix and sort later than after, each with
// its expiry time.
func (s *State) List(t wire.DataTable, namespace, prefix, after string, now int64) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		keyPrefix := []byte(Key(namespace, prefix))
		for r := range s.index[t].recordsFrom(Key(namespace, max(prefix, after+"\x00"))) {
			if !bytes.HasPrefix(r.key(), keyPrefix) {
				return
			}
			if expiryOrNever(r) > now && !yield(string(r.key()[len(namespace)+1:]), r.expiresAtMs()) {
				return
			}
		}
	}
}

// UsedBytes returns the number of bytes charged against the storage quota.
func (s *State) UsedBytes() uint64 { return s.usedBytes }

// Fits reports whether a write of the given size would currently stay within the quota of maxBytes.
func (s *State) Fits(w *wire.DataWrite, size, maxBytes uint64) bool {
	if w.GetUpload() != nil { // the parts are stored before the file that they replace is removed
		return s.usedBytes+ChargedBytes(size) <= maxBytes
	}
	_, repeated := s.getItem(tableIdempotencyKeys, string(w.GetKey().GetDigest()))
	return repeated || s.hasCapacity(table(w.GetTable()), Key(w.GetNamespace(), w.GetId()), size, maxBytes)
}

// NextReclaimTime returns the earliest time at which quota will be freed. It returns 0 if retired files or
// uploads exist, since they may be freed at any moment. ok is false if nothing will expire.
func (s *State) NextReclaimTime() (at int64, ok bool) {
	if s.totals[tableRetired].count+s.totals[tableUploads].count > 0 {
		return 0, true
	}
	at = min(s.index[tableSets].earliestExpiry(), s.index[tableHashsets].earliestExpiry(),
		s.index[tableFiles].earliestExpiry())
	return at, at != never
}

// NextExpiry returns the earliest time at which an expire command has something to remove. ok is false if
// nothing will expire.
func (s *State) NextExpiry() (at int64, ok bool) {
	at = never
	for t := range s.index {
		at = min(at, s.index[t].earliestExpiry())
	}
	return at, at != never
}

// Retired yields the sequence numbers of deleted files whose parts are waiting to be freed.
func (s *State) Retired(yield func(seq uint64) bool) {
	for r := range s.index[tableRetired].recordsFrom("") {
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

// KeyCount returns the number of stored idempotency keys.
func (s *State) KeyCount() uint64 { return s.totals[tableIdempotencyKeys].count }

// ExpiringItem describes an item that has an expiry time.
type ExpiringItem struct {
	Table         wire.DataTable
	Namespace, ID string
	Size          uint64
	ExpiresAtMs   int64
}

// ExpiringSoon returns the next n items to expire after now, earliest first.
func (s *State) ExpiringSoon(n int, now int64) []ExpiringItem {
	soon := make([]ExpiringItem, 0, n+1)
	limit := int64(never - 1)
	for t := tableSets; t <= tableFiles; t++ {
		for r := range s.index[t].expiringBy(&limit) {
			it, _ := r.decodeItem()
			if it.IsExpired(now) {
				continue
			}
			item := ExpiringItem{Table: wire.DataTable(t), Size: it.Size, ExpiresAtMs: it.ExpiresAtMs}
			item.Namespace, item.ID, _ = strings.Cut(it.Key, "\x00")
			i, _ := slices.BinarySearchFunc(soon, it.ExpiresAtMs+1, func(e ExpiringItem, end int64) int {
				return cmp.Compare(e.ExpiresAtMs, end)
			})
			soon = slices.Insert(soon, i, item)
			if len(soon) >= n {
				soon = soon[:n]
				limit = soon[n-1].ExpiresAtMs - 1
			}
		}
	}
	return soon
}
