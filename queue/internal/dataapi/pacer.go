package dataapi

import (
	"sync/atomic"
	"time"
)

const (
	// Bounds on the number of expired items that one Raft log entry removes. Async calls share the log, so
	// they wait behind at most one such batch.
	minExpireBatchSize, maxExpireBatchSize = 48, 512
	// expireBatchPause is the pause between two batches, which leaves the Raft log and the CPUs free for
	// async calls.
	expireBatchPause = 15 * time.Millisecond
	// fastExpiryPeriod is how long batches have the maximum size after a write has found the store full.
	fastExpiryPeriod = 5 * time.Second
)

// expiryPacer decides how quickly expired items (the values and files of the /data API) are removed. They are
// already invisible to readers, so removal is slow unless writes need the space. It is safe for concurrent
// use.
type expiryPacer struct {
	changesSinceLastBatch atomic.Int64
	lastFullUnixMs        atomic.Int64 // when a write last found the store full
}

// recordChange notes that an item or its expiry time has changed. Each change may leave one more item to
// remove, so it enlarges the next batch by one.
func (p *expiryPacer) recordChange() { p.changesSinceLastBatch.Add(1) }

// recordStoreFull notes that a write has found the store full.
func (p *expiryPacer) recordStoreFull(now time.Time) { p.lastFullUnixMs.Store(now.UnixMilli()) }

// startBatch returns the size of the next batch, which is large enough to keep up with the writes since
// the previous batch, and starts a new count of writes.
func (p *expiryPacer) startBatch(now time.Time) (size uint32) {
	changes := p.changesSinceLastBatch.Swap(0)
	if now.Sub(time.UnixMilli(p.lastFullUnixMs.Load())).Abs() < fastExpiryPeriod {
		return maxExpireBatchSize
	}
	// The conversion is safe, because the size is at most maxExpireBatchSize.
	return uint32(min(minExpireBatchSize+changes, maxExpireBatchSize))
}
