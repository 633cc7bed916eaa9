package wire

// minBatchLimit is the lower bound of NextBatchLimit, because a small batch costs nearly as much as a larger
// one.
const minBatchLimit = 128

// NextBatchLimit returns the maximum number of operations for the next batch that a client sends to the
// queue's Raft leader. It divides the operations that are waiting or in flight evenly among
// MaxBatchesInFlight batches, up to MaxBatchOps each.
//
// Even batches keep the pipeline full. If one batch took all waiting operations, their callers would get
// their results and submit again all at once, and the other batches would stay nearly empty. The client, the
// leader, the Raft followers and the disks would then take turns instead of working in parallel.
func NextBatchLimit(waiting, inFlight int) int {
	share := (waiting + inFlight + MaxBatchesInFlight - 1) / MaxBatchesInFlight
	return min(max(share, minBatchLimit), MaxBatchOps)
}
