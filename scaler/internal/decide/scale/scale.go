// Package scale is the autoscaler: it computes how many replicas an awake function should have, and why. It
// is pure: it takes call counts, earlier decisions and the time, and returns a replica count with its
// reasons.
//
// A decision has four steps, as in the Kubernetes HPA. Each signal (a Target field or a trigger) recommends a
// count, and the highest wins. A stabilization window filters out brief changes. Policies limit the rate of
// change. Finally the count is clamped to the function's minimum and maximum. Incomplete data may raise the
// count but never lowers it.
package scale

import (
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// EvalInterval is how often an awake function is evaluated.
const EvalInterval = time.Second

// Work holds cumulative counters for one kind of call. Begun and Busy are meaningful only as differences
// between readings.
type Work struct {
	Begun uint64
	Open  int
	// Busy is the total time that calls have spent on replicas, including calls that are still open.
	Busy time.Duration
}

// Counts holds one function's call counters at one moment, summed over all edges.
type Counts struct {
	Calls      Work // sync calls, including streams
	Deliveries Work // async attempts and event deliveries
	Pending    int  // calls that wait for a replica
	Queued     int  // calls in the queue that are due
	// Oldest is how long the oldest queued call has waited.
	Oldest time.Duration
}

// Reading is the value of one trigger.
type Reading struct {
	Trigger function.Trigger
	Value   float64
	Unknown string // why there is no value; empty if there is one
	Partial string // why the value may be too low, and so must not cause a scale-down
}

// Input holds the inputs of one decision.
type Input struct {
	Now   time.Time
	Scale *function.Scale
	// Current is the replica count requested from the orchestrator. It excludes terminating replicas and a
	// rollout's surge.
	Current int
	// Floor is the minimum replica count while the function is awake.
	Floor int
	// Parallel and PerReplica limit the concurrent queued calls of the function and of one replica.
	Parallel, PerReplica int
	Counts               Counts
	// Unknown is why Counts is incomplete, or empty.
	Unknown  string
	Triggers []Reading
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
	Unknown        string // why the value is missing or incomplete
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
	Wanted   int // recommended by the signals
	Replicas int // after applying the limits
	Signals  []Signal
	Limits   []Limit
	// Reason is stable as long as the count is.
	Reason string
	// Next is the latest time for the next evaluation.
	Next time.Time
}

// Decide evaluates one function. A caller that acts on the decision must call RecordChange.
func (h *History) Decide(in Input) Decision {
	if !in.Scale.Suggest {
		return h.evaluate(in)
	}
	if h.started {
		in.Current = h.suggested // as if every suggestion had been followed
	}
	d := h.evaluate(in)
	h.suggested = d.Replicas
	if d.Replicas != in.Current {
		h.RecordChange(in.Now, in.Current, d.Replicas, "suggested: "+d.Reason)
	}
	return d
}

func (h *History) evaluate(in Input) Decision {
	if !h.started {
		h.started = true
		// Treat the current count as a recommendation, since a previous leader may have had reasons for it.
		h.recordRecommendation(in.Now, in.Current, in.Current, in.Scale.Behavior)
	}
	h.addSample(in.Now, in.Counts)
	if in.Unknown != "" {
		h.lastIncomplete = in.Now
	}
	d := Decision{Signals: h.computeSignals(in), Next: in.Now.Add(EvalInterval)}
	up, down, known, topSignal := 0, 0, true, ""
	for _, s := range d.Signals {
		if s.Replicas > up {
			up, topSignal = s.Replicas, s.Name
		}
		down = max(down, s.ScaleDownFloor)
		known = known && s.Unknown == ""
	}
	d.Wanted = up
	n := in.Current
	switch {
	case len(d.Signals) == 0:
		d.Wanted = n
	case !known && down < n:
		d.Wanted = n
		d.addLimit("not everything is known", n, "what is missing may raise the number and never lowers it")
	case in.Counts.Pending > 0 && down < n:
		d.Wanted = n
		d.addLimit("waiting calls", n, "%d calls wait for a replica", in.Counts.Pending)
	default:
		h.recordRecommendation(in.Now, up, down, in.Scale.Behavior)
		n = h.applyStabilization(&d, in, up, down)
		n = h.applyPolicies(&d, in, n)
	}
	n = clampReplicas(&d, in, n)
	d.Replicas = n
	switch {
	case n > in.Current:
		d.Reason = fmt.Sprintf("%s asks for %d replicas", topSignal, d.Wanted)
	case n < in.Current:
		d.Reason = fmt.Sprintf("%d replicas are enough for its load", n)
	default:
		d.Reason = fmt.Sprintf("its load fits %d replicas", n)
	}
	if n != d.Wanted && len(d.Limits) > 0 {
		d.Reason += ", limited by " + d.Limits[len(d.Limits)-1].Name
	}
	return d
}

func (d *Decision) addLimit(name string, replicas int, format string, values ...any) {
	d.Limits = append(d.Limits, Limit{Name: name, Replicas: replicas, Describe: func() string {
		return fmt.Sprintf(format, values...)
	}})
}

func clampReplicas(d *Decision, in Input, n int) int {
	if replicaMax := in.Scale.ReplicaMax; replicaMax != nil && n > max(*replicaMax, in.Floor) {
		n = max(*replicaMax, in.Floor)
		d.addLimit("ReplicaMax", n, "ReplicaMax is %d", *replicaMax)
	}
	if n < in.Floor {
		n = in.Floor
		d.addLimit("ReplicasAtStart", n, "while it is awake it has at least %d", n)
	}
	return n
}

// maxRecommendation caps a signal's replica count, so that a nonsensical value cannot overflow.
const maxRecommendation = 1_000_000

func ceilReplicas(x float64) int {
	if !(x < maxRecommendation) {
		return maxRecommendation
	}
	return max(int(math.Ceil(x)), 0)
}
