// Package decide computes how many replicas each function should have, and why. It is pure: it takes the
// state of all functions and the time, and returns decisions with explanations for users.
//
// A schedule, WakeOnDeploy and wake-all start a member of an exclusive group only if the group is free.
package decide

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/shared/function"
)

// WakeTTL is how long a wake request alone keeps a function awake. It is long enough for the call behind it
// to appear in a load report.
const WakeTTL = 3 * time.Second

// DefaultStartTimeout is how long replicas may take to become ready, unless the workload sets its own limit.
// The idle timeout starts when one is ready. A function that never gets ready is put to sleep after this
// time.
const DefaultStartTimeout = 10 * time.Minute

// nextAttemptWindow keeps a function awake if a delayed call or retry is due within this time.
const nextAttemptWindow = 2 * time.Second

// Function is the state of one function at one moment. Spec is required; the zero value of every other field
// is safe.
type Function struct {
	Name string
	Spec *function.Specification // with the minimums of this moment; see Specification.At
	// Namespace scopes the name of its wake group. SharedActivity is nil unless it has a wake group and a TCP port.
	Namespace      string
	SharedActivity *SharedActivity
	// HasInvalidConfig is true if the annotations are invalid. The replicas are then left alone.
	HasInvalidConfig bool
	// ExternallyManaged is true if something else controls the replicas. ManagedBy describes it; empty means debugUrl.
	ExternallyManaged bool
	ManagedBy         string
	// ExternalAutoscaler names an external autoscaler, if any, that manages the replicas while there are some.
	// SlimFaas then only scales to and from zero.
	ExternalAutoscaler string

	// NameIsAmbiguous is true if a suggested command must qualify Name.
	NameIsAmbiguous bool

	// StoppedByUser is true if the function was stopped outside SlimFaas. Only a call, a wake or an operator
	// starts it again; rules such as ReplicasMin do not.
	StoppedByUser bool
	// KeptStoppedSince is the time of such a stop if nothing here may undo it, and otherwise zero.
	KeptStoppedSince time.Time
	// WasUndoingUserStop is the previous decision's UndoesUserStop.
	WasUndoingUserStop bool
	// WasAsleep is true if no replica was requested at the previous decision. A wake often precedes the next one.
	WasAsleep bool
	// RanToCompletion is true if the function ended by itself without an error and should stay stopped.
	// Its dependents treat it as ready. With StartsWhenCalled, its own calls and wakes start it again.
	RanToCompletion, StartsWhenCalled bool

	DesiredReplicas int // replicas asked of the orchestrator
	ReadyReplicas   int
	// ReadyFor names the dependents that need not wait for it although it is not ready. "*" stands for all.
	ReadyFor []string
	// FailedFor names the dependents that no longer wait for it because it has failed.
	FailedFor []string
	// ExistingReplicas counts replicas in any state, including terminating ones.
	ExistingReplicas int
	// ReadySince is when the first replica became ready. It is zero if none is ready, or if one was already
	// ready when this scaler began to lead.
	ReadySince time.Time
	// UnreadySince is when the function was first seen awake without a ready replica. It is zero if it has
	// one or is asleep.
	UnreadySince time.Time
	// StartTimeout is how long a start may take. Zero means DefaultStartTimeout.
	StartTimeout time.Duration
	// CallTimeout is its HttpTimeout, after which a call that is held back fails.
	CallTimeout time.Duration
	// BusyReason describes work in its replicas that the orchestrator reports, such as a `docker exec`, or is empty.
	BusyReason string
	// NeededByDeployment says why a deployment, such as a migration, needs it to stay awake, or is empty.
	NeededByDeployment string
	// StayAwakeReason is the orchestrator's reason why the idle timeout does not apply, or empty.
	StayAwakeReason string
	// BlockingReplica names an old replica that must exit before the function starts from zero, or is empty.
	BlockingReplica string
	// SetupError is the orchestrator's reason for HasInvalidConfig, if it has one.
	SetupError string
	// SchedulingFailure is why the orchestrator cannot schedule a replica, or empty.
	SchedulingFailure string

	OpenCalls  OpenCalls
	AsyncCalls AsyncCalls

	// AutoscalerInputs holds the autoscaler's inputs, or nil if the function is not autoscaled.
	AutoscalerInputs *AutoscalerInputs

	// DiscoveredOrStartedAt is when a function without history was first seen, or when it was last scaled up from zero. It
	// starts the idle timeout but wakes no other function.
	DiscoveredOrStartedAt time.Time
	// ScaledFromZeroAt is when this scaler last saw anyone scale it up from zero.
	ScaledFromZeroAt time.Time
	// LastKnownActivityAt is the later of LastObservedActivityAt and the activity time that earlier leaders
	// stored in the queue. It restarts the idle timeout.
	LastKnownActivityAt time.Time
	// LastObservedActivityAt is when this scaler last saw calls or other work for the function. Unlike the stored
	// activity time, it also wakes the function's dependencies.
	LastObservedActivityAt time.Time
	LastWakeRequestAt      time.Time
	// DeployedAt is when the pod template changed while the function slept. It is reset once the function has
	// run and gone back to sleep.
	DeployedAt time.Time
	// Paused is true while an operator holds the function at zero replicas. StartedWhilePaused is true if
	// something else, such as kubectl, started it anyway.
	Paused, StartedWhilePaused bool
	// PauseDeadline is when a pause stops waiting for async calls, or zero if it waits without limit.
	PauseDeadline time.Time
	// KeepAwakeStage is the stage of an operator's request to keep every function awake.
	KeepAwakeStage KeepAwakeStage
	// ReplicaOverride is the replica count pinned by an operator, or nil.
	ReplicaOverride *Override
	// FollowedOverride is the FollowsOverride of the previous decision.
	FollowedOverride bool
	// ForcedToSleepAt is the last time at which an operator kept the function at zero replicas. Earlier
	// activity of other functions does not wake it.
	ForcedToSleepAt time.Time
	// WaitedForDependencies is true if the previous decision had DepsBlockingStart.
	WaitedForDependencies bool
	// HeldByIdleCheck is true if the function's idle check held back the previous decision.
	HeldByIdleCheck bool
	// IdleStates has the idle check's state for each replica, in the order of their ordinals. It is empty if the
	// function has no idle check.
	IdleStates []ReplicaIdleState
	// NeededByJob is true if a job run depends on the function, and is in progress or waiting for its dependencies.
	// RunningJob names a job with such a run in progress, or is empty.
	NeededByJob bool
	RunningJob  string
	// StopsByOrdinal is true if the orchestrator always stops the highest ordinals first, as for a StatefulSet.
	StopsByOrdinal bool
	// NoScaleDownReason is why the replica count must never be lowered, or empty.
	NoScaleDownReason string
	// Turn is what Groups.Plan requires of the function, or nil. It is the only field that is set after NewEvaluator.
	Turn *Turn
	// Restart is the function's latest restart, or nil. RestartInput is required while that is running.
	Restart      *restart.Restart
	RestartInput *restart.Input
}

