package dataapi

import (
	"sync/atomic"
	"time"
)

const (
	// A batch is the number of expired items that one log entry removes. Calls wait behind at most one batch.
	minExpireBatch, maxExpireBatch = 48, 512
	// expireBatchPause leaves the log and the CPUs to calls between two batches.
	expireBatchPause = 15 * time.Millisecond
	// urgentPeriod is how long batches have the maximum size after a write has found the store full.
	urgentPeriod = 5 * time.Second
)

// expiryPacer decides how quickly expired items are removed. They are already invisible to readers, so
// removal is slow unless writes need the space. It is safe for concurrent use.
type expiryPacer struct {
	changes        atomic.Int64 // since the last batch
	lastFullUnixMs atomic.Int64 // when a write last found the store full
}

// recordChange notes that an item may have been added.
func (p *expiryPacer) recordChange() { p.changes.Add(1) }

// recordFull notes that a write has found the store full.
func (p *expiryPacer) recordFull(now time.Time) { p.lastFullUnixMs.Store(now.UnixMilli()) }

// nextBatchSize returns the size of the next batch, which is large enough to keep up with the writes since
// the last.
func (p *expiryPacer) nextBatchSize(now time.Time) uint32 {
	changes := p.changes.Swap(0)
	if now.Sub(time.UnixMilli(p.lastFullUnixMs.Load())).Abs() < urgentPeriod {
		return maxExpireBatch
	}
	return uint32(min(minExpireBatch+changes, maxExpireBatch)) //nolint:gosec // the size is at most maxExpireBatch
}
