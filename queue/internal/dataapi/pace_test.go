package dataapi

import (
	"testing"
	"time"
)

func TestRemovingIsSlowUnlessWritesNeedTheRoom(t *testing.T) {
	t.Parallel()
	var p pace
	now := time.UnixMilli(1_800_000_000_000)
	want := func(what string, changes int, after time.Duration, piece uint32) {
		t.Helper()
		for range changes {
			p.changed()
		}
		if got := p.piece(now.Add(after)); got != piece {
			t.Errorf("%s: a piece of %d, want %d", what, got, piece)
		}
	}
	want("without writes", 0, 0, smallPiece)
	want("beside 100 writes", 100, 0, smallPiece+100)
	want("after these writes", 0, 0, smallPiece)
	want("beside a flood", 100_000, 0, largePiece)
	p.noRoom(now)
	want("after a refusal", 0, hurryFor-time.Millisecond, largePiece)
	want("long after a refusal", 0, hurryFor, smallPiece)
	want("after the clock has jumped back", 0, -time.Hour, smallPiece)
}
