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
	pages         map[uint64]*seqPage // by seq/seqPageSize
	cachedPage    *seqPage            // most recently used page
	cachedPageKey uint64
	count         int
}

const (
	seqPageSize = 64
	// seqPageBytes estimates the memory of a page.
	seqPageBytes = seqPageSize*24 + 64
	// pageSourcesBytes estimates the memory of a page's sources array.
	pageSourcesBytes = seqPageSize * 16
)

type seqPage struct {
	present uint64 // one bit for each value
	values  [seqPageSize][]byte
	sources *[seqPageSize]fsm.LogLocation // where each value is in the Raft log; nil until one is known
}

func (m *seqMap) findPage(seq uint64) *seqPage {
	if key := seq / seqPageSize; m.cachedPage == nil || m.cachedPageKey != key {
		p := m.pages[key]
		if p == nil {
			return nil
		}
		m.cachedPage, m.cachedPageKey = p, key
	}
	return m.cachedPage
}

// put stores a value and its position in the log. It returns an estimate of the bytes that it allocated.
func (m *seqMap) put(seq uint64, value []byte, source fsm.LogLocation) (allocatedBytes int) {
	p := m.findPage(seq)
	if p == nil {
		if m.pages == nil {
			m.pages = map[uint64]*seqPage{}
		}
		p = &seqPage{}
		key := seq / seqPageSize
		m.pages[key] = p
		m.cachedPage, m.cachedPageKey = p, key
		allocatedBytes = seqPageBytes
	}
	i := seq % seqPageSize
	if p.present&(1<<i) == 0 {
		p.present |= 1 << i
		m.count++
	}
	p.values[i] = value
	if p.sources == nil && source != (fsm.LogLocation{}) {
		p.sources = &[seqPageSize]fsm.LogLocation{}
		allocatedBytes += pageSourcesBytes
	}
	if p.sources != nil {
		p.sources[i] = source
	}
	return allocatedBytes
}

func (m *seqMap) get(seq uint64) (value []byte, found bool) {
	p := m.findPage(seq)
	if p == nil {
		return nil, false
	}
	i := seq % seqPageSize
	return p.values[i], p.present&(1<<i) != 0
}

// sorted returns all values, ordered by sequence number.
func (m *seqMap) sorted() []seqValue {
	values := make([]seqValue, 0, m.count)
	for _, key := range slices.Sorted(maps.Keys(m.pages)) {
		p := m.pages[key]
		for remainingBits := p.present; remainingBits != 0; remainingBits &= remainingBits - 1 {
			i := bits.TrailingZeros64(remainingBits)
			item := seqValue{seq: key*seqPageSize + uint64(i), value: p.values[i]}
			if p.sources != nil {
				item.logPosition = p.sources[i]
			}
			values = append(values, item)
		}
	}
	return values
}
