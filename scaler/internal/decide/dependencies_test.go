package decide_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func dependsOn(names ...string) func(*decide.Function) {
	return func(f *decide.Function) { f.Spec.DependsOn = names }
}

func combine(edits ...func(*decide.Function)) func(*decide.Function) {
	return func(f *decide.Function) {
		for _, edit := range edits {
			edit(f)
		}
	}
}

func withPendingCall(f *decide.Function)   { f.OpenCalls.WaitingForReplica = 1 }
func withReadyReplica(f *decide.Function)  { f.DesiredReplicas, f.ReadyReplicas = 1, 1 }
func withInvalidConfig(f *decide.Function) { f.HasInvalidConfig = true }
func idleForAnHour(f *decide.Function)     { f.LastKnownActivityAt = ago(time.Hour) }
func wakesWithAnyFunction(f *decide.Function) {
	f.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = true
}

func TestDecideWithDependencies(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		functions        []*decide.Function
		wantReplicas     map[string]int
		wantBlockingDeps map[string][]string
		wantWarning      map[string]string
		wantNextToStart  map[string][]string // by function
	}{
		"a dependency starts first": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", nil),
			},
			wantReplicas:     map[string]int{"shop": 0, "db": 1},
			wantBlockingDeps: map[string][]string{"shop": {"db"}},
			wantNextToStart:  map[string][]string{"shop": {"db"}},
		},
		"the function starts once its dependency is ready": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", withReadyReplica),
			},
			wantReplicas:    map[string]int{"shop": 1, "db": 1},
			wantNextToStart: map[string][]string{"shop": {"shop"}},
		},
		"a chain starts with its deepest dependency": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withPendingCall)), newFunction("b", dependsOn("c")), newFunction("c", nil),
			},
			wantReplicas:     map[string]int{"a": 0, "b": 0, "c": 1},
			wantBlockingDeps: map[string][]string{"a": {"b"}, "b": {"c"}},
			wantNextToStart:  map[string][]string{"a": {"c"}},
		},
		"a dependency is ready with its own ReplicasAtStart": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)),
				newFunction("db", func(f *decide.Function) {
					f.Spec.ReplicasAtStart = 2
					f.DesiredReplicas = 2
					f.ReadyReplicas = 1
				}),
			},
			wantReplicas:     map[string]int{"shop": 0, "db": 2},
			wantBlockingDeps: map[string][]string{"shop": {"db"}},
			wantNextToStart:  map[string][]string{"shop": nil},
		},
		"a dependency with fewer replicas requested than ReplicasAtStart is ready with those": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)),
				newFunction("db", func(f *decide.Function) {
					f.Spec.ReplicasAtStart = 2
					f.DesiredReplicas = 1
					f.ReadyReplicas = 1
				}),
			},
			wantReplicas: map[string]int{"shop": 1, "db": 2},
		},
		"an unknown dependency counts as ready, with a warning": {
			functions:       []*decide.Function{newFunction("shop", combine(dependsOn("mysql"), withPendingCall))},
			wantReplicas:    map[string]int{"shop": 1},
			wantWarning:     map[string]string{"shop": "mysql"},
			wantNextToStart: map[string][]string{"shop": {"shop"}},
		},
		"processes: entries are ignored": {
			functions:    []*decide.Function{newFunction("shop", combine(dependsOn("processes:redis"), withPendingCall))},
			wantReplicas: map[string]int{"shop": 1},
		},
		"a misconfigured dependency counts as ready, with a warning": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", withInvalidConfig),
			},
			wantReplicas: map[string]int{"shop": 1, "db": 0},
			wantWarning:  map[string]string{"shop": "invalid annotations"},
		},
		"a cycle blocks nothing, with a warning": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withPendingCall)), newFunction("b", dependsOn("a")),
			},
			wantReplicas:    map[string]int{"a": 1, "b": 1},
			wantWarning:     map[string]string{"a": "cycle", "b": "cycle"},
			wantNextToStart: map[string][]string{"a": {"a", "b"}},
		},
		"itself as a dependency": {
			functions:    []*decide.Function{newFunction("a", combine(dependsOn("a"), withPendingCall))},
			wantReplicas: map[string]int{"a": 1},
			wantWarning:  map[string]string{"a": "cycle"},
		},
		"a dependent of a cycle still waits for it": {
			functions: []*decide.Function{
				newFunction("c", combine(dependsOn("a"), withPendingCall)), newFunction("a", dependsOn("b")),
				newFunction("b", dependsOn("a")),
			},
			wantReplicas:     map[string]int{"c": 0, "a": 1, "b": 1},
			wantBlockingDeps: map[string][]string{"c": {"a"}},
			wantWarning:      map[string]string{"a": "cycle", "b": "cycle"},
		},
		"activity keeps dependencies awake, transitively": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withReadyReplica, func(f *decide.Function) { f.OpenCalls.InFlight = 1 })),
				newFunction("b", combine(dependsOn("c"), withReadyReplica, idleForAnHour)),
				newFunction("c", combine(withReadyReplica, idleForAnHour)),
			},
			wantReplicas: map[string]int{"a": 1, "b": 1, "c": 1},
		},
		"activity does not propagate to dependents": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withReadyReplica, idleForAnHour)),
				newFunction("b", combine(withReadyReplica, func(f *decide.Function) { f.OpenCalls.InFlight = 1 })),
			},
			wantReplicas: map[string]int{"a": 0, "b": 1},
		},
		"recent reported activity wakes a dependency that sleeps": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withReadyReplica, func(f *decide.Function) {
					f.LastKnownActivityAt, f.LastObservedActivityAt = ago(time.Second), ago(time.Second)
				})),
				newFunction("b", nil),
			},
			wantReplicas: map[string]int{"a": 1, "b": 1},
		},
		"an awake function keeps its dependencies awake, even without calls": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withReadyReplica, func(f *decide.Function) { f.Spec.ReplicasMin = 1 })),
				newFunction("b", nil),
				newFunction("c", combine(dependsOn("d"), withReadyReplica, func(f *decide.Function) {
					f.LastKnownActivityAt = ago(time.Second)
				})),
				newFunction("d", nil),
			},
			wantReplicas: map[string]int{"a": 1, "b": 1, "c": 1, "d": 1},
		},
		"a dependency does not sleep before those that need it": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withReadyReplica, func(f *decide.Function) {
					f.LastKnownActivityAt, f.Spec.TimeoutSecondBeforeSetReplicasMin = ago(time.Minute), 300
				})),
				newFunction("db", combine(withReadyReplica, idleForAnHour)),
			},
			wantReplicas: map[string]int{"shop": 1, "db": 1},
		},
		"a dependency does not sleep while a dependent is terminating": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), idleForAnHour, func(f *decide.Function) { f.ExistingReplicas = 1 })),
				newFunction("db", combine(withReadyReplica, idleForAnHour)),
				newFunction("gone", combine(dependsOn("cache"), idleForAnHour)),
				newFunction("cache", combine(withReadyReplica, idleForAnHour)),
			},
			wantReplicas: map[string]int{"shop": 0, "db": 1, "gone": 0, "cache": 0},
		},
		"functions that depend on each other sleep": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withReadyReplica, idleForAnHour, func(f *decide.Function) {
					f.ExistingReplicas = 1
				})),
				newFunction("b", combine(dependsOn("a"), withReadyReplica, idleForAnHour, func(f *decide.Function) {
					f.ExistingReplicas = 1
				})),
			},
			wantReplicas: map[string]int{"a": 0, "b": 0},
			wantWarning:  map[string]string{"a": "cycle", "b": "cycle"},
		},
		"a function that starts with any other wakes when another has work": {
			functions: []*decide.Function{
				newFunction("a", combine(withPendingCall)), newFunction("b", wakesWithAnyFunction), newFunction("c", nil),
			},
			wantReplicas: map[string]int{"a": 1, "b": 1, "c": 0},
		},
		"a function that starts with any other wakes its dependencies first": {
			functions: []*decide.Function{
				newFunction("a", withPendingCall), newFunction("b", combine(wakesWithAnyFunction, dependsOn("c"))),
				newFunction("c", nil),
			},
			wantReplicas:     map[string]int{"a": 1, "b": 0, "c": 1},
			wantBlockingDeps: map[string][]string{"b": {"c"}},
		},
		"a function that starts with any other sleeps when all are idle": {
			functions: []*decide.Function{
				newFunction("a", combine(withReadyReplica, idleForAnHour)),
				newFunction("b", combine(wakesWithAnyFunction, withReadyReplica, idleForAnHour)),
			},
			wantReplicas: map[string]int{"a": 0, "b": 0},
		},
		"a misconfigured function does not affect others": {
			functions: []*decide.Function{
				newFunction("a", combine(withInvalidConfig, withPendingCall, func(f *decide.Function) { f.DesiredReplicas = 4 })),
				newFunction("b", withPendingCall),
			},
			wantReplicas: map[string]int{"a": 4, "b": 1},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The order in which functions are listed must not matter.
			for _, functions := range [][]*decide.Function{test.functions, reversed(test.functions)} {
				evaluator := decide.NewEvaluator(noon, functions)
				for _, f := range functions {
					d := evaluator.Decide(f)
					if want := test.wantReplicas[f.Name]; d.Replicas != want {
						t.Errorf("%s gets %d replicas because %q, want %d", f.Name, d.Replicas, d.Reason, want)
					}
					if want := test.wantBlockingDeps[f.Name]; !slices.Equal(d.DepsBlockingStart, want) {
						t.Errorf("%s awaits %v, want %v", f.Name, d.DepsBlockingStart, want)
					}
					wantWarning := test.wantWarning[f.Name]
					if wantWarning == "" && len(d.Warnings) != 0 {
						t.Errorf("Warnings of %s = %q, want none", f.Name, d.Warnings)
					}
					if !strings.Contains(strings.Join(d.Warnings, "\n"), wantWarning) {
						t.Errorf("Warnings of %s = %q, want one that contains %q", f.Name, d.Warnings, wantWarning)
					}
					if want, listed := test.wantNextToStart[f.Name]; listed {
						if got := evaluator.NextToStart(f.Name); !slices.Equal(got, want) {
							t.Errorf("NextToStart(%s) = %v, want %v", f.Name, got, want)
						}
					}
				}
			}
		})
	}
}

