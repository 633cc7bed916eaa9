package scale

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// maxWindow is how long samples are kept, and the longest averaging window.
	maxWindow = time.Minute
	// minWindow is the shortest averaging window.
	minWindow = 5 * time.Second
	// minObservation is how much time must be observed before there is any average.
	minObservation = 500 * time.Millisecond
	// precision allows for measurement error: eight calls that are always open may read as 8.001, which must
	// not add a replica.
	precision = 0.001
	// scaleDownHeadroom is the factor of spare capacity that must remain after a scale-down.
	scaleDownHeadroom = 1.1
)

// sample is a reading of the call counters.
type sample struct {
	at         time.Time
	calls      Work
	deliveries Work
	pending    int
	queued     int
}

func (h *History) addSample(now time.Time, c Counts) {
	h.current = sample{at: now, calls: c.Calls, deliveries: c.Deliveries, pending: c.Pending, queued: c.Queued}
	if n := len(h.samples); n > 0 && now.Sub(h.samples[n-1].at) < EvalInterval {
		return
	}
	old := 0 // keep one sample older than maxWindow as the window's start
	for old+1 < len(h.samples) && now.Sub(h.samples[old+1].at) >= maxWindow {
		old++
	}
	h.samples = append(h.samples[:0], h.samples[old:]...)
	h.samples = append(h.samples, h.current)
}

// sampleBefore returns the newest sample that is at least window old, or else the oldest sample.
func (h *History) sampleBefore(window time.Duration) sample {
	for i := len(h.samples) - 1; i > 0; i-- {
		if h.current.at.Sub(h.samples[i].at) >= window {
			return h.samples[i]
		}
	}
	return h.samples[0]
}

// load is the measured load from one kind of call.
type load struct {
	window      time.Duration // the time averaged over; 0 if too little was observed
	busy        float64       // mean number of open calls
	openSeconds float64       // mean age of the open calls, if none has ended yet
	rate        float64       // arrivals per second
	meanSeconds float64       // mean call duration; 0 if none has ended yet
	open        int           // calls open or waiting now
	// unknown is set if the averaging window has not been fully observed.
	unknown string
}

// neededConcurrency returns the concurrency at which no call has to wait.
func (l load) neededConcurrency() float64 {
	if l.meanSeconds == 0 {
		return max(l.busy, float64(l.open)) // until a duration is known, each call needs its own slot
	}
	return max(l.busy, l.rate*l.meanSeconds)
}

func (l load) describeConcurrency() string {
	switch {
	case l.meanSeconds == 0 && float64(l.open) > l.busy:
		return fmt.Sprintf("%d calls are open or wait, and none has ended yet", l.open)
	case l.rate*l.meanSeconds > l.busy:
		return fmt.Sprintf("%.4g calls/s × %.3g s", l.rate, l.meanSeconds)
	default:
		return fmt.Sprintf("%.4g calls open on average over %s", l.busy, l.window.Round(time.Second))
	}
}

func (l load) describeRate() string {
	return fmt.Sprintf("%.4g calls/s on average over %s", l.rate, l.window.Round(time.Second))
}

// measureLoad computes the load from the kind of call that work and waiting select. It updates *mean, the
// mean call duration in seconds, which keeps its value while no call ends.
func (h *History) measureLoad(mean *float64, work func(sample) Work, waiting func(sample) int) load {
	now := work(h.current)
	l := load{open: now.Open + waiting(h.current)}
	ended := func(w Work) float64 { return float64(w.Begun) - float64(w.Open) }
	oldest := work(h.sampleBefore(maxWindow))
	if ended(now) > ended(oldest) {
		// Open calls are half done on average, so each start and each end counts as half a call.
		halves := ended(now) - ended(oldest) + float64(now.Begun) - float64(oldest.Begun)
		*mean = max((now.Busy-oldest.Busy).Seconds(), 0) / (halves / 2)
	}
	l.meanSeconds = *mean
	if l.meanSeconds == 0 && now.Open > 0 {
		l.openSeconds = max((now.Busy-oldest.Busy).Seconds(), 0) / float64(now.Open)
	}
	window := time.Duration(min(max(2*l.meanSeconds, minWindow.Seconds()), maxWindow.Seconds()) * float64(time.Second))
	from := h.sampleBefore(window)
	seen := h.current.at.Sub(from.at)
	if seen < window || h.current.at.Sub(h.lastIncomplete) < window {
		l.unknown = "its calls have not been counted for long enough"
	}
	if seen < minObservation {
		return l
	}
	then := work(from)
	l.window = seen
	l.busy = max((now.Busy-then.Busy).Seconds(), 0) / seen.Seconds()
	l.rate = max(float64(now.Begun)-float64(then.Begun)+float64(waiting(h.current)-waiting(from)), 0) / seen.Seconds()
	return l
}

