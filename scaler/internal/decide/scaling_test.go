package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// A trigger with a value above 0 keeps its function awake, and one with an external source may also wake it.
func TestTriggersAndSleep(t *testing.T) {
	t.Parallel()
	own := function.Trigger{MetricType: "AverageValue", MetricName: "own", Query: "q", Threshold: 10}
	source := own
	source.MetricName, source.Source = "lag", "kafka"
	two := 2
	for name, tt := range map[string]struct {
		wanted   int
		rules    function.Scale
		reading  scale.TriggerReading
		owner    string
		replicas int
	}{
		"a value keeps it awake":     {1, function.Scale{}, scale.TriggerReading{Trigger: own, Value: 5}, "", 1},
		"a value of 0 lets it sleep": {1, function.Scale{}, scale.TriggerReading{Trigger: own}, "", 0},
		"its own metrics are missing: it sleeps": {1, function.Scale{},
			scale.TriggerReading{Trigger: own, UnknownReason: "no data"}, "", 0},
		"a source is missing: it stays": {3, function.Scale{},
			scale.TriggerReading{Trigger: source, UnknownReason: "no data"}, "", 3},
		"a source does not wake it": {0, function.Scale{}, scale.TriggerReading{Trigger: source, Value: 45}, "", 0},
		"a source wakes it to what it asks for": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: source, Value: 45}, "", 5},
		"a source wakes it to at most ReplicaMax": {0, function.Scale{ScaleFromZero: true, ReplicaMax: &two},
			scale.TriggerReading{Trigger: source, Value: 45}, "", 2},
		"its own metrics do not wake it": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: own, Value: 45}, "", 0},
		"a missing source does not wake it": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: source, UnknownReason: "no data"}, "", 0},
		"a suggestion wakes nobody": {0, function.Scale{ScaleFromZero: true, Suggest: true},
			scale.TriggerReading{Trigger: source, Value: 45}, "", 0},
		"an autoscaler owns it, and it sleeps": {3, function.Scale{}, scale.TriggerReading{Trigger: own, Value: 45},
			"an HPA", 0},
		"an autoscaler owns it, and no source wakes": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: source, Value: 45}, "an HPA", 0},
	} {
		rules := tt.rules
		rules.Triggers = []function.Trigger{tt.reading.Trigger}
		f := newFunction("f", func(f *decide.Function) {
			f.RequestedReplicas, f.ReadyReplicas, f.LastActiveAt, f.ExternalAutoscaler, f.Spec.Scale = tt.wanted, tt.wanted, ago(time.Hour), tt.owner, &rules
			f.Scaling = &decide.Scaling{History: &scale.History{}, Triggers: []scale.TriggerReading{tt.reading}}
		})
		if d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f); d.Replicas != tt.replicas {
			t.Errorf("%s: %d replicas, want %d (%s)", name, d.Replicas, tt.replicas, d.Reason)
		}
	}
}

// Twelve calls are always open, and the target is four per replica.
func TestAutoscalingPrecedence(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		edit func(*decide.Function)
		want int
	}{
		"it follows its calls": {func(*decide.Function) {}, 3},
		"not without a Target": {func(f *decide.Function) { f.Scaling = nil }, 1},
		"an override takes precedence": {func(f *decide.Function) {
			f.Override = &decide.Override{Replicas: 2, ExpiresAt: noon.Add(time.Hour)}
		}, 2},
		"an HPA takes precedence":        {func(f *decide.Function) { f.ExternalAutoscaler = "the HPA f" }, 1},
		"Suggest changes nothing":        {func(f *decide.Function) { f.Spec.Scale.Suggest = true }, 1},
		"unschedulable replica":          {func(f *decide.Function) { f.SchedulingFailure = "no memory" }, 1},
		"ReplicasAtStart is the minimum": {func(f *decide.Function) { f.Spec.ReplicasAtStart = 5 }, 5},
		"without calls it sleeps": {func(f *decide.Function) {
			f.OpenCalls, f.LastActiveAt = decide.OpenCalls{}, ago(time.Minute)
		}, 0},
	} {
		var history scale.History
		var d decide.Decision
		for second := range 6 {
			now := noon.Add(time.Duration(second) * time.Second)
			f := newFunction("f", func(f *decide.Function) {
				f.RequestedReplicas, f.ReadyReplicas, f.OpenCalls.InFlight, f.LastActiveAt = 1, 1, 12, now
				f.Spec.Scale = &function.Scale{Target: &function.Target{Concurrency: 4}}
				busy := scale.CallCounters{Started: uint64(12 + 12*second), InProgress: 12, BusyTime: time.Duration(12*second) * time.Second}
				f.Scaling = &decide.Scaling{History: &history, Counts: scale.Counts{SyncCalls: busy}}
				tt.edit(f)
			})
			d = decide.NewEvaluator(now, []*decide.Function{f}).Decide(f)
		}
		if d.Replicas != tt.want {
			t.Errorf("%s: %d replicas, want %d: %s", name, d.Replicas, tt.want, d.Reason)
		}
	}
}
