package kube

import "sync"

// epochFence tells the requests of a former leader from those of the current one. The zero value is ready to use, and
// it is safe for concurrent use.
type epochFence struct {
	mu           sync.Mutex
	highestEpoch uint64 // highest fencing token seen in a request of a leading scaler
}

// recordAndReportStale records epoch, the fencing token of the requesting leader, and reports whether it
// is stale, that is, whether a higher one was seen before.
func (f *epochFence) recordAndReportStale(epoch uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	stale := epoch < f.highestEpoch
	f.highestEpoch = max(f.highestEpoch, epoch)
	return stale
}
