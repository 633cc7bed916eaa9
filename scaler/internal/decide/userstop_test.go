package decide_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestOnlyACallThatStartsAFunctionUndoesStops(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		app  func(*decide.Function)
		want string
	}{
		"a call":        {func(f *decide.Function) { f.OpenCalls.WaitingForReplica = 1 }, "db worker redis"},
		"an async call": {func(f *decide.Function) { f.AsyncCalls.Queued = 1 }, "db worker redis"},
		"a wake that has taken effect": {func(f *decide.Function) {
			f.LastWakeRequestAt = noon
			f.RequestedReplicas = 1
			f.WasAsleep = true
		}, "db worker redis"},
		"a call while it runs": {func(f *decide.Function) {
			f.OpenCalls.InFlight = 1
			f.RequestedReplicas = 1
		}, ""},
		"docker start": {func(f *decide.Function) {
			f.RequestedReplicas = 1
			f.WasAsleep = true
		}, ""},
		"a call while it is paused": {func(f *decide.Function) {
			f.AsyncCalls.Queued = 1
			f.Paused = true
		}, ""},
		"ReplicasMin":     {func(f *decide.Function) { f.Spec.ReplicasMin = 1 }, ""},
		"an earlier call": {func(f *decide.Function) { f.LastObservedActivityAt = ago(time.Second) }, ""},
	} {
		stop := func(f *decide.Function) { f.StoppedByUser = true }
		app := newFunction("app", c.app)
		app.Spec.DependsOn = []string{"db"}
		app.Spec.WakeGroup = "shop"
		worker := newFunction("worker", stop)
		worker.Spec.DependsOn = []string{"redis"}
		worker.Spec.WakeGroup = "shop"
		other := newFunction("other", stop)
		other.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = true
		functions := []*decide.Function{app, newFunction("db", stop), worker, newFunction("redis", stop), other}
		for _, when := range []string{"at once", "after the call"} {
			evaluator := decide.NewEvaluator(noon, functions)
			var starting []string
			for _, f := range functions[1:] {
				d := evaluator.Decide(f)
				f.WasUndoingUserStop = d.UndoesUserStop
				if d.Replicas > 0 || len(d.DepsBlockingStart) > 0 {
					starting = append(starting, f.Name)
				}
			}
			if got := strings.Join(starting, " "); got != c.want {
				t.Errorf("%s, %s: %q start, want %q", name, when, got, c.want)
			}
			*app = decide.Function{Name: "app", Spec: app.Spec, LastObservedActivityAt: noon, LastKnownActivityAt: noon}
		}
	}
}

func TestExitedServerStartsOnlyForItsOwnCalls(t *testing.T) {
	t.Parallel()
	for queued := range 2 {
		api := newFunction("api", func(f *decide.Function) {
			f.ExitedSuccessfully = true
			f.StartsWhenCalled = true
			f.Spec.ReplicasMin = 1
			f.AsyncCalls.Queued = uint64(queued)
		})
		app := newFunction("app", func(f *decide.Function) {
			f.Spec.DependsOn = []string{"api"}
			f.OpenCalls.WaitingForReplica = 1
		})
		if d := decide.NewEvaluator(noon, []*decide.Function{app, api}).Decide(api); d.Replicas != queued {
			t.Errorf("Replicas with %d calls of its own = %d (%s), want %d", queued, d.Replicas, d.Reason, queued)
		}
	}
}

func TestUnreadyDependencyReleasesOnlyTheNamedDependents(t *testing.T) {
	t.Parallel()
	for readyFor, want := range map[string]int{"": 0, "other": 0, "app": 1, "*": 1} {
		db := newFunction("db", func(f *decide.Function) {
			f.RequestedReplicas = 1
			f.ReadyFor = strings.Fields(readyFor)
		})
		app := newFunction("app", func(f *decide.Function) {
			f.Spec.DependsOn = []string{"db"}
			f.OpenCalls.WaitingForReplica = 1
		})
		d := decide.NewEvaluator(noon, []*decide.Function{app, db}).Decide(app)
		if d.Replicas != want {
			t.Errorf("db is ready for %q: Replicas of app = %d (%s), want %d", readyFor, d.Replicas, d.Reason, want)
		}
		if len(d.Warnings) != want {
			t.Errorf("db is ready for %q: Warnings of app = %q, want %d of them", readyFor, d.Warnings, want)
		}
	}
}

func TestFailedDependencyReleasesOnlyTheNamedDependents(t *testing.T) {
	t.Parallel()
	for failedFor, wantHeld := range map[string]bool{"": true, "other job/app": true, "app": false} {
		for requested := range 2 {
			db := newFunction("db", func(f *decide.Function) {
				f.RequestedReplicas = 1
				f.UnreadySince = noon
				f.FailedFor = strings.Fields(failedFor)
			})
			app := newFunction("app", func(f *decide.Function) {
				f.Spec.DependsOn = []string{"db"}
				f.RequestedReplicas = requested
				f.OpenCalls.WaitingForReplica = 1
			})
			d := decide.NewEvaluator(noon, []*decide.Function{app, db}).Decide(app)
			if isHeld := d.Replicas == 0 || len(d.DepsBlockingCalls) > 0; isHeld != wantHeld {
				t.Errorf("db has failed for %q: app with %d replicas is held = %t, want %t: %+v",
					failedFor, requested, isHeld, wantHeld, d)
			}
		}
	}
}
