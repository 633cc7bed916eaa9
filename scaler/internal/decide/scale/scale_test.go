package scale_test

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

var noon = time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)

// scriptStep advances the clock by afterSeconds, gives the trigger a value, and expects wantReplicas.
type scriptStep struct {
	afterSeconds int
	value        float64
	wantReplicas int
}

// TestPublishedExamplesOfTheHPA checks the examples from the Kubernetes documentation and KEP-853. Cases with
// a number such as J2 are ported from the tests of SlimFaas for .NET.
func TestPublishedExamplesOfTheHPA(t *testing.T) {
	t.Parallel()
	pods := func(n, seconds int) function.Policy {
		return function.Policy{Type: "Pods", Value: n, PeriodSeconds: seconds}
	}
	percent := func(n, seconds int) function.Policy {
		return function.Policy{Type: "Percent", Value: n, PeriodSeconds: seconds}
	}
	scaleUpBy := func(p ...function.Policy) function.Behavior {
		return function.Behavior{ScaleUp: function.ScaleDirection{Policies: p}}
	}
	scaleDownBy := func(selectPolicy string, windowSeconds int, p ...function.Policy) function.Behavior {
		return function.Behavior{
			ScaleDown: function.ScaleDirection{
				SelectPolicy:               selectPolicy,
				StabilizationWindowSeconds: windowSeconds,
				Policies:                   p,
			},
		}
	}
	tests := map[string]struct {
		metricType      string
		threshold       float64
		initialReplicas int
		behavior        function.Behavior
		steps           []scriptStep
	}{
		"twice the value, twice the replicas": {"Value", 100, 3, function.Behavior{}, []scriptStep{{0, 200, 6}}},
		"half the value, half the replicas":   {"Value", 100, 6, function.Behavior{}, []scriptStep{{0, 50, 3}}},
		"within the tolerance nothing changes": {"Value", 100, 20, function.Behavior{
			ScaleUp: function.ScaleDirection{Tolerance: 0.1},
		},
			[]scriptStep{{0, 109, 20}, {1, 111, 23}}},
		"80 to 10 by 4 pods or 10 % each time": {"AverageValue", 1, 80, scaleDownBy("Max", 0, pods(4, 60), percent(10, 60)),
			[]scriptStep{
				{0, 10, 72}, {60, 10, 64}, {60, 10, 57}, {60, 10, 51},
				{60, 10, 45}, {60, 10, 40}, {60, 10, 36}, {60, 10, 32},
			}},
		"as fast as possible: 900 % a minute": {"AverageValue", 1, 1, scaleUpBy(percent(900, 60)), []scriptStep{
			{0, 5000, 10}, {30, 5000, 10}, {30, 5000, 100}, {60, 5000, 1000},
			{60, 5000, 5000},
		}},
		"one pod in ten minutes": {"AverageValue", 1, 1, scaleUpBy(pods(1, 600)),
			[]scriptStep{{0, 10, 2}, {599, 10, 2}, {1, 10, 3}, {600, 10, 4}}},
		"Disabled never shrinks": {"AverageValue", 1, 10, scaleDownBy("Disabled", 0), []scriptStep{{0, 1, 10}, {600, 1, 10}}},
		"the highest of the last five minutes": {"AverageValue", 1, 10, scaleDownBy("", 300), []scriptStep{
			{0, 9, 10}, {100, 7, 10}, {100, 5, 10}, {100, 4, 7},
			{100, 4, 5},
		}},
		"J2: value at the threshold":    {"Value", 10, 5, function.Behavior{}, []scriptStep{{0, 10, 5}}},
		"J3: value above the threshold": {"Value", 10, 3, function.Behavior{}, []scriptStep{{0, 20, 6}}},
		"J4: value below the threshold": {"Value", 10, 10, function.Behavior{}, []scriptStep{{0, 5, 5}}},
		"J7, AverageValue":              {"AverageValue", 20, 2, function.Behavior{}, []scriptStep{{0, 100, 5}}},
		"J7, Value":                     {"Value", 20, 2, function.Behavior{}, []scriptStep{{0, 100, 10}}},
		"J10: the largest scale-up policy applies": {"Value", 10, 10, scaleUpBy(percent(50, 30), pods(3, 30)),
			[]scriptStep{{0, 30, 15}}},
		"J11: policies without a value": {"Value", 10, 10, scaleUpBy(percent(0, 30), pods(0, 30)),
			[]scriptStep{{0, 30, 10}}},
		"J14: the window delays a scale-down": {"Value", 10, 5, scaleDownBy("", 300),
			[]scriptStep{{0, 20, 10}, {10, 1, 10}, {390, 1, 1}}},
		"J19: down one pod at a time to zero": {"Value", 1, 3, scaleDownBy("", 0, pods(1, 15)),
			[]scriptStep{{0, 0, 2}, {30, 0, 1}, {30, 0, 0}}},
		"J20: a policy waits for its period": {"AverageValue", 20, 1, scaleUpBy(pods(1, 30)),
			[]scriptStep{{0, 100, 2}, {2, 100, 2}, {29, 100, 3}}},
		"J22: a Pods policy limits a scale-up": {"AverageValue", 1, 2, scaleUpBy(pods(3, 60)), []scriptStep{{0, 10, 5}}},
		"the smallest scale-down policy applies by default": {"AverageValue", 1, 80,
			scaleDownBy("", 0, pods(4, 60), percent(10, 60)),
			[]scriptStep{{0, 10, 76}}},
		"an absurd value is ignored": {"AverageValue", 1e-300, 3, scaleUpBy(pods(4, 15)),
			[]scriptStep{{0, 1e308, 3}, {60, 1e308, 3}}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var history scale.History
			now, current := noon, tt.initialReplicas
			trigger := function.Trigger{MetricType: tt.metricType, Query: "q", Threshold: tt.threshold}
			for i, step := range tt.steps {
				now = now.Add(time.Duration(step.afterSeconds) * time.Second)
				d := history.Decide(scale.Input{
					Now:             now,
					Rules:           &function.Scale{Behavior: tt.behavior},
					CurrentReplicas: current,
					Triggers:        []scale.TriggerReading{{Trigger: trigger, Value: step.value}},
				})
				if d.Replicas != step.wantReplicas {
					t.Fatalf("step %d: %d → %d, want %d (%s)", i, current, d.Replicas, step.wantReplicas, d.Reason)
				}
				if d.Replicas != current {
					history.RecordChange(now, current, d.Replicas, d.Reason)
				}
				current = d.Replicas
			}
		})
	}
}

