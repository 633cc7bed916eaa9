package decide_test

import (
	"slices"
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
			f.DesiredReplicas = 1
			f.WasAsleep = true
		}, "db worker redis"},
		"a call while it runs": {func(f *decide.Function) {
			f.OpenCalls.InFlight = 1
			f.DesiredReplicas = 1
		}, ""},
		"docker start": {func(f *decide.Function) {
			f.DesiredReplicas = 1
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
			f.RanToCompletion = true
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
			f.DesiredReplicas = 1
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
				f.DesiredReplicas = 1
				f.UnreadySince = noon
				f.FailedFor = strings.Fields(failedFor)
			})
			app := newFunction("app", func(f *decide.Function) {
				f.Spec.DependsOn = []string{"db"}
				f.DesiredReplicas = requested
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

func keepStopped(f *decide.Function) {
	f.StoppedByUser = true
	f.KeptStoppedSince = ago(time.Second)
}

func TestNothingStartsAFunctionThatIsKeptStopped(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(db, app *decide.Function){
		"a call":        func(db, _ *decide.Function) { db.OpenCalls.WaitingForReplica = 1 },
		"an async call": func(db, _ *decide.Function) { db.AsyncCalls.Queued = 1 },
		"a wake":        func(db, _ *decide.Function) { db.LastWakeRequestAt = noon },
		"wake-all":      func(db, _ *decide.Function) { db.KeepAwakeStage = decide.WakeIgnoringDependencies },
		"a minimum":     func(db, _ *decide.Function) { db.Spec.ReplicasMin = 1 },
		"an override": func(db, _ *decide.Function) {
			db.ReplicaOverride = &decide.Override{Replicas: 1, ExpiresAt: noon.Add(time.Hour)}
		},
		"a dependent": func(_, app *decide.Function) { app.OpenCalls.WaitingForReplica = 1 },
	} {
		cache := newFunction("cache", nil)
		db := newFunction("db", keepStopped)
		db.Spec.DependsOn = []string{"cache"}
		api := newFunction("api", func(f *decide.Function) { f.Spec.DependsOn = []string{"db"} })
		app := newFunction("app", func(f *decide.Function) { f.Spec.DependsOn = []string{"api"} })
		edit(db, app)
		evaluator := decide.NewEvaluator(noon, []*decide.Function{api, app, cache, db})
		want := decide.UserStop{Function: "db", Since: db.KeptStoppedSince}
		for _, f := range []*decide.Function{db, api, app} {
			if d := evaluator.Decide(f); d.Replicas != 0 || d.BlockingStop != want {
				t.Errorf("%s: %s gets %d replicas and BlockingStop %v, want 0 and %v",
					name, f.Name, d.Replicas, d.BlockingStop, want)
			}
			if got := evaluator.NextToStart(f.Name); slices.Contains(got, "db") {
				t.Errorf("%s: NextToStart(%s) = %q, want no db", name, f.Name, got)
			}
		}
		if d := evaluator.Decide(cache); d.Replicas != 0 && name != "a dependent" {
			t.Errorf("%s: the dependency of db gets %d replicas (%s), want 0", name, d.Replicas, d.Reason)
		}
	}
}

// A restart begins like a stop, and the application needs its database right afterwards.
func TestDependencyOutlastsTheStopOfItsDependent(t *testing.T) {
	t.Parallel()
	for stoppedAgo, want := range map[time.Duration]int{time.Second: 1, 35 * time.Second: 1, 41 * time.Second: 0} {
		db := newFunction("db", func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
		})
		app := newFunction("app", keepStopped)
		app.KeptStoppedSince = ago(stoppedAgo)
		app.LastObservedActivityAt = noon
		app.AsyncCalls.Queued = 1
		app.Spec.DependsOn = []string{"db"}
		if d := decide.NewEvaluator(noon, []*decide.Function{app, db}).Decide(db); d.Replicas != want {
			t.Errorf("Replicas of db %v after the stop = %d (%s), want %d", stoppedAgo, d.Replicas, d.Reason, want)
		}
	}
}
