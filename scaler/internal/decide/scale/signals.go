package scale

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// memory is how far back calls are counted, and the longest time an average is taken over.
	memory = time.Minute
	// least is the shortest time an average is taken over.
	least = 5 * time.Second
	// beginning: before this time has been seen, there is no average.
	beginning = 500 * time.Millisecond
	// precision of what edges measure: eight calls that are open all the time may read as 8.001, and need no second replica.
	precision = 0.001
	// room is what a function keeps beyond what it needed, before it shrinks.
	room = 1.1
)

// sample is a reading of the counts. Arrived are calls that have begun or wait.
type sample struct {
	at         time.Time
	calls      Work
	deliveries Work
	parked     int
	queued     int
}

func (h *History) sample(now time.Time, c Counts) {
	h.now = sample{at: now, calls: c.Calls, deliveries: c.Deliveries, parked: c.Parked, queued: c.Queued}
	if n := len(h.samples); n > 0 && now.Sub(h.samples[n-1].at) < Look {
		return
	}
	old := 0 // the last one that is older than the memory is its beginning
	for old+1 < len(h.samples) && now.Sub(h.samples[old+1].at) >= memory {
		old++
	}
	h.samples = append(h.samples[:0], h.samples[old:]...)
	h.samples = append(h.samples, h.now)
}

// before is the newest sample that is at least as old as window, or the oldest one.
func (h *History) before(window time.Duration) sample {
	for i := len(h.samples) - 1; i > 0; i-- {
		if h.now.at.Sub(h.samples[i].at) >= window {
			return h.samples[i]
		}
	}
	return h.samples[0]
}

// load is what the calls of one kind need.
type load struct {
	window time.Duration // that was looked at; 0: too short a time has been seen
	busy   float64       // calls open at one time, on average
	soFar  float64       // seconds that a call has taken until now, where none has ended
	rate   float64       // calls that arrive in a second
	mean   float64       // seconds that a call takes; 0: none has ended yet
	open   int           // now, those that wait included
	// unknown says that the time of the average has not been seen yet; empty: it has.
	unknown string
}

// needed is how many calls have to be open at one time, so that none waits.
func (l load) needed() float64 {
	if l.mean == 0 {
		return max(l.busy, float64(l.open)) // each needs a place of its own until one of them has ended
	}
	return max(l.busy, l.rate*l.mean)
}

func (l load) words() string {
	switch {
	case l.mean == 0 && float64(l.open) > l.busy:
		return fmt.Sprintf("%d calls are open or wait, and none has ended yet", l.open)
	case l.rate*l.mean > l.busy:
		return fmt.Sprintf("%.4g calls/s × %.3g s", l.rate, l.mean)
	default:
		return fmt.Sprintf("%.4g calls open on average over %s", l.busy, l.window.Round(time.Second))
	}
}

func (l load) arriving() string {
	return fmt.Sprintf("%.4g calls/s on average over %s", l.rate, l.window.Round(time.Second))
}

// measure looks at one kind of calls. work and waits choose the kind. mean remembers how long its calls take, also while none ends.
func (h *History) measure(mean *float64, work func(sample) Work, waits func(sample) int) load {
	now := work(h.now)
	l := load{open: now.Open + waits(h.now)}
	ended := func(w Work) float64 { return float64(w.Begun) - float64(w.Open) }
	long := work(h.before(memory))
	if ended(now) > ended(long) {
		// Calls that are open have had half of their time, on average. So each beginning and each end counts for half a call.
		halves := ended(now) - ended(long) + float64(now.Begun) - float64(long.Begun)
		*mean = max((now.Busy-long.Busy).Seconds(), 0) / (halves / 2)
	}
	l.mean = *mean
	if l.mean == 0 && now.Open > 0 {
		l.soFar = max((now.Busy-long.Busy).Seconds(), 0) / float64(now.Open)
	}
	window := time.Duration(min(max(2*l.mean, least.Seconds()), memory.Seconds()) * float64(time.Second))
	from := h.before(window)
	seen := h.now.at.Sub(from.at)
	if seen < window || h.now.at.Sub(h.unknown) < window {
		l.unknown = "its calls have not been counted for long enough"
	}
	if seen < beginning {
		return l
	}
	then := work(from)
	l.window = seen
	l.busy = max((now.Busy-then.Busy).Seconds(), 0) / seen.Seconds()
	l.rate = max(float64(now.Begun)-float64(then.Begun)+float64(waits(h.now)-waits(from)), 0) / seen.Seconds()
	return l
}

func (h *History) signals(in Input) []Signal {
	var signals []Signal
	if t := in.Scale.Target; t != nil {
		all := h.measure(&h.mean, func(s sample) Work { return s.calls.plus(s.deliveries) }, func(s sample) int { return s.parked })
		unknown := cmp.Or(in.Unknown, all.unknown)
		if t.Concurrency > 0 {
			signals = append(signals, target("Concurrency", all.needed(), t.Concurrency, all.words, unknown))
		}
		if t.RequestsPerSecond > 0 {
			signals = append(signals, target("RequestsPerSecond", all.rate, t.RequestsPerSecond, all.arriving, unknown))
		}
		if t.QueueSeconds > 0 {
			signals = append(signals, h.queue(in, t.QueueSeconds))
		}
	}
	for _, reading := range in.Triggers {
		signals = append(signals, trigger(in, reading))
	}
	return signals
}

