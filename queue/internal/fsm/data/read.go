package data

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Times here are UTC milliseconds. A table is one of sets, hashsets and files.

// Get returns the item of a key, unless the item is over.
func (s *State) Get(t wire.DataTable, key string, now int64) (Item, bool) {
	if it, ok := s.get(table(t), key); ok && !it.Over(now) {
		return it, true
	}
	return Item{}, false
}

// File returns the type and the name of a file.
func (it *Item) File() (contentType, name string) {
	contentType, name, _ = strings.Cut(it.Note, "\n")
	return contentType, name
}

// List yields the ids of a namespace that begin with prefix and sort behind after, each with its end.
func (s *State) List(t wire.DataTable, namespace, prefix, after string, now int64) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		begin := []byte(Key(namespace, prefix))
		for r := range s.index[t].from(Key(namespace, max(prefix, after+"\x00"))) {
			if !bytes.HasPrefix(r.key(), begin) {
				return
			}
			if endOrNever(r) > now && !yield(string(r.key()[len(namespace)+1:]), r.end()) {
				return
			}
		}
	}
}

// Used is how many bytes count against the limit.
func (s *State) Used() uint64 { return s.used }

// Fits says whether a write of this size could find room now.
func (s *State) Fits(w *wire.DataWrite, size, maxBytes uint64) bool {
	if w.GetUpload() != nil { // parts come before what they replace goes
		return s.used+Counts(size) <= maxBytes
	}
	_, repeated := s.get(keys, string(w.GetKey().GetDigest()))
	return repeated || s.fits(table(w.GetTable()), Key(w.GetNamespace(), w.GetId()), size, maxBytes)
}

// NextRoom returns when something ends that takes room. ok is false if nothing will end.
func (s *State) NextRoom() (at int64, ok bool) {
	if s.sums[retired].count+s.sums[uploads].count > 0 {
		return 0, true
	}
	at = min(s.index[sets].soonest(), s.index[hashsets].soonest(), s.index[files].soonest())
	return at, at != never
}

// NextEnd returns when a command that expires has something to remove. ok is false if nothing will end.
func (s *State) NextEnd() (at int64, ok bool) {
	at = never
	for t := range s.index {
		at = min(at, s.index[t].soonest())
	}
	return at, at != never
}

// Retired yields the sequence numbers of the files that wait to be freed.
func (s *State) Retired(yield func(seq uint64) bool) {
	for r := range s.index[retired].from("") {
		if it, _ := r.item(); !yield(it.Seq) {
			return
		}
	}
}

// Sum returns how much a table holds, with what is over and not removed yet.
func (s *State) Sum(t wire.DataTable) (count, size uint64) { return s.sums[t].count, s.sums[t].bytes }

// Keys is how many idempotency keys are remembered.
func (s *State) Keys() uint64 { return s.sums[keys].count }

// Ending is an item that has an end.
type Ending struct {
	Table         wire.DataTable
	Namespace, ID string
	Size          uint64
	End           int64
}

// EndingSoon returns the next n items that end.
func (s *State) EndingSoon(n int, now int64) []Ending {
	soon := make([]Ending, 0, n+1)
	limit := int64(never - 1)
	for t := sets; t <= files; t++ {
		for r := range s.index[t].endingBy(&limit) {
			it, _ := r.item()
			if it.Over(now) {
				continue
			}
			one := Ending{Table: wire.DataTable(t), Size: it.Size, End: it.End}
			one.Namespace, one.ID, _ = strings.Cut(it.Key, "\x00")
			i, _ := slices.BinarySearchFunc(soon, it.End+1, func(e Ending, end int64) int { return cmp.Compare(e.End, end) })
			soon = slices.Insert(soon, i, one)
			if len(soon) >= n {
				soon = soon[:n]
				limit = soon[n-1].End - 1
			}
		}
	}
	return soon
}
