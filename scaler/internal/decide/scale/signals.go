package scale

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// maxWindow is how long samples are kept, and the longest averaging window.
	maxWindow = time.Minute
	// minWindow is the shortest averaging window.
	minWindow = 5 * time.Second
	// minObservation is how much time must be observed before there is any average.
	minObservation = 500 * time.Millisecond
	// measurementTolerance allows for measurement error: eight calls that are always open may read as 8.001, which must
	// not add a replica.
	measurementTolerance = 0.001
	// scaleDownHeadroom is the factor of spare capacity that must remain after a scale-down.
	scaleDownHeadroom = 1.1
)

// sample is a reading of the call counters.
type sample struct {
	at                 time.Time
	syncCalls          CallCounters
	asyncAndEventCalls CallCounters
	waitingForReplica  int
	waitingForSlot     int // see Input.waitingForSlot
	queued             int
}

func (s sample) allCalls() CallCounters { return s.syncCalls.plus(s.asyncAndEventCalls) }

func (h *History) addSample(in Input) {
	now := in.Now
	h.latestSample = sample{
		at:                 now,
		syncCalls:          in.Counts.SyncCalls,
		asyncAndEventCalls: in.Counts.AsyncAndEventCalls,
		waitingForReplica:  in.Counts.WaitingForReplica,
		waitingForSlot:     in.waitingForSlot(),
		queued:             in.Counts.Queued,
	}
	if n := len(h.samples); n > 0 && now.Sub(h.samples[n-1].at) < EvalInterval {
		return
	}
	expired := 0 // keep one sample older than maxWindow as the window's start
	for expired+1 < len(h.samples) && now.Sub(h.samples[expired+1].at) >= maxWindow {
		expired++
	}
	h.samples = append(h.samples[:0], h.samples[expired:]...)
	h.samples = append(h.samples, h.latestSample)
}

// sampleBefore returns the newest sample that is at least window old, or else the oldest sample.
func (h *History) sampleBefore(window time.Duration) sample {
	for i := len(h.samples) - 1; i > 0; i-- {
		if h.latestSample.at.Sub(h.samples[i].at) >= window {
			return h.samples[i]
		}
	}
	return h.samples[0]
}

// load is the measured load from one kind of call.
type load struct {
	window             time.Duration // the time averaged over; 0 if too little was observed
	meanOpenCalls      float64       // mean number of open calls
	meanOpenAgeSeconds float64       // mean age of the open calls, if none has ended yet
	callsPerSecond     float64       // arrivals per second
	meanCallSeconds    float64       // mean call duration; 0 if none has ended yet
	currentCalls       int           // calls open or waiting now
	// unknownReason is set if the averaging window has not been fully observed.
	unknownReason string
}

// neededConcurrency returns the concurrency at which no call has to wait.
func (l load) neededConcurrency() float64 {
	if l.meanCallSeconds == 0 {
		return max(l.meanOpenCalls, float64(l.currentCalls)) // until a duration is known, each call needs its own slot
	}
	return max(l.meanOpenCalls, l.callsPerSecond*l.meanCallSeconds)
}

func (l load) describeConcurrency() string {
	switch {
	case l.meanCallSeconds == 0 && float64(l.currentCalls) > l.meanOpenCalls:
		return fmt.Sprintf("%d calls are in flight or waiting, and none has finished yet", l.currentCalls)
	case l.callsPerSecond*l.meanCallSeconds > l.meanOpenCalls:
		return fmt.Sprintf("%.4g calls/s × %.3g s", l.callsPerSecond, l.meanCallSeconds)
	default:
		return fmt.Sprintf("%.4g calls in flight on average over %s", l.meanOpenCalls,
			userinput.FormatDuration(l.window.Round(time.Second)))
	}
}

func (l load) describeRate() string {
	return fmt.Sprintf("%.4g calls/s on average over %s", l.callsPerSecond,
		userinput.FormatDuration(l.window.Round(time.Second)))
}