// Cases J6 and J8 are ported from the tests of SlimFaas for .NET.
func TestHighestTriggerWins(t *testing.T) {
	t.Parallel()
	reading := func(value, threshold float64) scale.TriggerReading {
		return scale.TriggerReading{
			Trigger: function.Trigger{MetricType: "Value", Query: "q", Threshold: threshold},
			Value:   value,
		}
	}
	ten := 10
	for name, tt := range map[string]struct {
		replicaMax *int
		readings   []scale.TriggerReading
		want       int
	}{
		"J6: no more than ReplicaMax": {&ten, []scale.TriggerReading{reading(100, 1)}, 10},
		"J8: two triggers":            {nil, []scale.TriggerReading{reading(10, 10), reading(30, 10)}, 9},
		"J8: in the other order":      {nil, []scale.TriggerReading{reading(30, 10), reading(10, 10)}, 9},
	} {
		var history scale.History
		d := history.Decide(scale.Input{
			Now:             noon,
			Rules:           &function.Scale{ReplicaMax: tt.replicaMax},
			CurrentReplicas: 3,
			Triggers:        tt.readings,
		})
		if d.Replicas != tt.want {
			t.Errorf("%s: Replicas = %d, want %d", name, d.Replicas, tt.want)
		}
	}
}

// Missing trigger values and incomplete call counts may raise the replica count but never lower it.
func TestIncompleteDataNeverScalesDown(t *testing.T) {
	t.Parallel()
	reading := func(value float64, unknownReason string) scale.TriggerReading {
		return scale.TriggerReading{
			Trigger:       function.Trigger{MetricType: "Value", Query: "q", Threshold: 1},
			Value:         value,
			UnknownReason: unknownReason,
		}
	}
	for name, tt := range map[string]struct {
		readings []scale.TriggerReading
		want     int
	}{
		"a low value and a missing one":     {[]scale.TriggerReading{reading(0.2, ""), reading(0, "no data")}, 5},
		"a high value and a missing one":    {[]scale.TriggerReading{reading(2, ""), reading(0, "no data")}, 10},
		"NaN":                               {[]scale.TriggerReading{reading(math.NaN(), "")}, 5},
		"infinite":                          {[]scale.TriggerReading{reading(math.Inf(1), "")}, 5},
		"negative":                          {[]scale.TriggerReading{reading(-1, "")}, 5},
		"no triggers":                       {nil, 5},
		"a value of 0 is known, and counts": {[]scale.TriggerReading{reading(0, "")}, 0},
	} {
		var history scale.History
		d := history.Decide(scale.Input{Now: noon, Rules: &function.Scale{}, CurrentReplicas: 5, Triggers: tt.readings})
		if d.Replicas != tt.want {
			t.Errorf("%s: Replicas = %d, want %d", name, d.Replicas, tt.want)
		}
	}
	f := simulatedFunction{
		replicas:         5,
		incompleteReason: "edge-2 has not reported",
		scale:            parseScale(t, `{"Target":{"Concurrency":8}}`),
	}
	for range 200 {
		f.runSecond(1, 0)
	}
	if f.replicas != 5 {
		t.Errorf("replicas while one edge is silent = %d, want them to stay at 5", f.replicas)
	}
	for range 3 {
		f.runSecond(10, 80)
	}
	if f.replicas <= 5 {
		t.Errorf("replicas after the known load rose = %d, want more than 5", f.replicas)
	}
}

