package dispatch

import "slices"

// maxWorkingReplicas is how many replicas a function's demand names, so that it fits in a bus message.
const maxWorkingReplicas = 100

// workingReplicas returns the replicas that have attempts in progress. The scaler does not stop them while callbacks
// are due, so those that are not ready, and may be draining, come first.
func (q *functionQueue) workingReplicas() []string {
	var ready, others []string
	for name := range q.slotsByReplica {
		if q.isReplicaReady(name) {
			ready = append(ready, name)
		} else {
			others = append(others, name)
		}
	}
	names := slices.Concat(others, ready)
	return names[:min(len(names), maxWorkingReplicas)]
}

// noteStoppingReplicas looks for replicas that leave service in f, the new state of q's function. The scaler gets a
// current report at once. Attempts keep the stop notice of their replica, which is gone when they time out.
func (a *assigner) noteStoppingReplicas(q *functionQueue, f Function) {
	if q.usedSlots > 0 && len(f.ReadyReplicas) < len(q.ReadyReplicas) {
		q.countsChanged = true
		a.demandReportUrgent = true
	}
	if len(f.StopNotices) == 0 {
		return
	}
	for _, att := range a.attempts {
		if att.functionQueue == q && att.stopNotice == "" {
			att.stopNotice = f.StopNotices[att.Replica]
		}
	}
}