// measureLoad computes the load from one kind of call. countersOf and waitingOf extract that kind's counters
// and its number of waiting calls from a sample. It updates *meanCallSeconds, which keeps its value while no
// call ends.
func (h *History) measureLoad(
	meanCallSeconds *float64, countersOf func(sample) CallCounters, waitingOf func(sample) int,
) load {
	latest := countersOf(h.latestSample)
	l := load{currentCalls: latest.InProgress + waitingOf(h.latestSample)}
	endedCalls := func(w CallCounters) float64 { return float64(w.Started) - float64(w.InProgress) }
	oldest := countersOf(h.sampleBefore(maxWindow))
	if endedCalls(latest) > endedCalls(oldest) {
		// Open calls are half done on average, so each start and each end counts as half a call.
		startsAndEnds := endedCalls(latest) - endedCalls(oldest) + float64(latest.Started) - float64(oldest.Started)
		*meanCallSeconds = max((latest.BusyTime-oldest.BusyTime).Seconds(), 0) / (startsAndEnds / 2)
	}
	l.meanCallSeconds = *meanCallSeconds
	if l.meanCallSeconds == 0 && latest.InProgress > 0 {
		l.meanOpenAgeSeconds = max((latest.BusyTime-oldest.BusyTime).Seconds(), 0) / float64(latest.InProgress)
	}
	window := time.Duration(min(max(2*l.meanCallSeconds, minWindow.Seconds()), maxWindow.Seconds()) * float64(time.Second))
	windowStart := h.sampleBefore(window)
	observedTime := h.latestSample.at.Sub(windowStart.at)
	if observedTime < window || h.latestSample.at.Sub(h.lastIncompleteAt) < window {
		l.unknownReason = "not enough call data yet"
	}
	if observedTime < minObservation {
		return l
	}
	startCounters := countersOf(windowStart)
	l.window = observedTime
	l.meanOpenCalls = max((latest.BusyTime-startCounters.BusyTime).Seconds(), 0) / observedTime.Seconds()
	l.callsPerSecond = max(float64(latest.Started)-float64(startCounters.Started)+
		float64(waitingOf(h.latestSample)-waitingOf(windowStart)), 0) / observedTime.Seconds()
	return l
}

func (h *History) computeSignals(in Input) []Signal {
	var signals []Signal
	if target := in.Rules.Target; target != nil {
		totalLoad := h.measureLoad(&h.meanCallSeconds, sample.allCalls, func(s sample) int { return s.waitingForReplica })
		unknownReason := cmp.Or(in.IncompleteReason, totalLoad.unknownReason)
		if target.Concurrency > 0 {
			concurrency := totalLoad.neededConcurrency()
			describe := totalLoad.describeConcurrency
			if in.MaxSyncCallsPerReplica > 0 {
				concurrency, describe = h.concurrencyBehindLimit(in)
			}
			signals = append(signals, targetSignal("Concurrency", concurrency, target.Concurrency, describe, unknownReason))
		}
		if target.RequestsPerSecond > 0 {
			signals = append(signals,
				targetSignal("RequestsPerSecond", totalLoad.callsPerSecond, target.RequestsPerSecond, totalLoad.describeRate,
					unknownReason))
		}
		if target.QueueSeconds > 0 {
			signals = append(signals, h.queueSignal(in, target.QueueSeconds))
		}
	}
	for _, reading := range in.Triggers {
		signals = append(signals, triggerSignal(in, reading))
	}
	return signals
}

func (w CallCounters) plus(other CallCounters) CallCounters {
	return CallCounters{
		Started:    w.Started + other.Started,
		InProgress: w.InProgress + other.InProgress,
		BusyTime:   w.BusyTime + other.BusyTime,
	}
}

func targetSignal(name string, value, target float64, describe func() string, unknownReason string) Signal {
	exactReplicas := value / target * (1 - measurementTolerance)
	return Signal{
		Name:           name,
		Metric:         name,
		Value:          value,
		Target:         target,
		Replicas:       ceilReplicas(exactReplicas),
		ScaleDownFloor: ceilReplicas(exactReplicas * scaleDownHeadroom),
		UnknownReason:  unknownReason,
		Formula: func() string {
			return fmt.Sprintf("%s ÷ %.4g = %.3g replicas", describe(), target, value/target)
		},
	}
}

