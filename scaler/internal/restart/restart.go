// Package restart replaces the replicas that a function had when an operator asked for it. A quarter at a time is
// drained, stopped and replaced while the rest serve calls. All stop at once if there is only one, or if the
// orchestrator chooses which replicas stop. The package is pure: Step takes the current state and returns the next.
//
// While scale-down is suspended, as it is for up to SCALER_VANISHED_EDGE_BLOCKS after an edge has disappeared, a
// restart waits and the old replicas keep serving.
//
// When all stop at once, new calls are held for the new replicas. A long download would hold them until they time out,
// so the old replicas go on serving sync calls until it has ended or reached the drain's limit. The price is that a
// long request which is taken in this period can still make held calls time out.
package restart

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/function"
)

// noBatch is the value of ReplicasAfterBatch between two batches.
const noBatch = -1

// Restart is the state of a function's latest restart. A nil *Restart means that there has been none.
type Restart struct {
	Status             Status
	FinalReplicas      int       // replica count at the end
	ReplicasAfterBatch int       // replica count once the current batch has stopped; negative between batches
	LastProgressAt     time.Time // when the last batch began or ended
	// KeepsAwake is true while the idle timeout waits for new replicas to start, because a sleep would hide a failure.
	KeepsAwake bool
	// AwaitsRollout is true while only pods of an earlier version are ready. Kubernetes would replace a single one with
	// more of that version, and all of them with pods that may never start.
	AwaitsRollout bool

	isReplacing bool // replicas are left to stop or to request
	isSuspended bool // all replicas are stopping for another reason, but that stop may still be cancelled
	allAtOnce   bool

	oldReplicas          []drain.Victim
	oldCountAtBatchStart int       // 0 before the first batch
	lastWaitingAt        time.Time // when a drain or a start was last in progress; both have their own limits
	startingSince        time.Time // zero unless new replicas are starting
	askedToStop          map[drain.Victim]bool
	earlierCrashes       map[drain.Victim]int // the crash counts of the old replicas
	crashedRuns          map[string][]string  // the incarnations of each new replica that were seen to crash
}

// Replica is one of the function's replicas, in any state.
type Replica struct {
	drain.Victim
	IsReady, IsPending, IsTerminating bool
	MayBeRunning                      bool // its processes may not have exited yet
	// Cause and Failure say why it is not ready, if that is known.
	Cause        function.Cause
	Failure      string
	CrashCount   int
	FailsToStart bool // the last attempt to start it failed
}

// Input is the state of the function at one moment.
type Input struct {
	Now             time.Time
	DesiredReplicas int // how many the orchestrator was asked for
	Replicas        []Replica
	Stopping        []drain.Victim // asked to stop; they may still be listed as running
	StartTimeout    time.Duration  // how long a new replica may take to become ready
	// CannotChooseVictims is true if the orchestrator decides which replicas stop.
	CannotChooseVictims bool
	// HasOnlyOldReady is true if a rollout is unfinished, and no replica of its version is ready.
	HasOnlyOldReady bool
	// KubectlTarget is how kubectl addresses the workload of that rollout, such as "deployment/web -n shop".
	KubectlTarget string
	// IsForced is true if the operator does not want to wait for anything.
	IsForced                              bool
	NoScaleDownReason, ReplicaCreateError string
	// StopError is why the orchestrator keeps failing to stop the drained replicas, or empty.
	StopError string
	// Drain is the function's drain or nil, and WaitingFor describes what delays it.
	Drain      *drain.Drain
	WaitingFor string
}

// Demand is what would be decided for the function without the restart.
type Demand struct {
	Replicas        int
	IsIdle          bool   // its idle timeout has passed
	StopsAll        bool   // it goes to sleep, hands over its group or is paused
	UnmanagedReason string // why SlimFaas does not scale it, or empty
	// HowToStopAll tells an operator how to stop all replicas, as in "run `slimfaas sleep shop`".
	HowToStopAll string
}

// New returns a restart that replaces oldReplicas, and ends with finalReplicas. A new leader uses it to continue the
// restart of its predecessor.
func New(now time.Time, finalReplicas int, oldReplicas []drain.Victim) *Restart {
	return &Restart{
		Status:             Status{State: Running, Wanted: finalReplicas},
		FinalReplicas:      finalReplicas,
		ReplicasAfterBatch: noBatch,
		LastProgressAt:     now,
		lastWaitingAt:      now,
		isReplacing:        true,
		oldReplicas:        oldReplicas,
		askedToStop:        map[drain.Victim]bool{},
		earlierCrashes:     map[drain.Victim]int{},
		crashedRuns:        map[string][]string{},
	}
}

// Begin returns a restart of the function's current replicas. If there are none, it only waits for those that may be
// about to start.
func Begin(in Input) *Restart {
	r := New(in.Now, in.DesiredReplicas, nil)
	for _, replica := range in.Replicas {
		if !replica.IsTerminating && !slices.Contains(in.Stopping, replica.Victim) {
			r.oldReplicas = append(r.oldReplicas, replica.Victim)
		}
		r.earlierCrashes[replica.Victim] = replica.CrashCount
	}
	r.isReplacing = r.FinalReplicas > 0 && len(r.oldReplicas) > 0
	r.allAtOnce = r.FinalReplicas == 1 || in.CannotChooseVictims
	return r
}

