package dispatch

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// maxWorkingReplicas is how many replicas a function's demand names, so that it fits in a bus message.
const maxWorkingReplicas = 100

// workingReplicas returns the replicas that have attempts in progress. The scaler does not stop them while callbacks
// are due, so those that are not ready, and may be draining, come first. It leaves out and counts the abandoned
// attempts, which await the callback of a process that has ended. They stay open, because another may still send it.
func (q *functionQueue) workingReplicas() (names []string, abandoned uint64) {
	abandonedByReplica := map[string]int{}
	for att, instance := range q.formerInstances {
		if att.State == fsm.AwaitingCallback && att.holdsSlot && q.Instances[att.Replica] != instance {
			abandonedByReplica[att.Replica]++
			abandoned++
		}
	}
	var ready, others []string
	for name, slots := range q.slotsByReplica {
		if slots == abandonedByReplica[name] {
			continue
		}
		if q.isReplicaReady(name) {
			ready = append(ready, name)
		} else {
			others = append(others, name)
		}
	}
	names = slices.Concat(others, ready)
	return names[:min(len(names), maxWorkingReplicas)], abandoned
}

// noteStoppingReplicas looks for replicas that leave service in f, the new state of q's function. The scaler gets a
// current report at once. Attempts keep the stop notice of their replica, which is gone when they time out.
func (a *assigner) noteStoppingReplicas(q *functionQueue, f Function) {
	if q.usedSlots > 0 && len(f.ReadyReplicas) < len(q.ReadyReplicas) {
		q.countsChanged = true
		a.demandReportUrgent = true
	}
	a.noteEndedInstances(q, f)
	if len(f.StopNotices) == 0 {
		return
	}
	for _, att := range a.attempts {
		if att.functionQueue == q && att.stopNotice == "" {
			att.stopNotice = f.StopNotices[att.Replica]
		}
	}
}

// noteEndedInstances remembers the attempts whose process is missing from f, the new state of q's function.
func (a *assigner) noteEndedInstances(q *functionQueue, f Function) {
	hasEnded := func(name string) bool { return q.Instances[name] != "" && q.Instances[name] != f.Instances[name] }
	if !slices.ContainsFunc(slices.Collect(maps.Keys(q.slotsByReplica)), hasEnded) {
		return
	}
	q.countsChanged = true
	a.demandReportUrgent = true
	if q.formerInstances == nil {
		q.formerInstances = map[*attempt]string{}
	}
	lostByReplica := map[string][]*attempt{}
	for _, att := range a.attempts {
		if att.functionQueue == q && hasEnded(att.Replica) && q.formerInstances[att] == "" {
			q.formerInstances[att] = q.Instances[att.Replica]
			if att.stopNotice == "" {
				lostByReplica[att.Replica] = append(lostByReplica[att.Replica], att)
			}
		}
	}
	for replica, attempts := range lostByReplica {
		q.noteEndedProcess(replica, attempts)
	}
}
