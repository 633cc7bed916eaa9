package raftnode

import (
	"testing"
	"time"
)

// Restoring a backup loses the sequence numbers that were issued after it, which clients may still hold as
// ETags. Numbering therefore resumes above a floor derived from the clock. The floor must exceed every lost
// number, and stay below 2^53 so that JavaScript clients can represent it exactly.
func TestSequenceFloorExceedsLostNumbers(t *testing.T) {
	t.Parallel()
	const numbersPerSecond = 500_000
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	firstFloor := chooseSequenceFloor(7, now)
	for name, c := range map[string]struct {
		lastInBackup, highestLost uint64
		now                       time.Time
	}{
		"first restore":               {7, 1 << 40, now},
		"same backup a second later":  {7, firstFloor + numbersPerSecond, now.Add(time.Second)},
		"backup of a restored queue":  {firstFloor + 7, firstFloor + 60*numbersPerSecond, now.Add(time.Minute)},
		"clock behind the last floor": {firstFloor + 7, firstFloor + 86_400*numbersPerSecond, now.Add(-time.Hour)},
		"clock not set":               {7, 1 << 32, time.Time{}},
		"clock far ahead":             {7, 1 << 40, now.AddDate(7000, 0, 0)},
	} {
		if got := chooseSequenceFloor(c.lastInBackup, c.now); got <= c.highestLost || got >= 1<<53 {
			t.Errorf("%s: the floor is %d, want above %d and below 2^53", name, got, c.highestLost)
		}
	}
}
