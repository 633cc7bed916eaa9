package dataapi

import (
	"testing"
	"time"
)

// The pacer decides how many expired items the next batch removes from the data store. Batches grow with the
// number of writes, and have the maximum size for a while after a write was refused because the store was
// full.
func TestExpiryIsSlowUnlessWritesNeedSpace(t *testing.T) {
	t.Parallel()
	var pacer expiryPacer
	now := time.UnixMilli(1_800_000_000_000)
	checkBatchSize := func(scenario string, writeCount int, elapsed time.Duration, want uint32) {
		t.Helper()
		for range writeCount {
			pacer.recordChange()
		}
		if got := pacer.startBatch(now.Add(elapsed)); got != want {
			t.Errorf("%s: batch size %d, want %d", scenario, got, want)
		}
	}
	checkBatchSize("without writes", 0, 0, minExpireBatchSize)
	checkBatchSize("after 100 writes", 100, 0, minExpireBatchSize+100)
	checkBatchSize("idle again", 0, 0, minExpireBatchSize)
	checkBatchSize("after a flood of writes", 100_000, 0, maxExpireBatchSize)
	pacer.recordStoreFull(now)
	checkBatchSize("after a refusal", 0, fastExpiryPeriod-time.Millisecond, maxExpireBatchSize)
	checkBatchSize("long after a refusal", 0, fastExpiryPeriod, minExpireBatchSize)
	checkBatchSize("after the clock has jumped back", 0, -time.Hour, minExpireBatchSize)
}
