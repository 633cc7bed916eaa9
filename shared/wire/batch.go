package wire

// minBatchLimit is the lower bound of NextBatchLimit, because a small batch costs nearly as much as a larger
// one.
const minBatchLimit = 128

// NextBatchLimit returns the maximum number of queue operations for a sender's next batch. It divides the
// operations that are waiting or in flight evenly among MaxBatchesInFlight batches, up to MaxBatchOps each.
//
// If one batch took all waiting operations, their callers would get their results and submit again all at
// once, and the other batches would stay nearly empty. Client, leader, followers and disks would then take
// turns instead of working in parallel.
func NextBatchLimit(waiting, inFlight int) int {
	share := (waiting + inFlight + MaxBatchesInFlight - 1) / MaxBatchesInFlight
	return min(max(share, minBatchLimit), MaxBatchOps)
}
