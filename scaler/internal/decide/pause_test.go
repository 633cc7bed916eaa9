package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestNothingWakesPausedFunction(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*decide.Function){
		"sync call":   func(f *decide.Function) { f.OpenCalls.WaitingForReplica = 1 },
		"async call":  func(f *decide.Function) { f.AsyncCalls.Queued = 1 },
		"wake":        func(f *decide.Function) { f.LastWakeRequestAt = noon },
		"ReplicasMin": func(f *decide.Function) { f.Spec.ReplicasMin = 2 },
		"operator override": func(f *decide.Function) {
			f.ReplicaOverride = &decide.Override{Replicas: 3, ExpiresAt: noon.Add(time.Hour)}
		},
		"wake-all": func(f *decide.Function) { f.KeepAwakeStage = decide.WakeIgnoringDependencies },
		"starts with any other function": func(f *decide.Function) {
			f.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = true
		},
		"scaled by hand": func(f *decide.Function) {
			f.DesiredReplicas = 2
			f.ReadyReplicas = 2
			f.DiscoveredOrStartedAt = noon
		},
		"with autoscaler": func(f *decide.Function) {
			f.DesiredReplicas = 2
			f.ExternalAutoscaler = "an HPA"
		},
	} {
		paused := newFunction("api", edit)
		paused.Paused = true
		paused.Spec.DependsOn = []string{"db"}
		dependent := newFunction("web", func(f *decide.Function) {
			f.Spec.DependsOn = []string{"api"}
			f.OpenCalls.WaitingForReplica = 1
		})
		evaluator := decide.NewEvaluator(noon, []*decide.Function{paused, dependent, newFunction("db", nil)})
		for _, f := range []*decide.Function{paused, dependent} {
			d := evaluator.Decide(f)
			if d.Replicas != 0 {
				t.Errorf("%s: Replicas of %s = %d (%s), want 0", name, f.Name, d.Replicas, d.Reason)
			}
			if d.BlockingPausedFunction != "api" {
				t.Errorf("%s: BlockingPausedFunction of %s = %q, want api", name, f.Name, d.BlockingPausedFunction)
			}
		}
		for _, toStart := range append(evaluator.NextToStart("web"), evaluator.NextToStart("api")...) {
			if toStart != "db" {
				t.Errorf("%s: a standby scaler would start %s, want nothing but db", name, toStart)
			}
		}
	}
}

func TestPausedFunctionLetsItsDependenciesSleep(t *testing.T) {
	t.Parallel()
	paused := newFunction("api", func(f *decide.Function) {
		f.Paused = true
		f.AsyncCalls.Queued = 5
		f.Spec.DependsOn = []string{"db"}
	})
	db := newFunction("db", func(f *decide.Function) { f.DesiredReplicas, f.ReadyReplicas = 1, 1 })
	if d := decide.NewEvaluator(noon, []*decide.Function{paused, db}).Decide(db); d.Replicas != 0 {
		t.Errorf("Decide(db) = %+v, want 0 replicas", d)
	}
}

func TestPauseWaitsForCallbacks(t *testing.T) {
	t.Parallel()
	f := newFunction("api", func(f *decide.Function) {
		f.Paused = true
		f.DesiredReplicas = 2
		f.ReadyReplicas = 2
		f.AsyncCalls.AwaitingCallback = 1
	})
	d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f)
	if d.Replicas != 2 {
		t.Errorf("Replicas while a callback is awaited = %d, want 2", d.Replicas)
	}
	if d.BlockingPausedFunction != "api" {
		t.Errorf("BlockingPausedFunction = %q, want api", d.BlockingPausedFunction)
	}
}

// A request to keep every function awake (slimfaas wake-all) first wakes functions after their dependencies.
// Once that wait has timed out, it enters the second stage and wakes them regardless.
func TestKeepAwakeWaitsForDependenciesOnlyInFirstStage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stage        decide.KeepAwakeStage
		editDB       func(*decide.Function)
		wantReplicas int
	}{
		"dependency starts": {decide.WakeAfterDependencies, func(f *decide.Function) {
			f.DesiredReplicas = 1
		}, 0},
		"dependency is ready": {decide.WakeAfterDependencies, func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
		}, 2},
		"dependency is paused": {decide.WakeAfterDependencies, func(f *decide.Function) { f.Paused = true }, 2},
		"dependency never gets ready": {decide.WakeIgnoringDependencies, func(f *decide.Function) {
			f.DesiredReplicas = 1
		}, 2},
	} {
		web := newFunction("web", func(f *decide.Function) {
			f.KeepAwakeStage = c.stage
			f.Spec.DependsOn = []string{"db"}
			f.Spec.ReplicasAtStart = 2
			f.ReplicaOverride = &decide.Override{ExpiresAt: noon.Add(time.Hour)} // an earlier `slimfaas sleep`
		})
		if d := decide.NewEvaluator(noon,
			[]*decide.Function{web, newFunction("db", c.editDB)}).Decide(web); d.Replicas != c.wantReplicas {
			t.Errorf("%s: Replicas of web = %d (%s), want %d", name, d.Replicas, d.Reason, c.wantReplicas)
		}
	}
}

func TestDependentWaitsOnlyForMinimumOfWarmDependency(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ minimum, ready, want int }{{1, 1, 1}, {2, 1, 0}, {2, 2, 1}, {0, 2, 0}, {0, 3, 1}} {
		api := newFunction("api", func(f *decide.Function) {
			f.Spec.ReplicasMin, f.Spec.ReplicasAtStart = c.minimum, 3
			f.DesiredReplicas, f.ReadyReplicas = 3, c.ready
		})
		web := newFunction("web", func(f *decide.Function) {
			f.Spec.DependsOn = []string{"api"}
			f.AsyncCalls.Queued = 1
		})
		if d := decide.NewEvaluator(noon, []*decide.Function{web, api}).Decide(web); d.Replicas != c.want {
			t.Errorf("with ReplicasMin %d and %d of 3 ready, Replicas of web = %d (%s), want %d",
				c.minimum, c.ready, d.Replicas, d.Reason, c.want)
		}
	}
}
