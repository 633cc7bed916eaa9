package dataapi

import (
	"testing"
	"time"
)

func TestExpiryIsSlowUnlessWritesNeedSpace(t *testing.T) {
	t.Parallel()
	var p expiryPacer
	now := time.UnixMilli(1_800_000_000_000)
	checkBatch := func(what string, changes int, after time.Duration, want uint32) {
		t.Helper()
		for range changes {
			p.recordChange()
		}
		if got := p.nextBatchSize(now.Add(after)); got != want {
			t.Errorf("%s: batch size %d, want %d", what, got, want)
		}
	}
	checkBatch("without writes", 0, 0, minExpireBatch)
	checkBatch("after 100 writes", 100, 0, minExpireBatch+100)
	checkBatch("idle again", 0, 0, minExpireBatch)
	checkBatch("after a flood of writes", 100_000, 0, maxExpireBatch)
	p.recordFull(now)
	checkBatch("after a refusal", 0, urgentPeriod-time.Millisecond, maxExpireBatch)
	checkBatch("long after a refusal", 0, urgentPeriod, minExpireBatch)
	checkBatch("after the clock has jumped back", 0, -time.Hour, minExpireBatch)
}
