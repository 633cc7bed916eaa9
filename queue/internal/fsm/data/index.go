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
	// neverExpires is the expiry time used in comparisons for an item that does not expire.
	neverExpires = math.MaxInt64
)

// index holds records sorted by key. A record is an encoded Item, the metadata of a stored value or file. The
// records are packed into pages, so a million of them take about 60 MB and contain no pointers for the
// garbage collector to follow.
//
// Page boundaries differ between nodes, and all nodes must compute the same results, so no result may depend
// on the boundaries. The zero value is an empty index.
type index struct {
	pages []page // no page is empty
}

// page holds records that are adjacent in key order.
type page struct {
	data             []byte // length-prefixed records
	earliestExpiryMs int64  // of the records in data
}

// expiryOrNever returns the record's expiry time in Unix milliseconds, or neverExpires if it has none.
func expiryOrNever(r record) int64 {
	if expiry := r.expiresAtMs(); expiry != 0 {
		return expiry
	}
	return neverExpires
}

func newPage(data []byte) page {
	p := page{data: append(allocPageBuffer(len(data)), data...), earliestExpiryMs: neverExpires}
	for r := range p.records {
		p.earliestExpiryMs = min(p.earliestExpiryMs, expiryOrNever(r))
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
// there is no such record, start and end both equal the insertion point. The index must not be empty.
func (idx *index) locateKey(key string) (pageIndex, start, end int) {
	pageIndex = sort.Search(len(idx.pages)-1, func(i int) bool {
		first, _ := cutLengthPrefixed(idx.pages[i+1].data)
		return string(record(first).key()) > key
	})
	data := idx.pages[pageIndex].data
	for start < len(data) {
		r, rest := cutLengthPrefixed(data[start:])
		end = len(data) - len(rest)
		if recordKey := record(r).key(); string(recordKey) == key {
			return pageIndex, start, end
		} else if string(recordKey) > key {
			break
		}
		start = end
	}
	return pageIndex, start, start
}

// get returns the record of a key, or nil. The record's memory is valid until the next change.
func (idx *index) get(key string) record {
	if len(idx.pages) == 0 {
		return nil
	}
	i, start, end := idx.locateKey(key)
	if start == end {
		return nil
	}
	r, _ := cutLengthPrefixed(idx.pages[i].data[start:])
	return r
}

// add inserts a record. The key must not be in the index.
func (idx *index) add(key string, r record) {
	prefixedRecord := append(binary.AppendUvarint(make([]byte, 0, len(r)+2), uint64(len(r))), r...)
	if len(idx.pages) == 0 {
		idx.pages = []page{newPage(prefixedRecord)}
		return
	}
	i, offset, _ := idx.locateKey(key)
	p := &idx.pages[i]
	if size := len(p.data) + len(prefixedRecord); size > cap(p.data) {
		p.data = append(allocPageBuffer(size), p.data...)
	}
	p.data, p.earliestExpiryMs = slices.Insert(p.data, offset, prefixedRecord...), min(p.earliestExpiryMs,
		expiryOrNever(r))
	if len(p.data) > maxPageBytes {
		idx.splitPage(i)
	}
}

func (idx *index) splitPage(i int) {
	data := idx.pages[i].data
	_, secondHalf := cutLengthPrefixed(data)
	for len(secondHalf) > len(data)/2 {
		_, rest := cutLengthPrefixed(secondHalf)
		if len(rest) == 0 {
			break
		}
		secondHalf = rest
	}
	if len(secondHalf) > 0 {
		idx.pages = slices.Replace(idx.pages, i, i+1, newPage(data[:len(data)-len(secondHalf)]), newPage(secondHalf))
	}
}

// remove deletes the record of a key, which must be in the index.
func (idx *index) remove(key string) {
	i, start, end := idx.locateKey(key)
	p := &idx.pages[i]
	r, _ := cutLengthPrefixed(p.data[start:])
	expiry := expiryOrNever(r)
	p.data = slices.Delete(p.data, start, end)
	switch {
	case len(p.data) == 0:
		idx.pages = slices.Delete(idx.pages, i, i+1)
	// Merge the page into the previous one if both together are small.
	case i > 0 && len(idx.pages[i-1].data)+len(p.data) < maxPageBytes/2:
		idx.pages = slices.Replace(idx.pages, i-1, i+1, newPage(slices.Concat(idx.pages[i-1].data, p.data)))
	// Reallocate a buffer that is mostly unused.
	case len(p.data)+pageGrowthBytes < cap(p.data)/2:
		*p = newPage(p.data)
	case expiry == p.earliestExpiryMs && expiry != neverExpires:
		p.earliestExpiryMs = neverExpires
		for r := range p.records {
			p.earliestExpiryMs = min(p.earliestExpiryMs, expiryOrNever(r))
		}
	}
}

// recordsFrom yields the records whose keys are greater than or equal to key, in key order.
func (idx *index) recordsFrom(key string) iter.Seq[record] {
	return func(yield func(record) bool) {
		if len(idx.pages) == 0 {
			return
		}
		firstPage, offset, _ := idx.locateKey(key)
		for _, p := range idx.pages[firstPage:] {
			p.data, offset = p.data[offset:], 0
			for r := range p.records {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// expiringBy yields the records that expire at or before *cutoffMs, in key order. The caller may lower
// *cutoffMs during the iteration.
func (idx *index) expiringBy(cutoffMs *int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		for i := range idx.pages {
			if p := &idx.pages[i]; p.earliestExpiryMs <= *cutoffMs {
				for r := range p.records {
					if expiryOrNever(r) <= *cutoffMs && !yield(r) {
						return
					}
				}
			}
		}
	}
}

// earliestExpiry returns the earliest expiry time of any record, or neverExpires.
func (idx *index) earliestExpiry() int64 {
	earliest := int64(neverExpires)
	for i := range idx.pages {
		earliest = min(earliest, idx.pages[i].earliestExpiryMs)
	}
	return earliest
}