func (w Work) plus(other Work) Work {
	return Work{Begun: w.Begun + other.Begun, Open: w.Open + other.Open, Busy: w.Busy + other.Busy}
}

func target(name string, value, target float64, words func() string, unknown string) Signal {
	exact := value / target * (1 - precision)
	return Signal{
		Name: name, Metric: name, Value: value, Target: target, Replicas: ceil(exact), Keeps: ceil(exact * room), Unknown: unknown,
		Formula: func() string { return fmt.Sprintf("%s ÷ %.4g = %.3g replicas", words(), target, value/target) },
	}
}

// queue asks for as many replicas as serve the calls that are due within the target, while others arrive.
func (h *History) queue(in Input, seconds float64) Signal {
	l := h.measure(&h.meanDelivery, func(s sample) Work { return s.deliveries }, func(s sample) int { return s.queued })
	backlog := float64(in.Counts.Queued)
	mean := max(l.mean, l.soFar)
	places := l.rate*mean + backlog*mean/seconds
	words := func() string {
		return fmt.Sprintf("(%.4g calls/s + %.4g due ÷ %.4g s) × %.3g s", l.rate, backlog, seconds, mean)
	}
	if limit := float64(in.Parallel); limit > 0 && places > limit {
		places = limit
		unlimited := words
		words = func() string {
			return fmt.Sprintf("%s, of which NumberParallelRequest lets %d run at one time,", unlimited(), in.Parallel)
		}
	}
	s := target("QueueSeconds", places, float64(max(in.PerReplica, 1)), words, cmp.Or(in.Unknown, l.unknown))
	s.Value, s.Target = backlog, seconds
	if late := in.Counts.Oldest; late.Seconds() > seconds { // fewer replicas cannot be enough
		s.Keeps = max(s.Keeps, in.Current)
		formula := s.Formula
		s.Formula = func() string {
			return fmt.Sprintf("%s; the oldest call has waited for %s", formula(), late.Round(time.Second))
		}
	}
	return s
}

// trigger is the arithmetic of Kubernetes' HPA, on the number of replicas that was asked for.
func trigger(in Input, r Reading) Signal {
	t := r.Trigger
	s := Signal{Name: t.MetricName, Metric: t.MetricName, Value: r.Value, Target: t.Threshold, Unknown: r.Unknown}
	if s.Name == "" {
		s.Name = t.Query
	}
	switch {
	case s.Unknown != "":
	case !(t.Threshold > 0):
		s.Unknown = "its threshold is not above 0"
	case math.IsNaN(r.Value) || math.IsInf(r.Value, 0) || r.Value < 0:
		s.Unknown = fmt.Sprintf("its value is %v", r.Value)
	}
	if s.Unknown != "" {
		s.Value = 0
		s.Formula = func() string { return "" }
		return s
	}
	count, ratio := max(in.Current, 1), 0.0
	if t.MetricType == "Value" {
		ratio = r.Value / t.Threshold
		s.Replicas = ceil(float64(count) * r.Value / t.Threshold)
	} else {
		ratio = r.Value / (t.Threshold * float64(count))
		s.Replicas = ceil(r.Value / t.Threshold)
	}
	b := in.Scale.Behavior
	within := in.Current > 0 && ratio >= 1-b.ScaleDown.Tolerance && ratio <= 1+b.ScaleUp.Tolerance
	if within {
		s.Replicas = in.Current
	}
	if s.Replicas >= tooMany { // growing by policy until nothing else has room would cost all other functions, too
		s.Replicas, s.Unknown = 0, fmt.Sprintf("its value is %.4g, which asks for more than %d replicas", r.Value, tooMany)
		s.Formula = func() string { return "" }
		return s
	}
	s.Keeps, s.Unknown = s.Replicas, r.Partial
	s.Formula = func() string {
		words := fmt.Sprintf("%.4g ÷ %.4g", r.Value, t.Threshold)
		if t.MetricType == "Value" {
			words = fmt.Sprintf("%d replicas × %s", count, words)
		}
		if within {
			words += " is within the Tolerance"
		}
		return fmt.Sprintf("%s = %d replicas", words, s.Replicas)
	}
	return s
}

// Awake says which trigger wants a function to have replicas, and how many. What a function's own metrics do not say keeps nobody awake, for
// only a function that is awake says them. A source that cannot be read does.
func Awake(rules *function.Scale, current int, triggers []Reading) (by string, replicas int) {
	if rules.Suggest {
		return "", 0
	}
	for _, r := range triggers {
		if current == 0 && (!rules.ScaleFromZero || r.Trigger.Source == "") {
			continue
		}
		s := trigger(Input{Scale: rules, Current: current}, r)
		if r.Unknown != "" && r.Trigger.Source != "" && r.Trigger.Threshold > 0 {
			s.Replicas = current
		}
		if s.Replicas > replicas {
			by, replicas = s.Name, s.Replicas
		}
	}
	if most := rules.ReplicaMax; most != nil {
		replicas = min(replicas, *most)
	}
	return by, replicas
}