// An average may cause a scale-down only once its whole window has complete counts.
func TestGapInCountsIsNotLowLoad(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{
		replicas: 8,
		scale: parseScale(t,
			`{"Target":{"Concurrency":8},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":0}}}`),
	}
	f.incompleteReason = "edge-0 has not reported"
	for range 30 {
		f.runSecond(0, 0)
	}
	f.incompleteReason = ""
	for second := range 20 {
		f.runSecond(64, 64)
		if f.replicas < 8 {
			t.Fatalf("replicas for 64 calls, %d s after all is known = %d, want at least 8: %+v",
				second, f.replicas, f.lastDecision)
		}
	}
}

// A new leader must observe a full averaging window first, even if there is no stabilization window.
func TestNoScaleDownBeforeFullAveragingWindow(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{
		replicas: 8,
		scale: parseScale(t,
			`{"Target":{"Concurrency":8},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":0}}}`),
	}
	for second := range 5 {
		f.runSecond(8, 8)
		if f.replicas != 8 {
			t.Fatalf("replicas after %d s = %d, want them to stay at 8", second, f.replicas)
		}
	}
	f.runSecond(8, 8)
	if f.replicas == 8 {
		t.Errorf("replicas for 8 calls after 5 s = 8, want fewer: %+v", f.lastDecision)
	}
}

func parseScale(t *testing.T, text string) *function.Scale {
	t.Helper()
	spec, problems := function.Parse("f", map[string]string{"SlimFaas/Scale": text})
	if problems.Err() != nil {
		t.Fatalf("parsing SlimFaas/Scale %q failed: %v", text, problems.Err())
	}
	return spec.Scale
}

// simulatedFunction simulates a function whose replica count follows every decision.
type simulatedFunction struct {
	scale            *function.Scale
	incompleteReason string
	history          scale.History
	elapsed          time.Duration
	replicas         int
	counts           scale.Counts
	lastDecision     scale.Decision
}

// runSecond simulates one second in which openCalls are in progress, and finishedCalls end and are replaced.
func (f *simulatedFunction) runSecond(finishedCalls, openCalls int) {
	f.elapsed += time.Second
	f.counts.SyncCalls.Started += uint64(max(finishedCalls+openCalls-f.counts.SyncCalls.InProgress, 0))
	f.counts.SyncCalls.InProgress = openCalls
	f.counts.SyncCalls.BusyTime += time.Duration(openCalls) * time.Second
	f.decide()
}

