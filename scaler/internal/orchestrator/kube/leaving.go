package kube

import "time"

// leaveDelay is how long the edges keep serving a former function, while kube-proxy and Ingress controllers learn
// that its Services lead to its pods.
const leaveDelay = 5 * time.Second

// delaysDeletion reports whether the sink must keep a workload that is no longer a function. If so, the workload is
// published again after leaveDelay. The caller holds mu.
func (s *watchSession) delaysDeletion(r workloadRef) bool {
	o := s.cluster.workloads[r]
	if o == nil || o.directAccessRefusal != "" || len(s.cluster.routing.byTarget[objectName{r.namespace, r.name}]) == 0 {
		return false
	}
	if deleteAt, isLeaving := s.cluster.leavingUntil[r]; isLeaving {
		return time.Now().Before(deleteAt)
	}
	s.cluster.leavingUntil[r] = time.Now().Add(leaveDelay)
	time.AfterFunc(leaveDelay, func() {
		s.applyChange(func() []workloadRef { return []workloadRef{r} }) // does nothing once the session has ended
	})
	return true
}
