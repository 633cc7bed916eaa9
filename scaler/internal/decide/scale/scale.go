// Package scale is the autoscaler: it computes how many replicas an awake function should have, and why. It
// is pure: it takes call counts, earlier decisions and the time, and returns a replica count with its
// reasons.
//
// A decision has four steps, as in the Kubernetes HPA. Each signal (a field of the SlimFaas/Scale
// annotation's Target, or a trigger, which is a metric query with a threshold) recommends a count, and the
// highest wins. A stabilization window filters out brief changes. Policies limit the rate of change. Finally
// the count is clamped to the function's minimum and maximum. Incomplete data may raise the count but never
// lowers it.
//
// # The load
//
// The load is the average number of open calls over the last 5 seconds, or the arrival rate multiplied by the duration
// of a call if that is higher. For long calls, the average covers twice their duration, up to a minute. A function
// scales up at once to load ÷ target, rounded up. It scales down to the highest such count of the last 60 seconds, with
// 10% of headroom to prevent flapping, and not while calls are waiting for a replica or have been queued for longer
// than QueueSeconds.
//
// With SlimFaas/NumberParallelRequestPerPodSync, the load for Concurrency also counts the calls that wait for a
// replica, unless their backlog is brief or another replica would not help them. Until its first call has finished, a
// function counts every waiting call. With that limit and no ReplicaMax, it does so once a call has run, and the others
// have waited, for 5 seconds.
//
// For async calls, the load is (arrivals per second + due calls ÷ QueueSeconds) × the duration of a call. RateLimit and
// SlimFaas/NumberParallelRequest cap it.
package scale

