package data

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sort"
)

const (
	// pageBytes is the size above which a page is split.
	pageBytes = 4 << 10
	// pageStep is by how many bytes the memory of a page grows.
	pageStep = 256
	// never stands for no end where ends are compared.
	never = math.MaxInt64
)

// index holds records in the order of their keys. Records lie packed in pages, so a million take about 60 MB and give
// the garbage collector nothing to follow.
//
// Where pages are split differs between nodes, so no result depends on it. The zero value is empty.
type index struct {
	pages []page // none is empty
}

type page struct {
	data    []byte // records, each behind its length
	soonest int64  // of their ends
}

func endOrNever(r record) int64 {
	if end := r.end(); end != 0 {
		return end
	}
	return never
}

func newPage(data []byte) page {
	p := page{data: append(room(len(data)), data...), soonest: never}
	for r := range p.records {
		p.soonest = min(p.soonest, endOrNever(r))
	}
	return p
}

// room returns memory for a page of so many bytes.
func room(size int) []byte { return make([]byte, 0, (size/pageStep+1)*pageStep) }

func (p *page) records(yield func(record) bool) {
	for rest := p.data; len(rest) > 0; {
		var r []byte
		r, rest = cut(rest)
		if !yield(r) {
			return
		}
	}
}

// place returns the page in which a key belongs, and where in the page the key's record begins and ends. Without such
// a record, from and to are equal. The index must have a page.
func (x *index) place(key string) (i, from, to int) {
	i = sort.Search(len(x.pages)-1, func(i int) bool {
		first, _ := cut(x.pages[i+1].data)
		return string(record(first).key()) > key
	})
	data := x.pages[i].data
	for from < len(data) {
		r, rest := cut(data[from:])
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
func (x *index) get(key string) record {
	if len(x.pages) == 0 {
		return nil
	}
	i, from, to := x.place(key)
	if from == to {
		return nil
	}
	r, _ := cut(x.pages[i].data[from:])
	return r
}

// add adds a record. The index has no record with this key.
func (x *index) add(key string, r record) {
	framed := append(binary.AppendUvarint(make([]byte, 0, len(r)+2), uint64(len(r))), r...)
	if len(x.pages) == 0 {
		x.pages = []page{newPage(framed)}
		return
	}
	i, at, _ := x.place(key)
	p := &x.pages[i]
	if size := len(p.data) + len(framed); size > cap(p.data) {
		p.data = append(room(size), p.data...)
	}
	p.data, p.soonest = slices.Insert(p.data, at, framed...), min(p.soonest, endOrNever(r))
	if len(p.data) > pageBytes {
		x.split(i)
	}
}

func (x *index) split(i int) {
	data := x.pages[i].data
	_, second := cut(data)
	for len(second) > len(data)/2 {
		_, rest := cut(second)
		if len(rest) == 0 {
			break
		}
		second = rest
	}
	if len(second) > 0 {
		x.pages = slices.Replace(x.pages, i, i+1, newPage(data[:len(data)-len(second)]), newPage(second))
	}
}

// remove removes the record of a key. The index has such a record.
func (x *index) remove(key string) {
	i, from, to := x.place(key)
	p := &x.pages[i]
	r, _ := cut(p.data[from:])
	end := endOrNever(r)
	p.data = slices.Delete(p.data, from, to)
	switch {
	case len(p.data) == 0:
		x.pages = slices.Delete(x.pages, i, i+1)
	case i > 0 && len(x.pages[i-1].data)+len(p.data) < pageBytes/2:
		x.pages = slices.Replace(x.pages, i-1, i+1, newPage(slices.Concat(x.pages[i-1].data, p.data)))
	case len(p.data)+pageStep < cap(p.data)/2:
		*p = newPage(p.data)
	case end == p.soonest && end != never:
		p.soonest = never
		for r := range p.records {
			p.soonest = min(p.soonest, endOrNever(r))
		}
	}
}

// from yields the records whose keys are key or greater.
func (x *index) from(key string) iter.Seq[record] {
	return func(yield func(record) bool) {
		if len(x.pages) == 0 {
			return
		}
		first, at, _ := x.place(key)
		for _, p := range x.pages[first:] {
			p.data, at = p.data[at:], 0
			for r := range p.records {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// endingBy yields the records that end at *limit or earlier, by their keys. The caller may lower *limit meanwhile.
func (x *index) endingBy(limit *int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		for i := range x.pages {
			if p := &x.pages[i]; p.soonest <= *limit {
				for r := range p.records {
					if endOrNever(r) <= *limit && !yield(r) {
						return
					}
				}
			}
		}
	}
}

// soonest returns the earliest end, or never.
func (x *index) soonest() int64 {
	soonest := int64(never)
	for i := range x.pages {
		soonest = min(soonest, x.pages[i].soonest)
	}
	return soonest
}