func (h *History) computeSignals(in Input) []Signal {
	var signals []Signal
	if t := in.Scale.Target; t != nil {
		all := h.measureLoad(&h.meanCallSeconds, func(s sample) Work {
			return s.calls.plus(s.deliveries)
		}, func(s sample) int { return s.pending })
		unknown := cmp.Or(in.Unknown, all.unknown)
		if t.Concurrency > 0 {
			signals = append(signals,
				targetSignal("Concurrency", all.neededConcurrency(), t.Concurrency, all.describeConcurrency, unknown))
		}
		if t.RequestsPerSecond > 0 {
			signals = append(signals,
				targetSignal("RequestsPerSecond", all.rate, t.RequestsPerSecond, all.describeRate, unknown))
		}
		if t.QueueSeconds > 0 {
			signals = append(signals, h.queueSignal(in, t.QueueSeconds))
		}
	}
	for _, reading := range in.Triggers {
		signals = append(signals, triggerSignal(in, reading))
	}
	return signals
}

func (w Work) plus(other Work) Work {
	return Work{Begun: w.Begun + other.Begun, Open: w.Open + other.Open, Busy: w.Busy + other.Busy}
}

func targetSignal(name string, value, targetSignal float64, describe func() string, unknown string) Signal {
	exact := value / targetSignal * (1 - precision)
	return Signal{
		Name: name, Metric: name, Value: value, Target: targetSignal, Replicas: ceilReplicas(exact),
		ScaleDownFloor: ceilReplicas(exact * scaleDownHeadroom), Unknown: unknown,
		Formula: func() string {
			return fmt.Sprintf("%s ÷ %.4g = %.3g replicas", describe(), targetSignal, value/targetSignal)
		},
	}
}

// queueSignal recommends enough replicas to clear the backlog within the given seconds while new calls keep
// arriving.
func (h *History) queueSignal(in Input, seconds float64) Signal {
	l := h.measureLoad(&h.meanDeliverySeconds, func(s sample) Work { return s.deliveries }, func(s sample) int {
		return s.queued
	})
	backlog := float64(in.Counts.Queued)
	mean := max(l.meanSeconds, l.openSeconds)
	slots := l.rate*mean + backlog*mean/seconds
	describe := func() string {
		return fmt.Sprintf("(%.4g calls/s + %.4g due ÷ %.4g s) × %.3g s", l.rate, backlog, seconds, mean)
	}
	if limit := float64(in.Parallel); limit > 0 && slots > limit {
		slots = limit
		unlimited := describe
		describe = func() string {
			return fmt.Sprintf("%s, of which NumberParallelRequest lets %d run at one time,", unlimited(), in.Parallel)
		}
	}
	s := targetSignal("QueueSeconds", slots, float64(max(in.PerReplica, 1)), describe, cmp.Or(in.Unknown, l.unknown))
	s.Value, s.Target = backlog, seconds
	if late := in.Counts.Oldest; late.Seconds() > seconds { // fewer replicas cannot be enough
		s.ScaleDownFloor = max(s.ScaleDownFloor, in.Current)
		formula := s.Formula
		s.Formula = func() string {
			return fmt.Sprintf("%s; the oldest call has waited for %s", formula(), late.Round(time.Second))
		}
	}
	return s
}

// triggerSignal applies the formula of the Kubernetes HPA to a trigger's value and the requested replica
// count.
func triggerSignal(in Input, r Reading) Signal {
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
		s.Replicas = ceilReplicas(float64(count) * r.Value / t.Threshold)
	} else {
		ratio = r.Value / (t.Threshold * float64(count))
		s.Replicas = ceilReplicas(r.Value / t.Threshold)
	}
	b := in.Scale.Behavior
	withinTolerance := in.Current > 0 && ratio >= 1-b.ScaleDown.Tolerance && ratio <= 1+b.ScaleUp.Tolerance
	if withinTolerance {
		s.Replicas = in.Current
	}
	// Ignore an absurd value. Scaling towards it would take all capacity from the other functions.
	if s.Replicas >= maxRecommendation {
		s.Replicas = 0
		s.Unknown = fmt.Sprintf("its value is %.4g, which asks for more than %d replicas", r.Value, maxRecommendation)
		s.Formula = func() string { return "" }
		return s
	}
	s.ScaleDownFloor, s.Unknown = s.Replicas, r.Partial
	s.Formula = func() string {
		text := fmt.Sprintf("%.4g ÷ %.4g", r.Value, t.Threshold)
		if t.MetricType == "Value" {
			text = fmt.Sprintf("%d replicas × %s", count, text)
		}
		if withinTolerance {
			text += " is within the Tolerance"
		}
		return fmt.Sprintf("%s = %d replicas", text, s.Replicas)
	}
	return s
}

// TriggerDemand returns the trigger that asks for the most replicas, and that number. A missing value from
// the function's own metrics does not keep it awake, because only an awake function exposes them. An
// unreadable external source keeps the current count.
func TriggerDemand(rules *function.Scale, current int, triggers []Reading) (name string, replicas int) {
	if rules.Suggest {
		return "", 0
	}
	for _, r := range triggers {
		if current == 0 && (!rules.ScaleFromZero || r.Trigger.Source == "") {
			continue
		}
		s := triggerSignal(Input{Scale: rules, Current: current}, r)
		if r.Unknown != "" && r.Trigger.Source != "" && r.Trigger.Threshold > 0 {
			s.Replicas = current
		}
		if s.Replicas > replicas {
			name, replicas = s.Name, s.Replicas
		}
	}
	if replicaMax := rules.ReplicaMax; replicaMax != nil {
		replicas = min(replicas, *replicaMax)
	}
	return name, replicas
}
