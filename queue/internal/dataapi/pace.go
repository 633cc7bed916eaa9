package dataapi

import (
	"sync/atomic"
	"time"
)

const (
	// A piece is how many items one entry of the log removes. Calls wait behind at most one piece.
	smallPiece, largePiece = 48, 512
	// betweenPieces leaves the log and the processors to calls.
	betweenPieces = 15 * time.Millisecond
	// hurryFor is how long pieces are large after a write has found no room.
	hurryFor = 5 * time.Second
)

// pace says how quickly what is over is removed. Nobody can read such data, so removing is slow unless writes need the
// room. Safe for concurrent use.
type pace struct {
	changes atomic.Int64 // since the last piece
	refused atomic.Int64 // when a write has last found no room, in UTC milliseconds
}

// changed notes that an item may have been added.
func (p *pace) changed() { p.changes.Add(1) }

// noRoom notes that a write has found no room.
func (p *pace) noRoom(now time.Time) { p.refused.Store(now.UnixMilli()) }

// piece returns the size of the next piece, which keeps up with the writes since the last piece.
func (p *pace) piece(now time.Time) uint32 {
	changes := p.changes.Swap(0)
	if now.Sub(time.UnixMilli(p.refused.Load())).Abs() < hurryFor {
		return largePiece
	}
	return uint32(min(smallPiece+changes, largePiece)) //nolint:gosec // the size is at most largePiece
}
