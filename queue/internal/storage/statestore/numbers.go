package statestore

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// numbered maps numbers to values. Places mostly lie close together, so it keeps them in pieces of consecutive numbers.
// A map with each number took four times as long, and its keys had to be sorted. nil values are values. The zero value
// is empty.
type numbered struct {
	pieces map[uint64]*piece // by number/pieceSize
	last   *piece            // the piece of the last put or get, and its key
	at     uint64
	size   int
}

const (
	pieceSize = 64
	// pieceBytes is about how much memory a piece takes.
	pieceBytes = pieceSize*24 + 64
	// sourceBytes is about how much more it takes if it has sources.
	sourceBytes = pieceSize * 16
)

type piece struct {
	known   uint64 // one bit for each value
	values  [pieceSize][]byte
	sources *[pieceSize]fsm.Source // nil: none has one
}

func (n *numbered) piece(number uint64) *piece {
	if at := number / pieceSize; n.last == nil || n.at != at {
		p := n.pieces[at]
		if p == nil {
			return nil
		}
		n.last, n.at = p, at
	}
	return n.last
}

// put stores a value, and where in the log it lies. grown is how much memory this took, in bytes.
func (n *numbered) put(number uint64, value []byte, source fsm.Source) (grown int) {
	p := n.piece(number)
	if p == nil {
		if n.pieces == nil {
			n.pieces = map[uint64]*piece{}
		}
		p = &piece{}
		at := number / pieceSize
		n.pieces[at] = p
		n.last, n.at = p, at
		grown = pieceBytes
	}
	i := number % pieceSize
	if p.known&(1<<i) == 0 {
		p.known |= 1 << i
		n.size++
	}
	p.values[i] = value
	if p.sources == nil && source != (fsm.Source{}) {
		p.sources = &[pieceSize]fsm.Source{}
		grown += sourceBytes
	}
	if p.sources != nil {
		p.sources[i] = source
	}
	return grown
}

func (n *numbered) get(number uint64) (value []byte, known bool) {
	p := n.piece(number)
	if p == nil {
		return nil, false
	}
	i := number % pieceSize
	return p.values[i], p.known&(1<<i) != 0
}

// sorted returns all values in the order of their numbers.
func (n *numbered) sorted() []seqValue {
	all := make([]seqValue, 0, n.size)
	for _, at := range slices.Sorted(maps.Keys(n.pieces)) {
		p := n.pieces[at]
		for left := p.known; left != 0; left &= left - 1 {
			i := bits.TrailingZeros64(left)
			next := seqValue{seq: at*pieceSize + uint64(i), value: p.values[i]}
			if p.sources != nil {
				next.source = p.sources[i]
			}
			all = append(all, next)
		}
	}
	return all
}