func (f *simulatedFunction) decide() {
	now := noon.Add(f.elapsed)
	f.lastDecision = f.history.Decide(scale.Input{
		Now:                     now,
		Rules:                   f.scale,
		CurrentReplicas:         f.replicas,
		MinReplicas:             1,
		Counts:                  f.counts,
		IncompleteReason:        f.incompleteReason,
		MaxAsyncCalls:           100,
		MaxAsyncCallsPerReplica: 10,
	})
	if f.lastDecision.Replicas != f.replicas {
		f.history.RecordChange(now, f.replicas, f.lastDecision.Replicas, f.lastDecision.Reason)
	}
	f.replicas = f.lastDecision.Replicas
}

// expectScaledTo checks the replica count, and a part of the formula that explains it.
func (f *simulatedFunction) expectScaledTo(t *testing.T, wantReplicas int, wantInFormula string) {
	t.Helper()
	formula := f.lastDecision.Signals[0].Formula()
	if f.replicas != wantReplicas {
		t.Errorf("replicas = %d (%s), want %d", f.replicas, formula, wantReplicas)
	}
	if !strings.Contains(formula, wantInFormula) {
		t.Errorf("Formula() = %q, want it to contain %q", formula, wantInFormula)
	}
}

func TestConcurrencyTargetAndFormula(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{replicas: 1, scale: parseScale(t, `{"Target":{"Concurrency":8}}`)}
	for range 100 {
		f.runSecond(8, 8)
	}
	if f.replicas != 1 {
		t.Errorf("replicas for 8 calls at 8 each = %d, want 1", f.replicas)
	}
	f.runSecond(8, 36)
	for range 5 {
		f.runSecond(36, 36)
	}
	f.expectScaledTo(t, 5, "÷ 8 = 4.")
	for range 59 {
		f.runSecond(8, 8)
	}
	if f.replicas != 5 {
		t.Errorf("replicas 59 s after the load fell = %d, want 5 until a minute is over", f.replicas)
	}
	for range 10 {
		f.runSecond(8, 8)
	}
	if f.replicas != 2 {
		t.Errorf("replicas 69 s after the load fell = %d, want 2 for 8 calls plus headroom", f.replicas)
	}
	if changes := f.history.Changes(); changes[len(changes)-1].To != 2 {
		t.Errorf("Changes() = %+v, want the last to go to 2 replicas", changes)
	}
}

// When the load rises tenfold, the autoscaler must neither overshoot nor use more pod time than Knative's
// algorithm. This is a short version of `make bench-scale`.
func TestTenfoldLoadDoesNotOvershoot(t *testing.T) {
	t.Parallel()
	for _, traceIndex := range []int{0, 2} {
		trace := traces[traceIndex]
		trace.durationSeconds = 400
		ours, knative := simulate(trace, 1, 1, ourAlgorithm(trace)), simulate(trace, 1, 2, knativeAlgorithm(trace))
		if ours.podSeconds > knative.podSeconds {
			t.Errorf("%s: pod seconds = %.1f, want at most Knative's %.1f", trace.name, ours.podSeconds, knative.podSeconds)
		}
		neededReplicas := 500 * 0.2 / targetConcurrency
		if low, high := int(neededReplicas), int(2.5*neededReplicas); ours.maxReplicas < low || ours.maxReplicas > high {
			t.Errorf("%s: peak replicas = %d, want %d to %d", trace.name, ours.maxReplicas, low, high)
		}
	}
}

func TestQueueSeconds(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{replicas: 1, scale: parseScale(t, `{"Target":{"QueueSeconds":10}}`)}
	f.counts.Queued = 1000
	for range 10 { // ten calls run, each takes half a second: 20 end in a second, and as many arrive
		f.elapsed += time.Second
		f.counts.AsyncAndEventCalls = scale.CallCounters{
			Started:    f.counts.AsyncAndEventCalls.Started + 20,
			InProgress: 10,
			BusyTime:   f.counts.AsyncAndEventCalls.BusyTime + 10*time.Second,
		}
		f.decide()
	}
	// (20 + 1000 ÷ 10) × 0.5 s are 60 calls at one time, and a replica runs ten.
	if formula := f.lastDecision.Signals[0].Formula(); f.replicas != 6 {
		t.Errorf("%d replicas, want 6: %s", f.replicas, formula)
	}
	f.counts.Queued = 100_000
	f.decide()
	f.expectScaledTo(t, 10, "NumberParallelRequest allows 100 at a time")
}