// AutoscalerInputs holds the measurements of a function that has a scaling target or metric triggers.
type AutoscalerInputs struct {
	History          *scale.History
	Counts           scale.Counts
	IncompleteReason string // why Counts is incomplete; empty if it is complete
	Triggers         []scale.TriggerReading
}

// HighestTriggerDemand returns the trigger that asks for the most replicas, and that number.
func (f *Function) HighestTriggerDemand() (trigger string, replicas int) {
	if f.AutoscalerInputs == nil || f.ExternalAutoscaler != "" {
		return "", 0
	}
	return scale.TriggerDemand(f.Spec.Scale, f.DesiredReplicas, f.AutoscalerInputs.Triggers)
}

// OpenCalls counts the calls in progress or waiting at all edges.
type OpenCalls struct {
	InFlight           int // sync calls that a replica is serving
	Streams            int // the InFlight calls that are streaming or upgraded
	Connections        int // open TCP connections, which the other fields include
	Standing           int // the InFlight calls that are WebSockets, event streams or other standing connections
	Silent             int // the Standing WebSockets and event streams on which nothing is being sent
	Admitted           int // the InFlight calls that were taken although new calls are held back
	EarlierRequests    int // the requests and deliveries from before new calls were held back
	ServedRequests     int // those that draining replicas have taken while they served everybody
	WaitingForReplica  int
	AsyncAndEventCalls int // async attempts and event deliveries in progress
}

