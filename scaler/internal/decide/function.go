// Package decide says how many replicas each function should have, and why. Pure: a view of everything and the time go
// in, decisions with words come out.
package decide

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// WakeHolds is how long a wake that was heard keeps a function awake by itself: long enough for the caller behind it to
// show up in a load report.
const WakeHolds = 3 * time.Second

// startMost is how long the replicas of a function may take to become ready where nothing else is said. Its idle time begins when one of them
// is ready, and what never gets ready is put to sleep after this time.
const startMost = 10 * time.Minute

// nextTryHolds: a function is not put to sleep when one of its waiting calls is due within this time.
const nextTryHolds = 2 * time.Second

// Function is all that is known of one function at one moment. The zero value of every field is harmless.
type Function struct {
	Name string
	Spec *function.Specification
	// Broken: its annotations have problems; it is left as it is.
	Broken bool
	// Fixed: something else owns its replicas. FixedBy says what, in words; empty: its debugUrl.
	Fixed   bool
	FixedBy string
	// Autoscaler changes its replicas while there are any, and stands aside at 0: it is scaled to 0 and from 0 only. Empty: nothing does.
	Autoscaler string

	// StoppedByUser: somebody stopped it past SlimFaas. Only its own calls, a wake and an operator start it, nothing that follows from rules.
	StoppedByUser bool
	// Finished: it ended by itself and is to rest. It counts as ready for what depends on it, and nothing starts it but a call of its own,
	// where the orchestrator is not sure that it is no server.
	Finished bool

	Wanted int // replicas asked of the orchestrator
	Ready  int
	// Left is how many replicas there are in any state, those that are ending included.
	Left int
	// ReadySince is when the first of them became ready. Zero: none is, or it was before anybody looked.
	ReadySince time.Time
	// UnreadySince is since when it should have a ready replica and has none, as far as anybody looked. Zero: it has one, or sleeps.
	UnreadySince time.Time
	// StartsWithin is how long a start may take. 0: startMost.
	StartsWithin time.Duration
	// StartFailure says why the orchestrator cannot place a replica; empty: it can.
	StartFailure string

	Open   Open
	Demand Demand

	// Scaling is what its number of replicas follows; nil: nothing.
	Scaling *Scaling

	// Seen is the first sight of a function that has no history, or when it was last raised from 0: it keeps the function awake for its
	// timeout, and wakes nobody.
	Seen time.Time
	// LastActive is the newest end of activity known, history included. Zero: never.
	LastActive time.Time
	// LastLive is the newest activity an edge has reported: unlike history it also wakes functions that depend on this one.
	LastLive time.Time
	// Woken is when a wake was last heard.
	Woken time.Time
	// Deployed is when its pod template changed while it slept. Zero: it did not, or it has run and slept again since.
	Deployed time.Time
	// Paused: an operator holds it at zero replicas. RaisedWhilePaused: something has started it nevertheless.
	Paused, RaisedWhilePaused bool
	// KeepAwake says whether an operator keeps every function awake.
	KeepAwake KeepAwake
	// Override is what an operator asked for; nil: nothing.
	Override *Override
	// PutToSleep is the last time at which an operator kept it at zero replicas. Earlier activity of other functions
	// does not wake it.
	PutToSleep time.Time
}

// Scaling is what a function with a Target or triggers was seen to do.
type Scaling struct {
	History  *scale.History
	Counts   scale.Counts
	Unknown  string // what is missing in Counts; empty: nothing
	Triggers []scale.Reading
}

// Triggered says which trigger wants the function to have replicas, and how many.
func (f *Function) Triggered() (by string, replicas int) {
	if f.Scaling == nil || f.Autoscaler != "" {
		return "", 0
	}
	return scale.Awake(f.Spec.Scale, f.Wanted, f.Scaling.Triggers)
}

// Open is work under way or waiting at the edges, all edges together.
type Open struct {
	InFlight   int // sync calls with a replica
	Streams    int // of those, streaming or upgraded
	Parked     int // calls that wait for a replica
	Deliveries int // async attempts and event calls
}

// Any says whether there is any open work.
func (o Open) Any() bool { return o.InFlight > 0 || o.Streams > 0 || o.Parked > 0 || o.Deliveries > 0 }

// Demand is the work in the queue.
type Demand struct {
	Queued   uint64
	Running  uint64
	Awaiting uint64    // for a callback
	Waiting  uint64    // for a retry or a delay
	NextTry  time.Time // earliest waiting call; zero: none
	DueSince time.Time // oldest due call; zero: none, or it is not known
	// AtOnce is how many calls the function gets at once, since it said with BusyStatus that it is busy, last at
	// BusyAt. 0: as many as it asks for.
	AtOnce, BusyStatus int
	BusyAt             time.Time
}

// perReplica is how many queued calls a replica runs at once.
func (f *Function) perReplica() int {
	asked := f.Spec.NumberParallelRequestPerPod
	if f.Demand.AtOnce == 0 || f.Ready == 0 {
		return asked
	}
	return min(asked, max(1, f.Demand.AtOnce/f.Ready))
}

// Override pins a number of replicas for a while.
type Override struct {
	Replicas int
	Until    time.Time
}

// startsWithin is how long a start may take.
func (f *Function) startsWithin() time.Duration {
	if f.StartsWithin > 0 {
		return f.StartsWithin
	}
	return startMost
}

// triesRelease reports whether the function is to start, or was started, to show that a new pod template works.
func (f *Function) triesRelease(now time.Time) bool {
	return f.Spec.WakeOnDeploy && !f.Deployed.IsZero() && (f.Wanted > 0 || now.Before(f.Deployed.Add(f.startsWithin())))
}

// overdue says whether it should have been ready by now.
func (f *Function) overdue(now time.Time) bool {
	return f.Wanted > 0 && f.Ready == 0 && !f.UnreadySince.IsZero() && !now.Before(f.UnreadySince.Add(f.startsWithin()))
}

// StartCount is how many replicas a wake starts: ReplicasAtStart, but at least ReplicasMin and 1.
func StartCount(spec *function.Specification) int {
	if spec == nil {
		return 1
	}
	return max(spec.ReplicasAtStart, spec.ReplicasMin, 1)
}

func (f *Function) override(now time.Time) (int, bool) {
	if f.Override == nil || !now.Before(f.Override.Until) {
		return 0, false
	}
	n := max(f.Override.Replicas, f.Spec.ReplicasMin, 0)
	if f.Spec.Scale != nil && f.Spec.Scale.ReplicaMax != nil {
		n = min(n, max(*f.Spec.Scale.ReplicaMax, f.Spec.ReplicasMin))
	}
	return n, true
}
