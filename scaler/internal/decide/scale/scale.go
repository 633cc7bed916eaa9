// Package scale says how many replicas a function that is awake should have, and why. Pure: counts of its calls, what was
// decided before, and the time go in; a number with its reasons comes out.
//
// A decision has four steps. Each signal asks for a number of replicas, and the highest number counts. A stabilisation
// window keeps a short change from counting. Policies limit how much changes within a time. At last come the least and the
// most replicas that the function allows. What is not known may raise the number and never lowers it.
package scale

import (
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Look is how often a function with calls is looked at.
const Look = time.Second

// Work counts calls of one kind since some moment in the past. Only the difference of two readings means something.
type Work struct {
	Begun uint64
	Open  int
	// Busy is time with a replica, summed over all calls, also over those that are open.
	Busy time.Duration
}

// Counts is what is known of the calls of one function at one moment, all edges together.
type Counts struct {
	Calls      Work // of callers who wait for the answer, streams included
	Deliveries Work // async attempts and calls of events
	Parked     int  // calls that wait for a replica
	Queued     int  // calls in the queue that are due
	// Oldest is for how long the first of them has waited.
	Oldest time.Duration
}

// Reading is the value of one trigger.
type Reading struct {
	Trigger function.Trigger
	Value   float64
	Unknown string // why there is no value; empty: there is one
	Partial string // why the value may be too low: it raises the number and never lowers it
}

// Input is everything that one decision looks at.
type Input struct {
	Now   time.Time
	Scale *function.Scale
	// Current is how many replicas the orchestrator was asked for. Replicas that end, or are one too many during a rollout, do not count.
	Current int
	// Floor is the least number of replicas while the function is awake.
	Floor int
	// Parallel and PerReplica are how many queued calls may run at one time: of the function, and on one replica.
	Parallel, PerReplica int
	Counts               Counts
	// Unknown says what is missing in Counts; empty: nothing.
	Unknown  string
	Triggers []Reading
}

// Signal is what one target or trigger asks for.
type Signal struct {
	Name string
	// Metric is its name in metrics: that of a member of Target, or the MetricName of a trigger. Empty: the trigger has none.
	Metric string
	Value  float64
	Target float64
	// Replicas that it asks for.
	Replicas int
	// Keeps is how many replicas it would not go below: more than Replicas where a measured value needs some room.
	Keeps   int
	Unknown string // why it has no value, or only a part of it
	// Formula is how the number came about, in words. Few people ask, and many functions are looked at.
	Formula func() string
}

// Limit is a rule that changed the number, by the name that its user knows.
type Limit struct {
	Name     string
	Replicas int // after this rule
	Words    func() string
}

// Decision is a number of replicas and how it came about.
type Decision struct {
	Wanted   int // what the signals ask for
	Replicas int // what the limits made of it
	Signals  []Signal
	Limits   []Limit
	// Reason stays the same while the number does.
	Reason string
	// Next is when to look again at the latest.
	Next time.Time
}

// Decide looks at one function. The caller tells History.Changed when it acts on the decision.
func (h *History) Decide(in Input) Decision {
	if !in.Scale.Suggest {
		return h.decide(in)
	}
	if h.began {
		in.Current = h.suggested // as if every suggestion had been followed
	}
	d := h.decide(in)
	h.suggested = d.Replicas
	if d.Replicas != in.Current {
		h.Changed(in.Now, in.Current, d.Replicas, "suggested: "+d.Reason)
	}
	return d
}

func (h *History) decide(in Input) Decision {
	if !h.began {
		h.began = true
		h.recommend(in.Now, in.Current, in.Current, in.Scale.Behavior) // who was there before had reasons that are not known here
	}
	h.sample(in.Now, in.Counts)
	if in.Unknown != "" {
		h.unknown = in.Now
	}
	d := Decision{Signals: h.signals(in), Next: in.Now.Add(Look)}
	up, down, known, by := 0, 0, true, ""
	for _, s := range d.Signals {
		if s.Replicas > up {
			up, by = s.Replicas, s.Name
		}
		down = max(down, s.Keeps)
		known = known && s.Unknown == ""
	}
	d.Wanted = up
	n := in.Current
	switch {
	case len(d.Signals) == 0:
		d.Wanted = n
	case !known && down < n:
		d.Wanted = n
		d.limit("not everything is known", n, "what is missing may raise the number and never lowers it")
	case in.Counts.Parked > 0 && down < n:
		d.Wanted = n
		d.limit("waiting calls", n, "%d calls wait for a replica", in.Counts.Parked)
	default:
		h.recommend(in.Now, up, down, in.Scale.Behavior)
		n = h.stabilise(&d, in, up, down)
		n = h.police(&d, in, n)
	}
	n = bound(&d, in, n)
	d.Replicas = n
	switch {
	case n > in.Current:
		d.Reason = fmt.Sprintf("%s asks for %d replicas", by, d.Wanted)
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

func (d *Decision) limit(name string, replicas int, words string, values ...any) {
	d.Limits = append(d.Limits, Limit{Name: name, Replicas: replicas, Words: func() string { return fmt.Sprintf(words, values...) }})
}

func bound(d *Decision, in Input, n int) int {
	if most := in.Scale.ReplicaMax; most != nil && n > max(*most, in.Floor) {
		n = max(*most, in.Floor)
		d.limit("ReplicaMax", n, "ReplicaMax is %d", *most)
	}
	if n < in.Floor {
		n = in.Floor
		d.limit("ReplicasAtStart", n, "while it is awake it has at least %d", n)
	}
	return n
}

// tooMany bounds what a signal can ask for: a value beyond it is a mistake somewhere, and must not overflow.
const tooMany = 1_000_000

func ceil(x float64) int {
	if !(x < tooMany) {
		return tooMany
	}
	return max(int(math.Ceil(x)), 0)
}
