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
	replicaTrigger := function.Trigger{MetricType: "AverageValue", MetricName: "own", Query: "q", Threshold: 10}
	externalTrigger := replicaTrigger
	externalTrigger.MetricName = "lag"
	externalTrigger.Source = "kafka"
	two := 2
	for name, tt := range map[string]struct {
		currentReplicas    int
		rules              function.Scale
		reading            scale.TriggerReading
		externalAutoscaler string
		wantReplicas       int
	}{
		"a positive trigger value keeps it awake": {1, function.Scale{},
			scale.TriggerReading{Trigger: replicaTrigger, Value: 5}, "", 1},
		"a value of 0 lets it sleep": {1, function.Scale{},
			scale.TriggerReading{Trigger: replicaTrigger}, "", 0},
		"its own metrics are missing: it sleeps": {1, function.Scale{},
			scale.TriggerReading{Trigger: replicaTrigger, UnknownReason: "no data"}, "", 0},
		"an unreadable external source keeps the replica count": {3, function.Scale{},
			scale.TriggerReading{Trigger: externalTrigger, UnknownReason: "no data"}, "", 3},
		"an external source does not wake it without ScaleFromZero": {0, function.Scale{},
			scale.TriggerReading{Trigger: externalTrigger, Value: 45}, "", 0},
		"an external source wakes it to the computed count": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: externalTrigger, Value: 45}, "", 5},
		"a source wakes it to at most ReplicaMax": {0, function.Scale{ScaleFromZero: true, ReplicaMax: &two},
			scale.TriggerReading{Trigger: externalTrigger, Value: 45}, "", 2},
		"its own metrics do not wake it": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: replicaTrigger, Value: 45}, "", 0},
		"an unreadable external source does not wake it": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: externalTrigger, UnknownReason: "no data"}, "", 0},
		"Suggest mode does not wake it": {0, function.Scale{ScaleFromZero: true, Suggest: true},
			scale.TriggerReading{Trigger: externalTrigger, Value: 45}, "", 0},
		"with an external autoscaler, triggers do not keep it awake": {3, function.Scale{},
			scale.TriggerReading{Trigger: replicaTrigger, Value: 45},
			"an HPA", 0},
		"with an external autoscaler, triggers do not wake it": {0, function.Scale{ScaleFromZero: true},
			scale.TriggerReading{Trigger: externalTrigger, Value: 45}, "an HPA", 0},
	} {
		rules := tt.rules
		rules.Triggers = []function.Trigger{tt.reading.Trigger}
		f := newFunction("f", func(f *decide.Function) {
			f.DesiredReplicas = tt.currentReplicas
			f.ReadyReplicas = tt.currentReplicas
			f.LastKnownActivityAt = ago(time.Hour)
			f.ExternalAutoscaler = tt.externalAutoscaler
			f.Spec.Scale = &rules
			f.AutoscalerInputs = &decide.AutoscalerInputs{
				History:  &scale.History{},
				Triggers: []scale.TriggerReading{tt.reading},
			}
		})
		if d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f); d.Replicas != tt.wantReplicas {
			t.Errorf("%s: %d replicas, want %d (%s)", name, d.Replicas, tt.wantReplicas, d.Reason)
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
		"scales to the open calls":        {func(*decide.Function) {}, 3},
		"does not scale without a Target": {func(f *decide.Function) { f.AutoscalerInputs = nil }, 1},
		"an override takes precedence": {func(f *decide.Function) {
			f.ReplicaOverride = &decide.Override{Replicas: 2, ExpiresAt: noon.Add(time.Hour)}
		}, 2},
		"an HPA takes precedence":        {func(f *decide.Function) { f.ExternalAutoscaler = "the HPA f" }, 1},
		"Suggest changes nothing":        {func(f *decide.Function) { f.Spec.Scale.Suggest = true }, 1},
		"unschedulable replica":          {func(f *decide.Function) { f.SchedulingFailure = "no memory" }, 1},
		"ReplicasAtStart is the minimum": {func(f *decide.Function) { f.Spec.ReplicasAtStart = 5 }, 5},
		"without calls it sleeps": {func(f *decide.Function) {
			f.OpenCalls, f.LastKnownActivityAt = decide.OpenCalls{}, ago(time.Minute)
		}, 0},
	} {
		var history scale.History
		var d decide.Decision
		for second := range 6 {
			now := noon.Add(time.Duration(second) * time.Second)
			f := newFunction("f", func(f *decide.Function) {
				f.DesiredReplicas = 1
				f.ReadyReplicas = 1
				f.OpenCalls.InFlight = 12
				f.LastKnownActivityAt = now
				f.Spec.Scale = &function.Scale{Target: &function.Target{Concurrency: 4}}
				counters := scale.CallCounters{
					Started:    uint64(12 + 12*second),
					InProgress: 12,
					BusyTime:   time.Duration(12*second) * time.Second,
				}
				f.AutoscalerInputs = &decide.AutoscalerInputs{History: &history, Counts: scale.Counts{SyncCalls: counters}}
				tt.edit(f)
			})
			d = decide.NewEvaluator(now, []*decide.Function{f}).Decide(f)
		}
		if d.Replicas != tt.want {
			t.Errorf("%s: %d replicas, want %d: %s", name, d.Replicas, tt.want, d.Reason)
		}
	}
}

// Two calls run at the limit of two replicas, and two more wait.
func TestOnlyCallsThatAnotherReplicaWouldTakeCount(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		edit func(f, db *decide.Function)
		want int // as recommended by the autoscaler
	}{
		"they wait for a replica":      {func(_, _ *decide.Function) {}, 4},
		"a limit of the function":      {func(f, _ *decide.Function) { f.Spec.NumberParallelRequestSync = 2 }, 2},
		"a dependency is starting":     {func(_, db *decide.Function) { db.ReadyReplicas = 0 }, 2},
		"a dependency is half started": {func(_, db *decide.Function) { db.Spec.ReplicasAtStart = 2 }, 4},
		"an exclusive group":           {func(f, _ *decide.Function) { f.Spec.Group = &function.Group{} }, 2},
	} {
		var history scale.History
		var d decide.Decision
		for second := range 6 {
			now := noon.Add(time.Duration(second) * time.Second)
			db := newFunction("db", func(db *decide.Function) {
				db.DesiredReplicas = 2
				db.ReadyReplicas = 1
			})
			f := newFunction("f", func(f *decide.Function) {
				f.DesiredReplicas = 2
				f.ReadyReplicas = 2
				f.OpenCalls = decide.OpenCalls{InFlight: 2, WaitingForReplica: 2}
				f.Spec.DependsOn = []string{"db"}
				f.Spec.NumberParallelRequestPerPodSync = 1
				f.Spec.Scale = &function.Scale{Target: &function.Target{Concurrency: 1}}
				counts := scale.Counts{
					WaitingForReplica: 2,
					SyncCalls: scale.CallCounters{
						Started:    uint64(2 + 2*second),
						InProgress: 2,
						BusyTime:   time.Duration(2*second) * time.Second,
					},
				}
				f.AutoscalerInputs = &decide.AutoscalerInputs{History: &history, Counts: counts}
			})
			tt.edit(f, db)
			d = decide.NewEvaluator(now, []*decide.Function{f, db}).Decide(f)
		}
		if signal := d.Scaling.Signals[0]; signal.Replicas != tt.want {
			t.Errorf("%s: Replicas of the signal = %d (%s), want %d", name, signal.Replicas, signal.Formula(), tt.want)
		}
	}
}