import (
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// EvalInterval is how often an awake function is evaluated.
const EvalInterval = time.Second

// CallCounters holds the counters for one kind of call. Started and BusyTime are cumulative, and meaningful
// only as differences between readings.
type CallCounters struct {
	Started    uint64
	InProgress int
	// BusyTime is the total time that calls have spent on replicas, including calls that are still open.
	BusyTime time.Duration
}

// Counts holds one function's call counters at one moment, summed over all edges.
type Counts struct {
	SyncCalls          CallCounters // sync calls, including streams
	AsyncAndEventCalls CallCounters // async attempts and event deliveries
	WaitingForReplica  int
	Queued             int // calls in the queue that are due
	// OldestQueuedAge is how long the oldest queued call has waited.
	OldestQueuedAge time.Duration
}

// TriggerReading is the value of one trigger.
type TriggerReading struct {
	Trigger          function.Trigger
	Value            float64
	UnknownReason    string // why there is no value; empty if there is one
	IncompleteReason string // why the value may be too low, and so must not cause a scale-down
}

// Input holds the inputs of one decision.
type Input struct {
	Now   time.Time
	Rules *function.Scale
	// CurrentReplicas is the replica count requested from the orchestrator. It excludes terminating replicas and a
	// rollout's surge.
	CurrentReplicas int
	// MinReplicas is the minimum replica count while the function is awake.
	MinReplicas int
	// MaxAsyncCalls and MaxAsyncCallsPerReplica limit how many async calls run at once on the whole function
	// and on one replica.
	MaxAsyncCalls, MaxAsyncCallsPerReplica int
	// MaxSyncCalls and MaxSyncCallsPerReplica are the same for sync calls. Zero means no limit.
	MaxSyncCalls, MaxSyncCallsPerReplica int
	// HoldsBackCalls is true if calls wait for something that more replicas would not change, such as a dependency.
	HoldsBackCalls bool
	// RateLimit limits how often async calls start.
	RateLimit function.RateLimit
	Counts    Counts
	// IncompleteReason is why Counts is incomplete, or empty.
	IncompleteReason string
	Triggers         []TriggerReading
}

// Signal is the recommendation of one Target field or trigger.
type Signal struct {
	Name string
	// Metric is the signal's label in metrics: the Target field's name, or the trigger's MetricName, which
	// may be empty.
	Metric string
	Value  float64
	Target float64
	// Replicas is the recommended count.
	Replicas int
	// ScaleDownFloor is the lowest count that the signal allows scaling down to. It exceeds Replicas where a
	// measured value needs headroom.
	ScaleDownFloor int
	UnknownReason  string // why the value is missing or incomplete
	// Formula describes the calculation. It is a function because it is rarely needed.
	Formula func() string
}

// Limit is a rule that changed the recommended count. Name is the rule's name as users know it.
type Limit struct {
	Name     string
	Replicas int // after this rule
	Describe func() string
}

// Decision is a number of replicas and how it came about.
type Decision struct {
	RecommendedReplicas int // recommended by the signals
	Replicas            int // after applying the limits
	Signals             []Signal
	Limits              []Limit
	// Reason is stable as long as the count is.
	Reason string
	// ReevaluateAt is the latest time for the next evaluation.
	ReevaluateAt time.Time
}

// Decide evaluates one function. A caller that acts on the decision must call RecordChange. In Suggest mode,
// where decisions are only shown to users, Decide records the change itself.
func (h *History) Decide(in Input) Decision {
	if !in.Rules.Suggest {
		return h.evaluate(in)
	}
	if h.hasEvaluated {
		in.CurrentReplicas = h.lastSuggestedReplicas // as if every suggestion had been followed
	}
	d := h.evaluate(in)
	h.lastSuggestedReplicas = d.Replicas
	if d.Replicas != in.CurrentReplicas {
		h.RecordChange(in.Now, in.CurrentReplicas, d.Replicas, "suggested: "+d.Reason)
	}
	return d
}

func (h *History) evaluate(in Input) Decision {
	if !h.hasEvaluated {
		h.hasEvaluated = true
		// Treat the current count as a recommendation, since a previous leader may have had reasons for it.
		h.recordRecommendation(in.Now, in.CurrentReplicas, in.CurrentReplicas, in.Rules.Behavior)
	}
	h.addSample(in)
	if in.IncompleteReason != "" {
		h.lastIncompleteAt = in.Now
	}
	d := Decision{Signals: h.computeSignals(in), ReevaluateAt: in.Now.Add(EvalInterval)}
	scaleUpReplicas, scaleDownReplicas, allSignalsKnown, topSignal := 0, 0, true, ""
	for _, s := range d.Signals {
		if s.Replicas > scaleUpReplicas {
			scaleUpReplicas = s.Replicas
			topSignal = s.Name
		}
		scaleDownReplicas = max(scaleDownReplicas, s.ScaleDownFloor)
		allSignalsKnown = allSignalsKnown && s.UnknownReason == ""
	}
	d.RecommendedReplicas = scaleUpReplicas
	replicas := in.CurrentReplicas
	switch {
	case len(d.Signals) == 0:
		d.RecommendedReplicas = replicas
	case !allSignalsKnown && scaleDownReplicas < replicas:
		d.RecommendedReplicas = replicas
		d.addLimit("incomplete metrics", replicas, "the function may scale up, but not down, while metrics are missing")
	case in.Counts.WaitingForReplica > 0 && scaleDownReplicas < replicas:
		d.RecommendedReplicas = replicas
		d.addLimit("waiting calls", replicas, "%d calls are waiting for a replica", in.Counts.WaitingForReplica)
	default:
		h.recordRecommendation(in.Now, scaleUpReplicas, scaleDownReplicas, in.Rules.Behavior)
		replicas = h.applyStabilization(&d, in, scaleUpReplicas, scaleDownReplicas)
		replicas = h.applyPolicies(&d, in, replicas)
	}
	replicas = clampReplicas(&d, in, replicas)
	d.Replicas = replicas
	switch {
	case replicas > in.CurrentReplicas:
		d.Reason = fmt.Sprintf("%s requires %d replicas", topSignal, d.RecommendedReplicas)
	case replicas == 1 && in.CurrentReplicas > 1:
		d.Reason = "1 replica is enough for its load"
	case replicas == 1:
		d.Reason = "1 replica matches its load"
	case replicas < in.CurrentReplicas:
		d.Reason = fmt.Sprintf("%d replicas are enough for its load", replicas)
	default:
		d.Reason = fmt.Sprintf("%d replicas match its load", replicas)
	}
	if replicas != d.RecommendedReplicas && len(d.Limits) > 0 {
		d.Reason += ", limited by " + d.Limits[len(d.Limits)-1].Name
	}
	return d
}

func (d *Decision) addLimit(name string, replicas int, format string, values ...any) {
	d.Limits = append(d.Limits, Limit{
		Name:     name,
		Replicas: replicas,
		Describe: func() string {
			return fmt.Sprintf(format, values...)
		},
	})
}

func clampReplicas(d *Decision, in Input, replicas int) int {
	if replicaMax := in.Rules.ReplicaMax; replicaMax != nil && replicas > max(*replicaMax, in.MinReplicas) {
		replicas = max(*replicaMax, in.MinReplicas)
		d.addLimit("ReplicaMax", replicas, "at most %d replicas", *replicaMax)
	}
	if replicas < in.MinReplicas {
		replicas = in.MinReplicas
		d.addLimit("ReplicasAtStart", replicas, "an awake function has at least %d", replicas)
	}
	return replicas
}

// maxRecommendation caps a signal's replica count, so that a nonsensical value cannot overflow.
const maxRecommendation = 1_000_000

func ceilReplicas(x float64) int {
	if !(x < maxRecommendation) {
		return maxRecommendation
	}
	return max(int(math.Ceil(x)), 0)
}