// 64 callers arrive at once, and each repeats a call that takes half a second.
func TestInitialCallDurationIsNotOverestimated(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{replicas: 1, scale: parseScale(t, `{"Target":{"Concurrency":8}}`)}
	peak := 0
	for range 100 {
		f.counts.SyncCalls = scale.CallCounters{
			Started:    64 * uint64(1+f.elapsed/(500*time.Millisecond)),
			InProgress: 64,
			BusyTime:   64 * f.elapsed,
		}
		f.decide()
		peak = max(peak, f.replicas)
		f.elapsed += 100 * time.Millisecond
	}
	if peak > 12 {
		t.Errorf("peak replicas for 64 calls at 8 each = %d, want at most 12", peak)
	}
}

// Ten calls run that take minutes. Their duration so far already shows that one replica is too few.
func TestQueueSecondsWhileNoCallHasEnded(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{replicas: 1, scale: parseScale(t, `{"Target":{"QueueSeconds":60}}`)}
	f.counts.Queued = 50
	for range 31 {
		f.elapsed += time.Second
		f.counts.AsyncAndEventCalls = scale.CallCounters{
			Started:    10,
			InProgress: 10,
			BusyTime:   f.counts.AsyncAndEventCalls.BusyTime + 10*time.Second,
		}
		f.decide()
	}
	// 50 ÷ 60 s × 30 s are 25 calls at one time, and a replica runs ten.
	f.expectScaledTo(t, 3, "× 30 s")
}

func TestOverdueQueuedCallBlocksScaleDown(t *testing.T) {
	t.Parallel()
	f := simulatedFunction{replicas: 5, scale: parseScale(t, `{"Target":{"QueueSeconds":10}}`)}
	f.counts.Queued = 1
	f.counts.OldestQueuedAge = 11 * time.Second
	step := func() {
		f.elapsed += time.Second
		f.counts.AsyncAndEventCalls = scale.CallCounters{
			Started:    f.counts.AsyncAndEventCalls.Started + 1,
			InProgress: 1,
			BusyTime:   f.counts.AsyncAndEventCalls.BusyTime + time.Second,
		}
		f.decide()
	}
	for range 100 {
		step()
	}
	f.expectScaledTo(t, 5, "waited for 11s")
	f.counts.OldestQueuedAge = time.Second
	for range 61 {
		step()
	}
	if f.replicas != 1 {
		t.Errorf("%d replicas, want 1: %+v", f.replicas, f.lastDecision)
	}
}

// randomHistoryCount is the number of cases to generate. `make bench-scale` raises it to 100,000.
var randomHistoryCount = 20_000

// TestRandomHistoriesMatchReferenceHPA compares our limits with a naive implementation of the HPA's rules.
func TestRandomHistoriesMatchReferenceHPA(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	direction := func() function.ScaleDirection {
		d := function.ScaleDirection{
			StabilizationWindowSeconds: []int{0, 0, 30, 60, 300}[random.IntN(5)],
			SelectPolicy:               []string{"", "Max", "Min", "Disabled"}[random.IntN(4)],
			Tolerance:                  []float64{0, 0.1}[random.IntN(2)],
		}
		for range random.IntN(3) {
			d.Policies = append(d.Policies, function.Policy{
				Type:          []string{"Pods", "Percent"}[random.IntN(2)],
				Value:         1 + random.IntN(120),
				PeriodSeconds: []int{15, 30, 60}[random.IntN(3)],
			})
		}
		return d
	}
	for caseIndex := range randomHistoryCount {
		replicaMax := 1 + random.IntN(100)
		rules := &function.Scale{
			Behavior:   function.Behavior{ScaleUp: direction(), ScaleDown: direction()},
			ReplicaMax: &replicaMax,
		}
		minReplicas, current, now := random.IntN(min(replicaMax, 4)+1), 1+random.IntN(replicaMax), noon
		var history scale.History
		reference := referenceHPA{rules: rules, minReplicas: minReplicas}
		for range 2 + random.IntN(10) {
			now = now.Add(time.Duration(1+random.IntN(40)) * time.Second)
			var readings []scale.TriggerReading
			for range 1 + random.IntN(2) {
				readings = append(readings, scale.TriggerReading{
					Trigger: function.Trigger{
						Query:      "q",
						MetricType: []string{"Value", "AverageValue"}[random.IntN(2)],
						Threshold:  float64(1 + random.IntN(20)),
					},
					Value:         float64(random.IntN(300)),
					UnknownReason: []string{"", "", "", "", "no data"}[random.IntN(5)],
				})
			}
			d := history.Decide(scale.Input{
				Now:             now,
				Rules:           rules,
				CurrentReplicas: current,
				MinReplicas:     minReplicas,
				Triggers:        readings,
			})
			want := reference.decide(now, current, readings)
			if d.Replicas != want {
				t.Fatalf("history %d: %d → %d, want %d\n%+v\n%+v", caseIndex, current, d.Replicas, want, readings, rules.Behavior)
			}
			if want != current {
				history.RecordChange(now, current, want, "")
				reference.changes = append(reference.changes, scale.Change{At: now, From: current, To: want})
			}
			current = want
		}
	}
}

