package wire

// minBatchShare is the lower bound of BatchShare, because a small batch costs nearly as much as a larger one.
const minBatchShare = 128

// BatchShare returns the maximum number of operations for a sender's next batch: an even share of those
// waiting and in flight, up to MaxBatchOps.
//
// If a batch took everything that waits, its results would trigger as many new operations at once, and the
// other batches would stay nearly empty. Client, leader, followers and disks would then take turns instead of
// working in parallel.
func BatchShare(waiting, inFlight int) int {
	share := (waiting + inFlight + MaxBatchesInFlight - 1) / MaxBatchesInFlight
	return min(max(share, minBatchShare), MaxBatchOps)
}
