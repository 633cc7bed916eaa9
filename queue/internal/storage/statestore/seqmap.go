package statestore

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// seqMap maps sequence numbers to values, which may be nil. The numbers are mostly close together, so it
// stores them in pages of consecutive numbers; a plain map was four times slower and needed sorting. The zero
// value is an empty map.
type seqMap struct {
	pages   map[uint64]*seqPage // by seq/seqPageSize
	last    *seqPage            // most recently used page; lastKey is its key
	lastKey uint64
	size    int
}

const (
	seqPageSize = 64
	// seqPageBytes estimates the memory of a page.
	seqPageBytes = seqPageSize*24 + 64
	// sourceBytes estimates the additional memory of a page with sources.
	sourceBytes = seqPageSize * 16
)

type seqPage struct {
	present uint64 // one bit for each value
	values  [seqPageSize][]byte
	sources *[seqPageSize]fsm.Source // nil until a value has a source
}

func (m *seqMap) findPage(seq uint64) *seqPage {
	if key := seq / seqPageSize; m.last == nil || m.lastKey != key {
		p := m.pages[key]
		if p == nil {
			return nil
		}
		m.last, m.lastKey = p, key
	}
	return m.last
}

// put stores a value and its position in the log. It returns an estimate of the bytes that it allocated.
func (m *seqMap) put(seq uint64, value []byte, source fsm.Source) (allocated int) {
	p := m.findPage(seq)
	if p == nil {
		if m.pages == nil {
			m.pages = map[uint64]*seqPage{}
		}
		p = &seqPage{}
		key := seq / seqPageSize
		m.pages[key] = p
		m.last, m.lastKey = p, key
		allocated = seqPageBytes
	}
	i := seq % seqPageSize
	if p.present&(1<<i) == 0 {
		p.present |= 1 << i
		m.size++
	}
	p.values[i] = value
	if p.sources == nil && source != (fsm.Source{}) {
		p.sources = &[seqPageSize]fsm.Source{}
		allocated += sourceBytes
	}
	if p.sources != nil {
		p.sources[i] = source
	}
	return allocated
}

func (m *seqMap) get(seq uint64) (value []byte, known bool) {
	p := m.findPage(seq)
	if p == nil {
		return nil, false
	}
	i := seq % seqPageSize
	return p.values[i], p.present&(1<<i) != 0
}

// sorted returns all values, ordered by sequence number.
func (m *seqMap) sorted() []seqValue {
	all := make([]seqValue, 0, m.size)
	for _, key := range slices.Sorted(maps.Keys(m.pages)) {
		p := m.pages[key]
		for left := p.present; left != 0; left &= left - 1 {
			i := bits.TrailingZeros64(left)
			next := seqValue{seq: key*seqPageSize + uint64(i), value: p.values[i]}
			if p.sources != nil {
				next.source = p.sources[i]
			}
			all = append(all, next)
		}
	}
	return all
}
