// Package decide computes how many replicas each function should have, and why. It is pure: it takes the
// state of all functions and the time, and returns decisions with explanations for users.
package decide

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// WakeTTL is how long a wake request alone keeps a function awake. It is long enough for the call behind it
// to appear in a load report.
const WakeTTL = 3 * time.Second

// defaultStartTimeout is how long replicas may take to become ready, unless the workload sets its own limit.
// The idle timeout starts when one is ready. A function that never gets ready is put to sleep after this
// time.
const defaultStartTimeout = 10 * time.Minute

// nextAttemptWindow keeps a function awake if a delayed call or retry is due within this time.
const nextAttemptWindow = 2 * time.Second

// Function is the state of one function at one moment. Spec is required; the zero value of every other field
// is safe.
type Function struct {
	Name string
	Spec *function.Specification
	// Broken is true if the annotations are invalid. The replicas are then left alone.
	Broken bool
	// Fixed is true if something else controls the replicas. FixedBy describes it; empty means debugUrl.
	Fixed   bool
	FixedBy string
	// Autoscaler names an external autoscaler, if any, that manages the replicas while there are some.
	// SlimFaas then only scales to and from zero.
	Autoscaler string

	// StoppedByUser is true if the function was stopped outside SlimFaas. Only its own calls, a wake or an
	// operator start it again; rules such as ReplicasMin do not.
	StoppedByUser bool
	// Finished is true if the function exited successfully and should stay stopped. Its dependents treat it
	// as ready. Only a call to it starts it, and only if the orchestrator cannot rule out that it is a
	// server.
	Finished bool

	Wanted int // replicas asked of the orchestrator
	Ready  int
	// Existing counts replicas in any state, including terminating ones.
	Existing int
	// ReadySince is when the first replica became ready. It is zero if none is ready or the change was not
	// observed.
	ReadySince time.Time
	// UnreadySince is when the function was first seen awake without a ready replica. It is zero if it has
	// one or is asleep.
	UnreadySince time.Time
	// StartTimeout is how long a start may take. Zero means defaultStartTimeout.
	StartTimeout time.Duration
	// StartFailure is why the orchestrator cannot schedule a replica, or empty.
	StartFailure string

	Open   OpenCalls
	Demand Demand

	// Scaling holds the autoscaler's inputs, or nil if the function is not autoscaled.
	Scaling *Scaling

	// Seen is when a function without history was first seen, or when it was last scaled up from zero. It
	// starts the idle timeout but wakes no other function.
	Seen time.Time
	// LastActive is the latest known activity, including the history stored in the queue.
	LastActive time.Time
	// LastReported is the latest activity reported to this scaler. Unlike stored history, it also wakes the
	// function's dependencies.
	LastReported time.Time
	// LastWake is when the last wake request arrived.
	LastWake time.Time
	// Deployed is when the pod template changed while the function slept. It is reset once the function has
	// run and gone back to sleep.
	Deployed time.Time
	// Paused is true while an operator holds the function at zero replicas. RaisedWhilePaused is true if
	// something started it anyway.
	Paused, RaisedWhilePaused bool
	// KeepAwake is the stage of an operator's request to keep every function awake.
	KeepAwake KeepAwake
	// Override is the replica count pinned by an operator, or nil.
	Override *Override
	// PutToSleep is the last time at which an operator kept it at zero replicas. Earlier activity of other functions
	// does not wake it.
	PutToSleep time.Time
}

// Scaling holds the measurements of a function with a Target or triggers.
type Scaling struct {
	History  *scale.History
	Counts   scale.Counts
	Unknown  string // why Counts is incomplete; empty if it is complete
	Triggers []scale.Reading
}

// Triggered returns the trigger that asks for the most replicas, and that number.
func (f *Function) Triggered() (trigger string, replicas int) {
	if f.Scaling == nil || f.Autoscaler != "" {
		return "", 0
	}
	return scale.TriggerDemand(f.Spec.Scale, f.Wanted, f.Scaling.Triggers)
}

// OpenCalls counts the calls in progress or waiting at all edges.
type OpenCalls struct {
	InFlight   int // sync calls with a replica
	Streams    int // of those, streaming or upgraded
	Pending    int // calls that wait for a replica
	Deliveries int // async attempts and event calls
}

// Any reports whether there is any open call.
func (o OpenCalls) Any() bool {
	return o.InFlight > 0 || o.Streams > 0 || o.Pending > 0 || o.Deliveries > 0
}

// Demand counts a function's async calls in the queue.
type Demand struct {
	Queued      uint64
	Running     uint64
	Awaiting    uint64    // for a callback
	Waiting     uint64    // for a retry or a delay
	NextAttempt time.Time // when the first Waiting call is due; zero if none
	DueSince    time.Time // when the oldest Queued call became due; zero if none or unknown
	// ConcurrencyLimit is the reduced number of concurrent calls for a function that reported being busy,
	// most recently with BusyStatus at BusyAt. Zero means the configured limit applies.
	ConcurrencyLimit, BusyStatus int
	BusyAt                       time.Time
}

// asyncCallsPerReplica returns how many queued calls one replica runs at once.
func (f *Function) asyncCallsPerReplica() int {
	configured := f.Spec.NumberParallelRequestPerPod
	if f.Demand.ConcurrencyLimit == 0 || f.Ready == 0 {
		return configured
	}
	return min(configured, max(1, f.Demand.ConcurrencyLimit/f.Ready))
}

// Override pins a number of replicas for a while.
type Override struct {
	Replicas int
	Until    time.Time
}

func (f *Function) effectiveStartTimeout() time.Duration {
	if f.StartTimeout > 0 {
		return f.StartTimeout
	}
	return defaultStartTimeout
}

// isVerifyingDeploy reports whether the function is to start, or was started, to show that a new pod template works.
func (f *Function) isVerifyingDeploy(now time.Time) bool {
	return f.Spec.WakeOnDeploy && !f.Deployed.IsZero() &&
		(f.Wanted > 0 || now.Before(f.Deployed.Add(f.effectiveStartTimeout())))
}

// isStartOverdue reports whether the start timeout has passed without a ready replica.
func (f *Function) isStartOverdue(now time.Time) bool {
	return f.Wanted > 0 && f.Ready == 0 && !f.UnreadySince.IsZero() &&
		!now.Before(f.UnreadySince.Add(f.effectiveStartTimeout()))
}

// StartCount is how many replicas a wake starts: ReplicasAtStart, but at least ReplicasMin and 1.
func StartCount(spec *function.Specification) int {
	if spec == nil {
		return 1
	}
	return max(spec.ReplicasAtStart, spec.ReplicasMin, 1)
}

// activeOverride returns the pinned replica count, clamped to the function's limits, if an override is in
// effect.
func (f *Function) activeOverride(now time.Time) (int, bool) {
	if f.Override == nil || !now.Before(f.Override.Until) {
		return 0, false
	}
	n := max(f.Override.Replicas, f.Spec.ReplicasMin, 0)
	if f.Spec.Scale != nil && f.Spec.Scale.ReplicaMax != nil {
		n = min(n, max(*f.Spec.Scale.ReplicaMax, f.Spec.ReplicasMin))
	}
	return n, true
}
