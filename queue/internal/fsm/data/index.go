package data

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sort"
)

const (
	// maxPageBytes is the size above which a page is split.
	maxPageBytes = 4 << 10
	// pageGrowthBytes is the increment by which a page's buffer grows.
	pageGrowthBytes = 256
	// never is the expiry time used in comparisons for an item that does not expire.
	never = math.MaxInt64
)

// index holds records sorted by key. The records are packed into pages, so a million of them take about 60 MB
// and contain no pointers for the garbage collector to follow.
//
// Page boundaries differ between nodes, so no result may depend on them. The zero value is an empty index.
type index struct {
	pages []page // no page is empty
}

type page struct {
	data           []byte // length-prefixed records
	earliestExpiry int64  // of the records in data
}

func expiryOrNever(r record) int64 {
	if expiry := r.expiresAtMs(); expiry != 0 {
		return expiry
	}
	return never
}

func newPage(data []byte) page {
	p := page{data: append(allocPageBuffer(len(data)), data...), earliestExpiry: never}
	for r := range p.records {
		p.earliestExpiry = min(p.earliestExpiry, expiryOrNever(r))
	}
	return p
}

// allocPageBuffer returns an empty buffer with capacity for at least size bytes.
func allocPageBuffer(size int) []byte {
	return make([]byte, 0, (size/pageGrowthBytes+1)*pageGrowthBytes)
}

func (p *page) records(yield func(record) bool) {
	for rest := p.data; len(rest) > 0; {
		var r []byte
		r, rest = cutLengthPrefixed(rest)
		if !yield(r) {
			return
		}
	}
}

// locateKey returns the page in which key belongs, and the byte range of its record within that page. If
// there is no such record, from and to both equal the insertion point. The index must not be empty.
func (in *index) locateKey(key string) (i, from, to int) {
	i = sort.Search(len(in.pages)-1, func(i int) bool {
		first, _ := cutLengthPrefixed(in.pages[i+1].data)
		return string(record(first).key()) > key
	})
	data := in.pages[i].data
	for from < len(data) {
		r, rest := cutLengthPrefixed(data[from:])
		to = len(data) - len(rest)
		if other := record(r).key(); string(other) == key {
			return i, from, to
		} else if string(other) > key {
			break
		}
		from = to
	}
	return i, from, from
}

// get returns the record of a key, or nil. The record's memory is valid until the next change.
func (in *index) get(key string) record {
	if len(in.pages) == 0 {
		return nil
	}
	i, from, to := in.locateKey(key)
	if from == to {
		return nil
	}
	r, _ := cutLengthPrefixed(in.pages[i].data[from:])
	return r
}

// add inserts a record. The key must not be in the index.
func (in *index) add(key string, r record) {
	framed := append(binary.AppendUvarint(make([]byte, 0, len(r)+2), uint64(len(r))), r...)
	if len(in.pages) == 0 {
		in.pages = []page{newPage(framed)}
		return
	}
	i, at, _ := in.locateKey(key)
	p := &in.pages[i]
	if size := len(p.data) + len(framed); size > cap(p.data) {
		p.data = append(allocPageBuffer(size), p.data...)
	}
	p.data, p.earliestExpiry = slices.Insert(p.data, at, framed...), min(p.earliestExpiry, expiryOrNever(r))
	if len(p.data) > maxPageBytes {
		in.splitPage(i)
	}
}

func (in *index) splitPage(i int) {
	data := in.pages[i].data
	_, second := cutLengthPrefixed(data)
	for len(second) > len(data)/2 {
		_, rest := cutLengthPrefixed(second)
		if len(rest) == 0 {
			break
		}
		second = rest
	}
	if len(second) > 0 {
		in.pages = slices.Replace(in.pages, i, i+1, newPage(data[:len(data)-len(second)]), newPage(second))
	}
}

// remove deletes the record of a key, which must be in the index.
func (in *index) remove(key string) {
	i, from, to := in.locateKey(key)
	p := &in.pages[i]
	r, _ := cutLengthPrefixed(p.data[from:])
	expiry := expiryOrNever(r)
	p.data = slices.Delete(p.data, from, to)
	switch {
	case len(p.data) == 0:
		in.pages = slices.Delete(in.pages, i, i+1)
	case i > 0 && len(in.pages[i-1].data)+len(p.data) < maxPageBytes/2:
		in.pages = slices.Replace(in.pages, i-1, i+1, newPage(slices.Concat(in.pages[i-1].data, p.data)))
	case len(p.data)+pageGrowthBytes < cap(p.data)/2:
		*p = newPage(p.data)
	case expiry == p.earliestExpiry && expiry != never:
		p.earliestExpiry = never
		for r := range p.records {
			p.earliestExpiry = min(p.earliestExpiry, expiryOrNever(r))
		}
	}
}

// recordsFrom yields the records whose keys are greater than or equal to key, in key order.
func (in *index) recordsFrom(key string) iter.Seq[record] {
	return func(yield func(record) bool) {
		if len(in.pages) == 0 {
			return
		}
		first, at, _ := in.locateKey(key)
		for _, p := range in.pages[first:] {
			p.data, at = p.data[at:], 0
			for r := range p.records {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// expiringBy yields the records that expire at or before *limit, in key order. The caller may lower *limit
// during the iteration.
func (in *index) expiringBy(limit *int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		for i := range in.pages {
			if p := &in.pages[i]; p.earliestExpiry <= *limit {
				for r := range p.records {
					if expiryOrNever(r) <= *limit && !yield(r) {
						return
					}
				}
			}
		}
	}
}

// earliestExpiry returns the earliest expiry time of any record, or never.
func (in *index) earliestExpiry() int64 {
	earliest := int64(never)
	for i := range in.pages {
		earliest = min(earliest, in.pages[i].earliestExpiry)
	}
	return earliest
}