func reversed(functions []*decide.Function) []*decide.Function {
	result := slices.Clone(functions)
	slices.Reverse(result)
	return result
}

func TestUserStoppedDependencyIsNotWoken(t *testing.T) {
	t.Parallel()
	app := newFunction("app", func(f *decide.Function) {
		f.Spec.DependsOn = []string{"db", "migration"}
		f.OpenCalls.WaitingForReplica = 1
	})
	db := newFunction("db", nil)
	migration := newFunction("migration", func(f *decide.Function) { f.RanToCompletion = true })
	evaluator := decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	if toStart := evaluator.NextToStart("app"); !slices.Equal(toStart, []string{"db"}) {
		t.Errorf("NextToStart(app) = %q, want only db", toStart)
	}
	db.StoppedByUser = true
	app.OpenCalls.WaitingForReplica = 0
	app.Spec.ReplicasMin = 1
	evaluator = decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	if toStart := evaluator.NextToStart("app"); len(toStart) != 0 {
		t.Errorf("NextToStart(app) after db was stopped manually = %q, want none", toStart)
	}
	d := evaluator.Decide(db)
	if d.Replicas != 0 {
		t.Errorf("Decide(db).Replicas = %d, want 0", d.Replicas)
	}
	if want := "it was stopped manually"; !strings.Contains(d.Reason, want) {
		t.Errorf("Decide(db).Reason = %q, want it to contain %q", d.Reason, want)
	}
	d = evaluator.Decide(app)
	if !slices.Equal(d.DepsBlockingStart, []string{"db"}) {
		t.Errorf("Decide(app).DepsBlockingStart = %q, want only db", d.DepsBlockingStart)
	}
	if len(d.Warnings) != 1 {
		t.Fatalf("Decide(app).Warnings = %q, want exactly one", d.Warnings)
	}
	if want := "stopped manually"; !strings.Contains(d.Warnings[0], want) {
		t.Errorf("warning of app = %q, want it to contain %q", d.Warnings[0], want)
	}
	if toStart := evaluator.NextToStart("db"); !slices.Equal(toStart, []string{"db"}) {
		t.Errorf("NextToStart(db) = %q, want only db", toStart)
	}
	db.StoppedByUser = false
	db.DesiredReplicas = 1
	db.ReadyReplicas = 1
	evaluator = decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	d = evaluator.Decide(app)
	if d.Replicas != 1 {
		t.Errorf("Replicas with db ready and the migration finished = %d (%s), want 1", d.Replicas, d.Reason)
	}
	if len(d.DepsBlockingStart) != 0 {
		t.Errorf("DepsBlockingStart with db ready and the migration finished = %q, want none", d.DepsBlockingStart)
	}
}