// referenceHPA follows the source of the Kubernetes HPA. Without a SelectPolicy, it chooses among policies as
// SlimFaas for .NET does.
type referenceHPA struct {
	rules           *function.Scale
	minReplicas     int
	recommendations []scale.Change // only At and To are used
	changes         []scale.Change
}

func (h *referenceHPA) decide(now time.Time, current int, readings []scale.TriggerReading) int {
	if h.recommendations == nil {
		h.recommendations = []scale.Change{{At: now, To: current}}
	}
	up, down := h.rules.Behavior.ScaleUp, h.rules.Behavior.ScaleDown
	highest, anyUnknown := 0, false
	for _, r := range readings {
		if r.UnknownReason != "" {
			anyUnknown = true
			continue
		}
		multiplier := 1.0
		if r.Trigger.MetricType == "Value" {
			multiplier = float64(max(current, 1))
		}
		proposal := int(math.Ceil(multiplier * r.Value / r.Trigger.Threshold))
		ratio := r.Value / r.Trigger.Threshold
		if r.Trigger.MetricType != "Value" {
			ratio = r.Value / (r.Trigger.Threshold * float64(max(current, 1)))
		}
		if current > 0 && ratio >= 1-down.Tolerance && ratio <= 1+up.Tolerance {
			proposal = current
		}
		highest = max(highest, proposal)
	}
	n := current
	if !anyUnknown || highest >= current {
		h.recommendations = append(h.recommendations, scale.Change{At: now, To: highest})
		lowestUp, highestDown := highest, highest
		for _, r := range h.recommendations {
			age := int(now.Sub(r.At) / time.Second)
			if age < up.StabilizationWindowSeconds {
				lowestUp = min(lowestUp, r.To)
			}
			if age < down.StabilizationWindowSeconds {
				highestDown = max(highestDown, r.To)
			}
		}
		n = min(max(current, lowestUp), highestDown)
		if n > current {
			n = min(n, h.policyLimit(now, current, up, 1))
		} else if n < current {
			n = max(n, h.policyLimit(now, current, down, -1))
		}
	}
	return max(min(n, max(*h.rules.ReplicaMax, h.minReplicas)), h.minReplicas)
}

func (h *referenceHPA) policyLimit(now time.Time, current int, d function.ScaleDirection, sign int) int {
	if d.SelectPolicy == "Disabled" {
		return current
	}
	if len(d.Policies) == 0 {
		return current + sign*1_000_000
	}
	var changes []int // the change in replicas that each policy allows
	for _, p := range d.Policies {
		start := current
		for _, c := range h.changes {
			if now.Sub(c.At) < time.Duration(p.PeriodSeconds)*time.Second {
				start += c.From - c.To
			}
		}
		limit := float64(start + sign*p.Value)
		if p.Type == "Percent" && sign > 0 {
			limit = math.Ceil(float64(start*(100+p.Value)) / 100)
		} else if p.Type == "Percent" {
			limit = math.Trunc(float64(start*(100-p.Value)) / 100)
		}
		changes = append(changes, max((int(limit)-current)*sign, 0))
	}
	chosen := changes[0]
	for _, change := range changes {
		if d.SelectPolicy == "Max" || d.SelectPolicy == "" && sign > 0 {
			chosen = max(chosen, change)
		} else {
			chosen = min(chosen, change)
		}
	}
	return current + sign*chosen
}
