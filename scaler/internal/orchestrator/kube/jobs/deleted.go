package jobs

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

// deletedRun is a run whose Job has been deleted before its pods.
type deletedRun struct {
	job, namespace string
	orphanedAt     time.Time
}

// recordDeletedRuns remembers and returns the runs of which a complete listing shows only the pods. The caller holds
// mu.
func (s *session) recordDeletedRuns(now time.Time) (runs []orchestrator.Run) {
	for name, pods := range s.pods {
		if s.kubeJobs[name] != nil {
			continue
		}
		for _, pod := range pods {
			s.deletedRuns[name] = deletedRun{
				job:        pod.Labels[podinfo.JobNameLabel],
				namespace:  pod.Namespace,
				orphanedAt: now.Add(podinfo.GarbageCollectionTimeout),
			}
		}
		if run, ok := s.updateDeletedRun(name); ok {
			runs = append(runs, run)
		}
	}
	return runs
}

// updateDeletedRun returns what remains of a run without a Job, and forgets the run once its pods have no address.
// The caller holds mu.
func (s *session) updateDeletedRun(name string) (run orchestrator.Run, ok bool) {
	deleted, ok := s.deletedRuns[name]
	identity := s.claims.Load().IdentityWithoutOwner(deleted.orphanedAt, s.podsOfRun(deleted.namespace, name)...)
	if !ok || identity.IsEmpty() {
		delete(s.deletedRuns, name)
		return run, false
	}
	return orchestrator.Run{
		Name:      name,
		Job:       deleted.job,
		Namespace: deleted.namespace,
		Identity:  identity,
		IsDeleted: true,
	}, true
}

// hasRun reports whether a run has a Job, or pods that have outlived it. The caller holds mu.
func (s *session) hasRun(name string) bool {
	_, isDeleted := s.deletedRuns[name]
	return isDeleted || s.kubeJobs[name] != nil
}