func TestCallsWaitForStartingDependency(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		db               decide.Function
		wantCallsBlocked bool
	}{
		"dependency is asleep": {decide.Function{}, true},
		"dependency is starting": {decide.Function{
			DesiredReplicas: 1,
			UnreadySince:    ago(time.Minute),
		}, true},
		"dependency is ready":                      {decide.Function{DesiredReplicas: 1, ReadyReplicas: 1}, false},
		"dependency has one of two replicas ready": {decide.Function{DesiredReplicas: 2, ReadyReplicas: 1}, false},
		"dependency exceeded the default start timeout": {decide.Function{
			DesiredReplicas: 1,
			UnreadySince:    ago(10 * time.Minute),
		}, false},
		"dependency is within its longer start timeout": {decide.Function{
			DesiredReplicas: 1,
			UnreadySince:    ago(10 * time.Minute),
			StartTimeout:    time.Hour,
		}, true},
		"dependency exceeded its shorter start timeout": {decide.Function{
			DesiredReplicas: 1,
			UnreadySince:    ago(time.Minute),
			StartTimeout:    time.Minute,
		}, false},
		"dependency is misconfigured":        {decide.Function{HasInvalidConfig: true}, false},
		"dependency was stopped by its user": {decide.Function{StoppedByUser: true}, false},
	} {
		app, db := newFunction("app", nil), newFunction("db", nil)
		app.Spec.DependsOn = []string{"db"}
		app.DesiredReplicas = 1
		app.ReadyReplicas = 1
		c.db.Name = "db"
		c.db.Spec = db.Spec
		if blocking := decide.NewEvaluator(noon,
			[]*decide.Function{app, &c.db}).Decide(app).DepsBlockingCalls; (len(blocking) == 1) != c.wantCallsBlocked {
			t.Errorf("%s: DepsBlockingCalls = %v, want one dependency: %t", name, blocking, c.wantCallsBlocked)
		}
		app.DesiredReplicas = 0
		app.ReadyReplicas = 0
		if blocking := decide.NewEvaluator(noon,
			[]*decide.Function{app, &c.db}).Decide(app).DepsBlockingCalls; len(blocking) != 0 {
			t.Errorf("%s: DepsBlockingCalls of a sleeping function = %v, want none", name, blocking)
		}
	}
}
