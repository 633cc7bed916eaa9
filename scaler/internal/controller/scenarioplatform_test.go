package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

const simulatedCrashInterval = 5 * time.Second

// simulatedWorkload is a function on a platform that behaves like Kubernetes. Unlike orchestratortest.Fake, it has no
// timers of its own, so that a scenario always takes the same course.
type simulatedWorkload struct {
	orchestrator.Workload
	startDelay, stopDelay, responseDelay time.Duration

	incarnations int
	dueAt        map[string]time.Time // the next change of each replica, by incarnation
	isChanged    bool                 // the scaler has not been told yet
	rolloutPod   string               // the incarnation of the extra pod of a rollout, until that is ready

	replicaLimit          int            // NumberParallelRequestPerPodSync, or zero
	slotsInHandover       map[string]int // by incarnation
	syncCalls, deliveries callCounter

	// By incarnation: when it first missed an event without an excuse, whether its drain is in its last step, and whether
	// that drain has asked for its stop.
	missedEventAt                 map[string]time.Time
	isInLastStep, isStopRequested map[string]bool
	// Likewise: whether its drain has taken an event, when its restart must have ended events, and all that it got.
	hasTakenEvent map[string]bool
	lastStepDueAt map[string]time.Time
	allDeliveries map[string][]*simulatedCall

	// Each of these disturbances lasts until its time.
	crashesUntil, unreachableUntil, busyUntil time.Time
	losesResponses                            bool // while it is unreachable, requests still take effect
}

func (w *simulatedWorkload) liveReplicas() []orchestrator.Replica {
	return slices.DeleteFunc(slices.Clone(w.Replicas), func(r orchestrator.Replica) bool {
		return r.Phase == orchestrator.TerminatingOrFailed || r.Instance == w.rolloutPod
	})
}

func (w *simulatedWorkload) hasReadyReplica() bool {
	return slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Phase == orchestrator.Ready })
}

func (w *simulatedWorkload) find(incarnation string) *orchestrator.Replica {
	i := slices.IndexFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Instance == incarnation })
	if i < 0 {
		return nil
	}
	return &w.Replicas[i]
}

func (w *simulatedWorkload) addReplica(readyIn time.Duration) *orchestrator.Replica {
	w.incarnations++
	id := strconv.Itoa(w.incarnations)
	name := w.Name + "-" + id
	if w.Kind == "StatefulSet" {
		name = fmt.Sprint(w.Name, "-", len(w.liveReplicas()))
	}
	w.Replicas = append(w.Replicas, orchestrator.Replica{
		Name:     name,
		Instance: id,
		Host:     "10.0.0.1",
		Ports:    []uint32{80},
		Phase:    orchestrator.Starting,
	})
	w.dueAt[id] = time.Now().Add(readyIn)
	w.isChanged = true
	return w.find(id)
}

func (w *simulatedWorkload) terminate(incarnation string) {
	w.find(incarnation).Phase = orchestrator.TerminatingOrFailed
	w.dueAt[incarnation] = time.Now().Add(w.stopDelay)
	if incarnation == w.rolloutPod {
		w.rolloutPod = ""
	}
}

// beginRollout adds a pod of a new version. It becomes ready after duration, or is stuck until it is removed then.
func (w *simulatedWorkload) beginRollout(duration time.Duration, isStuck bool) {
	if w.Kind == "StatefulSet" || w.rolloutPod != "" || !w.hasReadyReplica() {
		return
	}
	r := w.addReplica(duration)
	w.rolloutPod = r.Instance
	if isStuck {
		r.Phase = orchestrator.Pending
		r.FailsToStart = true
		r.Cause = function.CauseImageUnavailable
		r.Detail = "ImagePullBackOff"
	}
}

