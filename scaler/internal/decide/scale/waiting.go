package scale

import "fmt"

// waitingForSlot returns how many of the waiting calls more replicas would take.
func (in Input) waitingForSlot() int {
	switch {
	case in.HoldsBackCalls:
		return 0
	case in.MaxSyncCalls > 0:
		return min(in.Counts.WaitingForReplica, max(in.MaxSyncCalls-in.Counts.SyncCalls.InProgress, 0))
	}
	return in.Counts.WaitingForReplica
}

// concurrencyBehindLimit returns the load of a function that limits the sync calls of each replica, and a description
// of the figure. The limit caps the open calls, and callers that wait for each response arrive only as fast as they are
// served. Both averages then equal the present capacity, and only the waiting calls show that it is too low.
func (h *History) concurrencyBehindLimit(in Input) (concurrency float64, describe func() string) {
	l := h.measureLoad(&h.meanCallSeconds, sample.allCalls, func(s sample) int { return s.waitingForSlot })
	if l.meanCallSeconds == 0 && in.Rules.ReplicaMax != nil { // the first guess spares long calls a series of slow starts
		return l.neededConcurrency(), l.describeConcurrency
	}
	l.currentCalls = h.latestSample.allCalls().InProgress
	if l.meanCallSeconds == 0 {
		l.currentCalls = max(l.currentCalls, h.longFirstBurst())
	}
	running, waiting := h.lastingBacklog()
	// A target above the limit expects calls to wait. Doubling only the running ones might never add a replica.
	expectedPerRunning := max(in.Rules.Target.Concurrency/float64(in.MaxSyncCallsPerReplica), 1)
	doubled := 2 * max(float64(running), l.meanOpenCalls) * expectedPerRunning
	concurrency = min(float64(running+waiting), doubled)
	if waiting == 0 || concurrency <= l.neededConcurrency() {
		return l.neededConcurrency(), l.describeConcurrency
	}
	return concurrency, func() string {
		if concurrency < float64(running+waiting) {
			return fmt.Sprintf("%.4g calls (%d running and %d waiting, which at most double the load)",
				concurrency, running, waiting)
		}
		return fmt.Sprintf("%d calls (%d running and %d waiting)", running+waiting, running, waiting)
	}
}

// longFirstBurst returns how many calls have been running or waiting for minWindow, if one has been running that long.
// No call may have ended yet. Newer calls are left out, because a burst of short ones may follow a long one.
func (h *History) longFirstBurst() int {
	now := h.latestSample
	before := h.sampleBefore(minWindow)
	if now.at.Sub(before.at) < minWindow || before.allCalls().InProgress == 0 {
		return 0
	}
	return min(now.runningOrWaiting(), before.runningOrWaiting())
}

func (s sample) runningOrWaiting() int { return s.allCalls().InProgress + s.waitingForSlot }

// lastingBacklog returns how many calls have been running, and how many more waiting, at both ends of the last
// EvalInterval. It returns zeros for a backlog that will be gone within minWindow at its present pace: new replicas
// would come too late, and each that helps to work it off would double the load again.
func (h *History) lastingBacklog() (running, waiting int) {
	now := h.latestSample
	before := h.sampleBefore(EvalInterval)
	shrinkage := float64(before.runningOrWaiting() - now.runningOrWaiting())
	elapsed := max(now.at.Sub(before.at), EvalInterval)
	if float64(now.waitingForSlot) <= max(shrinkage*minWindow.Seconds()/elapsed.Seconds(), 0) {
		return 0, 0
	}
	running = min(now.allCalls().InProgress, before.allCalls().InProgress)
	return running, min(now.runningOrWaiting(), before.runningOrWaiting()) - running
}