// Any reports whether there is any open call.
func (o OpenCalls) Any() bool {
	return o.InFlight > 0 || o.Streams > 0 || o.WaitingForReplica > 0 || o.AsyncAndEventCalls > 0
}

// AsyncCalls counts a function's async calls in the queue, by state.
type AsyncCalls struct {
	Queued           uint64
	Running          uint64
	AwaitingCallback uint64    // accepted by the function with 202; the result has not been reported yet
	Delayed          uint64    // not due yet: waiting for a retry or a requested delay
	Abandoned        uint64    // the calls AwaitingCallback whose process has ended
	HeldBack         uint64    // the Delayed calls that wait for an ordering key or the rate
	RateLimited      uint64    // the HeldBack calls that wait only for the rate
	NextAttemptAt    time.Time // when the first Delayed call is due; zero if none
	OldestDueAt      time.Time // when the oldest Queued call became due; zero if none or unknown
	// ConcurrencyLimit is the reduced number of concurrent calls for a function that reported being busy.
	// Zero means that the configured limit applies. BusyStatus is the HTTP status of the last busy response,
	// and BusyAt its time.
	ConcurrencyLimit, BusyStatus int
	BusyAt                       time.Time
}

// OwedCallbacks returns how many callbacks the current replicas have yet to send. Only those delay a stop.
func (c AsyncCalls) OwedCallbacks() uint64 { return c.AwaitingCallback - c.Abandoned }

// asyncCallsPerReplica returns how many queued calls one replica runs at once.
func (f *Function) asyncCallsPerReplica() int {
	configured := f.Spec.NumberParallelRequestPerPod
	if f.AsyncCalls.ConcurrencyLimit == 0 || f.ReadyReplicas == 0 {
		return configured
	}
	return min(configured, max(1, f.AsyncCalls.ConcurrencyLimit/f.ReadyReplicas))
}

// Override pins a number of replicas for a while.
type Override struct {
	Replicas  int
	ExpiresAt time.Time
	Force     bool // replicas stop without passing their idle check
	// SleepRequestedAt is set if the override ends at the next call or wake. SleepID then tells it from later ones.
	SleepRequestedAt time.Time
	SleepID          int64
}

func (f *Function) effectiveStartTimeout() time.Duration {
	if f.StartTimeout > 0 {
		return f.StartTimeout
	}
	return DefaultStartTimeout
}

// isVerifyingDeploy reports whether the function is to start, or was started, to show that a new pod template works.
func (f *Function) isVerifyingDeploy(now time.Time) bool {
	return f.Spec.WakeOnDeploy && !f.DeployedAt.IsZero() &&
		(f.DesiredReplicas > 0 || now.Before(f.DeployedAt.Add(f.effectiveStartTimeout())))
}

// isStartOverdue reports whether the start timeout has passed without a ready replica.
func (f *Function) isStartOverdue(now time.Time) bool {
	return f.DesiredReplicas > 0 && f.ReadyReplicas == 0 && !f.UnreadySince.IsZero() &&
		!now.Before(f.UnreadySince.Add(f.effectiveStartTimeout()))
}

// activeOverride returns the pinned replica count, clamped to the function's limits, if an override is in
// effect.
func (f *Function) activeOverride(now time.Time) (int, bool) {
	if f.ReplicaOverride == nil || !now.Before(f.ReplicaOverride.ExpiresAt) {
		return 0, false
	}
	n := max(f.ReplicaOverride.Replicas, f.Spec.ReplicasMin, 0)
	if f.Spec.Scale != nil && f.Spec.Scale.ReplicaMax != nil {
		n = min(n, max(*f.Spec.Scale.ReplicaMax, f.Spec.ReplicasMin))
	}
	return n, true
}

// hasForcedOverride reports whether an operator has set f's replica count with --force.
func (f *Function) hasForcedOverride(now time.Time) bool {
	_, isPinned := f.activeOverride(now)
	return isPinned && f.ReplicaOverride.Force
}

// wasStartedAfterSleep reports whether f's override is that of `slimfaas sleep`, and f has been started since.
func (f *Function) wasStartedAfterSleep() bool {
	requestedAt := f.ReplicaOverride.SleepRequestedAt
	return !requestedAt.IsZero() && f.DiscoveredOrStartedAt.After(requestedAt)
}