// queueSignal recommends enough replicas to clear the backlog within targetSeconds while new calls keep
// arriving.
func (h *History) queueSignal(in Input, targetSeconds float64) Signal {
	l := h.measureLoad(&h.meanDeliverySeconds, func(s sample) CallCounters {
		return s.asyncAndEventCalls
	}, func(s sample) int {
		return s.queued
	})
	backlog := float64(in.Counts.Queued)
	callSeconds := max(l.meanCallSeconds, l.meanOpenAgeSeconds)
	neededConcurrency := l.callsPerSecond*callSeconds + backlog*callSeconds/targetSeconds
	describe := func() string {
		return fmt.Sprintf("(%.4g calls/s + %.4g due ÷ %.4g s) × %.3g s",
			l.callsPerSecond, backlog, targetSeconds, callSeconds)
	}
	if interval, _ := in.RateLimit.Interval(); interval > 0 && neededConcurrency > callSeconds/interval.Seconds() {
		neededConcurrency = callSeconds / interval.Seconds()
		describe = func() string { return fmt.Sprintf("RateLimit %s × %.3g s", in.RateLimit, callSeconds) }
	}
	if limit := float64(in.MaxAsyncCalls); limit > 0 && neededConcurrency > limit {
		neededConcurrency = limit
		describeUnlimited := describe
		describe = func() string {
			return fmt.Sprintf("%s, of which NumberParallelRequest allows %d at a time,",
				describeUnlimited(), in.MaxAsyncCalls)
		}
	}
	s := targetSignal("QueueSeconds", neededConcurrency, float64(max(in.MaxAsyncCallsPerReplica, 1)), describe,
		cmp.Or(in.IncompleteReason, l.unknownReason))
	s.Value = backlog
	s.Target = targetSeconds
	if oldestAge := in.Counts.OldestQueuedAge; oldestAge.Seconds() > targetSeconds {
		// The target is already missed, so do not scale down.
		s.ScaleDownFloor = max(s.ScaleDownFloor, in.CurrentReplicas)
		formula := s.Formula
		s.Formula = func() string {
			return fmt.Sprintf("%s; the oldest call has waited for %s", formula(),
				userinput.FormatDuration(oldestAge.Round(time.Second)))
		}
	}
	return s
}

// triggerSignal applies the formula of the Kubernetes HPA to a trigger's value and the requested replica
// count.
func triggerSignal(in Input, r TriggerReading) Signal {
	trigger := r.Trigger
	s := Signal{
		Name:          trigger.MetricName,
		Metric:        trigger.MetricName,
		Value:         r.Value,
		Target:        trigger.Threshold,
		UnknownReason: r.UnknownReason,
	}
	if s.Name == "" {
		s.Name = trigger.Query
	}
	switch {
	case s.UnknownReason != "":
	case !(trigger.Threshold > 0):
		s.UnknownReason = "its threshold is not above 0"
	case math.IsNaN(r.Value) || math.IsInf(r.Value, 0) || r.Value < 0:
		s.UnknownReason = fmt.Sprintf("its value is %v", r.Value)
	}
	if s.UnknownReason != "" {
		s.Value = 0
		s.Formula = func() string { return "" }
		return s
	}
	replicas, ratio := max(in.CurrentReplicas, 1), 0.0
	if trigger.MetricType == "Value" {
		ratio = r.Value / trigger.Threshold
		s.Replicas = ceilReplicas(float64(replicas) * r.Value / trigger.Threshold)
	} else {
		ratio = r.Value / (trigger.Threshold * float64(replicas))
		s.Replicas = ceilReplicas(r.Value / trigger.Threshold)
	}
	behavior := in.Rules.Behavior
	withinTolerance := in.CurrentReplicas > 0 && ratio >= 1-behavior.ScaleDown.Tolerance &&
		ratio <= 1+behavior.ScaleUp.Tolerance
	if withinTolerance {
		s.Replicas = in.CurrentReplicas
	}
	// Ignore an absurd value. Scaling towards it would take all capacity from the other functions.
	if s.Replicas >= maxRecommendation {
		s.Replicas = 0
		s.UnknownReason = fmt.Sprintf("its value is %.4g, which would require more than %d replicas",
			r.Value, maxRecommendation)
		s.Formula = func() string { return "" }
		return s
	}
	s.ScaleDownFloor = s.Replicas
	s.UnknownReason = r.IncompleteReason
	s.Formula = func() string {
		text := fmt.Sprintf("%.4g ÷ %.4g", r.Value, trigger.Threshold)
		if trigger.MetricType == "Value" {
			text = fmt.Sprintf("%d replicas × %s", replicas, text)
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
func TriggerDemand(rules *function.Scale, currentReplicas int, triggers []TriggerReading) (name string, replicas int) {
	if rules.Suggest {
		return "", 0
	}
	for _, r := range triggers {
		if currentReplicas == 0 && (!rules.ScaleFromZero || r.Trigger.Source == "") {
			continue
		}
		s := triggerSignal(Input{Rules: rules, CurrentReplicas: currentReplicas}, r)
		if r.UnknownReason != "" && r.Trigger.Source != "" && r.Trigger.Threshold > 0 {
			s.Replicas = currentReplicas
		}
		if s.Replicas > replicas {
			name = s.Name
			replicas = s.Replicas
		}
	}
	if replicaMax := rules.ReplicaMax; replicaMax != nil {
		replicas = min(replicas, *replicaMax)
	}
	return name, replicas
}
