package controller

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startTracker remembers a function's last failed start until a start succeeds or the function changes. The
// orchestrator forgets a failure together with the replica.
type startTracker struct {
	lastFailure *wire.FailedStart // replaced, never modified
	observed    *workload.Function
	// hasFailedSinceWake keeps a timeout from hiding the crash that led to it.
	hasFailedSinceWake bool
	// hasReplicaFailed is like hasFailedSinceWake, but only for a failure that the orchestrator has reported.
	hasReplicaFailed bool
	// isRefusing is true if lastFailure is about replicas that are running, and may yet open their port.
	isRefusing bool
}

// trackStarts updates the last failed start after a decision.
func (st *functionState) trackStarts(now time.Time, f *workload.Function) {
	st.starts.observe(now, f)
	if st.decision.HasStartTimedOut {
		st.starts.observeTimeout(now)
	}
	// Without a readiness probe, a pod with the wrong port is ready. Edges do not report on a draining one.
	if f.ReadyReplicas() == 0 || len(st.lastPublished.draining) > 0 {
		return
	}
	acceptsConnections := slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool {
		return r.Phase == orchestrator.Ready && !slices.Contains(st.load.RefusingReplicas, r.Name)
	})
	switch {
	case acceptsConnections && st.starts.isRefusing:
		st.starts.forget()
	case !acceptsConnections && !st.starts.isRefusing:
		st.starts.record(now, function.CausePortClosed, cmp.Or(st.unavailableReasons(f)...))
		st.starts.isRefusing = true
	}
}

// observe takes note of what has happened to the replicas since the last call.
func (s *startTracker) observe(now time.Time, f *workload.Function) {
	if s.observed == f {
		return
	}
	old := cmp.Or(s.observed, &workload.Function{})
	s.observed = f
	if s.lastFailure != nil && (hasChanged(old, f) || hasNewReadyReplica(old, f) || f.RanToCompletion) {
		s.forget()
	}
	if f.DesiredReplicas == 0 {
		s.hasFailedSinceWake = false
		s.hasReplicaFailed = false
		return
	}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Pending || !r.Cause.IsFailure() {
			continue
		}
		before := cmp.Or(findIncarnation(old, r), &orchestrator.Replica{})
		// One exit after a successful start is no failed start. It may even turn out to be a `podman stop`.
		isLoneExit := before.WasReady && r.CrashCount == 1
		if before.Cause != r.Cause && !isLoneExit {
			s.record(now, r.Cause, cmp.Or(r.Failure, r.Detail))
			s.hasReplicaFailed = true
		}
	}
	if f.ReplicaCreateError != "" && f.ReadyReplicas() == 0 && !s.hasFailedSinceWake {
		s.record(now, function.CauseCannotRun, f.ReplicaCreateError)
	}
}

// observeTimeout records what kept a replica from ever becoming ready.
func (s *startTracker) observeTimeout(now time.Time) {
	i := slices.IndexFunc(s.observed.Replicas, func(r orchestrator.Replica) bool {
		return !r.WasReady && r.Phase != orchestrator.TerminatingOrFailed
	})
	if i < 0 || s.hasFailedSinceWake {
		return
	}
	r := &s.observed.Replicas[i]
	cause := r.Cause
	if cause == "" || cause == function.CauseOther {
		cause = function.CauseStartTimeout
	}
	s.record(now, cause, cmp.Or(r.Detail, "it did not become ready in time"))
}

func (s *startTracker) record(now time.Time, cause function.Cause, detail string) {
	s.lastFailure = &wire.FailedStart{Cause: string(cause), Detail: detail, AtUnixMs: now.UnixMilli()}
	s.hasFailedSinceWake = true
	s.isRefusing = false
}

func (s *startTracker) forget() { *s = startTracker{observed: s.observed} }

// hasChanged reports whether the function's code or configuration has changed.
func hasChanged(old, f *workload.Function) bool {
	return old.TemplateHash != f.TemplateHash || old.ConfigID != f.ConfigID || !old.FirstSeenAt.Equal(f.FirstSeenAt) ||
		!reflect.DeepEqual(old.Spec, f.Spec)
}

// hasNewReadyReplica reports whether a replica has become ready.
func hasNewReadyReplica(old, f *workload.Function) bool {
	return slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool {
		before := findIncarnation(old, &r)
		return r.Phase == orchestrator.Ready && (before == nil || before.Phase != orchestrator.Ready)
	})
}

// findIncarnation returns the same process as r among the replicas of f, or nil.
func findIncarnation(f *workload.Function, r *orchestrator.Replica) *orchestrator.Replica {
	for i := range f.Replicas {
		if f.Replicas[i].Name == r.Name && f.Replicas[i].Instance == r.Instance {
			return &f.Replicas[i]
		}
	}
	return nil
}