// Step advances a running restart. Once it has a result, the old replicas that remain keep serving.
func Step(previous *Restart, in Input, demand Demand) *Restart {
	r := new(*previous)
	r.oldReplicas = slices.Clone(r.oldReplicas)
	r.askedToStop = maps.Clone(r.askedToStop)
	r.earlierCrashes = maps.Clone(r.earlierCrashes)
	r.crashedRuns = maps.Clone(r.crashedRuns)
	r.followReplicas(in)
	replicas := r.classify(in)
	r.updateRolloutWait(in, replicas)
	r.updateStatus(in, demand, replicas)
	if r.KeepsAwake {
		demand = Demand{Replicas: in.DesiredReplicas}
	}
	r.isSuspended = demand.StopsAll
	if r.IsActive() {
		r.updateBatch(in, demand, replicas)
	}
	return r
}

// IsRunning reports whether the restart has no result yet. r may be nil.
func (r *Restart) IsRunning() bool { return r != nil && r.Status.State == Running }

// IsReplacing reports whether the restart has replicas left to stop or to request. r may be nil.
func (r *Restart) IsReplacing() bool { return r.IsRunning() && r.isReplacing }

// IsActive reports whether the restart decides the replica count. r may be nil.
func (r *Restart) IsActive() bool { return r.IsReplacing() && !r.isSuspended }

// Replaces reports whether the replica is an old one that has yet to be replaced. r may be nil.
func (r *Restart) Replaces(replica drain.Victim) bool {
	return r.IsReplacing() && slices.Contains(r.oldReplicas, replica)
}

// followReplicas notes which replicas were asked to stop. It keeps an old replica old if it crashes and starts again
// during a drain, because a healthy one would otherwise be stopped in its place.
func (r *Restart) followReplicas(in Input) {
	for _, id := range in.Stopping {
		r.askedToStop[id] = true
	}
	for _, replica := range in.Replicas {
		old := slices.IndexFunc(r.oldReplicas, func(id drain.Victim) bool {
			return id.Name == replica.Name && !r.askedToStop[id]
		})
		if r.isReplacing && in.Drain != nil && old >= 0 && !replica.IsReady {
			r.oldReplicas[old] = replica.Victim
			r.earlierCrashes[replica.Victim] = replica.CrashCount
		}
	}
}

// classifiedReplicas tells the old replicas from the new ones.
type classifiedReplicas struct {
	old, oldReady, newReady int
	awaitsStop              bool      // an old replica was asked to stop, and has not begun to
	awaitsExit              bool      // an old replica is shutting down
	unready                 []Replica // the new ones, and those of an awaited rollout
}

func (r *Restart) classify(in Input) (replicas classifiedReplicas) {
	for _, replica := range in.Replicas {
		// A replacement that cannot run gets no ID of its own from an agent.
		isReplacement := replica.IsPending && r.askedToStop[replica.Victim]
		isOld := slices.Contains(r.oldReplicas, replica.Victim) && !isReplacement
		switch {
		case replica.IsTerminating:
			replicas.awaitsExit = replicas.awaitsExit || (isOld && replica.MayBeRunning)
		case isOld:
			replicas.old++
			replicas.awaitsStop = replicas.awaitsStop || slices.Contains(in.Stopping, replica.Victim)
			if replica.IsReady {
				replicas.oldReady++
			} else if in.HasOnlyOldReady && !in.IsForced { // the rollout had created it before the restart began
				replicas.unready = append(replicas.unready, replica)
			}
		case replica.IsReady:
			replicas.newReady++
		case replica.CrashCount == 0 || replica.CrashCount != r.earlierCrashes[replica.Victim]:
			replicas.unready = append(replicas.unready, replica)
		}
	}
	return replicas
}

// updateRolloutWait begins or ends the wait for a rollout. That wait cancels a batch that has not stopped yet.
func (r *Restart) updateRolloutWait(in Input, replicas classifiedReplicas) {
	wasWaiting := r.AwaitsRollout
	r.AwaitsRollout = in.HasOnlyOldReady && (replicas.old == 0 || !in.IsForced)
	switch {
	case r.AwaitsRollout:
		r.ReplicasAfterBatch = noBatch
		r.oldCountAtBatchStart = 0
	case wasWaiting: // the failures of its pods are over
		r.Status.Cause = ""
		clear(r.crashedRuns)
	}
}

// updateBatch ends a batch whose replicas have stopped, and begins the next once their replacements are ready.
func (r *Restart) updateBatch(in Input, demand Demand, replicas classifiedReplicas) {
	requested := in.DesiredReplicas
	r.FinalReplicas = max(r.FinalReplicas, demand.Replicas)
	if demand.IsIdle {
		r.FinalReplicas = demand.Replicas
	}
	if r.ReplicasAfterBatch != noBatch && (requested <= r.ReplicasAfterBatch || replicas.old == 0) {
		r.ReplicasAfterBatch = noBatch
		r.LastProgressAt = in.Now
	}
	switch {
	case r.ReplicasAfterBatch != noBatch || requested < r.FinalReplicas:
	case replicas.old == 0:
		r.isReplacing = false
	case !r.AwaitsRollout && !replicas.awaitsStop && replicas.newReady >= requested-replicas.old:
		// No progress means that the orchestrator stopped other replicas instead of the old ones.
		r.allAtOnce = r.allAtOnce || (r.oldCountAtBatchStart > 0 && replicas.old >= r.oldCountAtBatchStart)
		r.oldCountAtBatchStart = replicas.old
		r.LastProgressAt = in.Now
		r.ReplicasAfterBatch = requested - min(replicas.old, max(requested/4, 1))
		if r.allAtOnce {
			r.ReplicasAfterBatch = 0
		}
	}
}