// advance makes the changes that are due.
func (w *simulatedWorkload) advance(now time.Time) {
	for _, id := range slices.Sorted(maps.Keys(w.dueAt)) {
		if now.Before(w.dueAt[id]) {
			continue
		}
		delete(w.dueAt, id)
		w.isChanged = true
		switch r := w.find(id); {
		case r.Phase == orchestrator.TerminatingOrFailed:
			w.Replicas = slices.DeleteFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Instance == id })
		case r.Cause == function.CauseImageUnavailable: // the rollout is undone
			w.terminate(id)
		case now.Before(w.crashesUntil):
			r.Phase = orchestrator.Pending
			r.Cause = function.CauseCrashed
			r.Detail = "CrashLoopBackOff"
			r.CrashCount++
			w.dueAt[id] = now.Add(simulatedCrashInterval)
		default:
			*r = orchestrator.Replica{
				Name:     r.Name,
				Instance: id,
				Host:     r.Host,
				Ports:    r.Ports,
				Phase:    orchestrator.Ready,
				WasReady: true,
			}
			if id == w.rolloutPod {
				w.terminate(w.liveReplicas()[0].Instance)
				w.rolloutPod = ""
			}
		}
	}
}

// snapshot returns what the platform's watch reports.
func (w *simulatedWorkload) snapshot() orchestrator.Workload {
	snapshot := w.Workload
	snapshot.Replicas = slices.Clone(w.Replicas)
	if w.rolloutPod != "" && w.hasReadyReplica() {
		snapshot.HasOnlyOldReady = true
		snapshot.StayAwakeReason = "its rollout is unfinished"
	}
	return snapshot
}

// setReplicas starts and stops replicas. s.mu must be held.
func (s *scenario) setReplicas(w *simulatedWorkload, count int, victims []string) {
	revision, _ := strconv.Atoi(string(w.Revision))
	w.Revision = orchestrator.Revision(strconv.Itoa(revision + 1))
	w.DesiredReplicas = count
	w.isChanged = true
	for live := w.liveReplicas(); len(live) > count; live = w.liveReplicas() {
		i := slices.IndexFunc(live, func(r orchestrator.Replica) bool { return slices.Contains(victims, r.Name) })
		if i < 0 || w.Kind == "StatefulSet" {
			i = len(live) - 1
		}
		if w.rolloutPod == "" || count == 0 { // during a rollout, Kubernetes may choose other pods than the victims
			s.checkStop(w, &live[i])
		}
		w.terminate(live[i].Instance)
	}
	if count == 0 && w.rolloutPod != "" {
		w.terminate(w.rolloutPod)
	}
	for len(w.liveReplicas()) < count {
		s.checkStart(w)
		w.addReplica(w.startDelay)
	}
}

// Scale implements orchestrator.Orchestrator.
func (s *scenario) Scale(_ context.Context, request orchestrator.ScaleRequest) (orchestrator.ScaleResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notef("%s request %+v", request.Function, request)
	w := s.workload(request.Function)
	current := func() orchestrator.ScaleResult {
		return orchestrator.ScaleResult{DesiredReplicas: w.DesiredReplicas, Revision: w.Revision}
	}
	for _, r := range w.liveReplicas() {
		if request.Replicas < w.DesiredReplicas && slices.Contains(request.Victims, r.Name) {
			w.isStopRequested[r.Instance] = true
		}
	}
	isUnreachable := time.Now().Before(w.unreachableUntil)
	switch {
	case isUnreachable && !w.losesResponses:
	case request.IfRevision != w.Revision:
		return current(), &orchestrator.ConflictError{Function: w.Name, Current: current()}
	case request.Replicas != w.DesiredReplicas:
		s.setReplicas(w, request.Replicas, request.Victims)
	}
	if isUnreachable {
		return orchestrator.ScaleResult{}, orchestrator.ErrUnreachable
	}
	return current(), nil
}

// WakeForLeader implements Waker.
func (s *scenario) WakeForLeader(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.workload(name); w.DesiredReplicas == 0 && !time.Now().Before(w.unreachableUntil) {
		s.notef("%s woken", name)
		s.setReplicas(w, s.workloadSet.Snapshot().Functions[name].Spec.ActiveReplicas(), nil)
	}
}

// LastWakes implements Waker.
func (s *scenario) LastWakes() map[string]time.Time { return s.lastWakeAt }

// Check implements IdleChecker.
func (s *scenario) Check(
	_ context.Context, name string, _ *orchestrator.Replica, _ *function.Specification,
) decide.IdleResult {
	if time.Now().Before(s.workload(name).busyUntil) {
		return decide.IdleResult{Outcome: decide.IdleBusy, Reason: "it is working"}
	}
	return decide.IdleResult{Outcome: decide.IdlePassed}
}
