package decide_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/function"
)

var noon = time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)

func ago(d time.Duration) time.Time { return noon.Add(-d) }

// newFunction returns a function with default settings and a 10 s idle timeout, modified by edit.
func newFunction(name string, edit func(*decide.Function)) *decide.Function {
	spec := function.Default()
	spec.TimeoutSecondBeforeSetReplicasMin = 10
	f := &decide.Function{Name: name, Spec: &spec}
	if edit != nil {
		edit(f)
	}
	return f
}

func TestDecideOneFunction(t *testing.T) {
	t.Parallel()
	five := 5
	tests := map[string]struct {
		edit     func(*decide.Function)
		replicas int
		kind     decide.Kind
		reason   string // expected substring
		next     time.Time
	}{
		"asleep and nobody calls": {func(*decide.Function) {}, 0, decide.NoChange, "sleeps", time.Time{}},
		"asleep and just discovered: stays asleep": {func(f *decide.Function) { f.DiscoveredOrStartedAt = noon },
			0, decide.NoChange, "sleeps", time.Time{}},
		"asleep with recent history only": {func(f *decide.Function) { f.LastActiveAt = ago(time.Second) },
			0, decide.NoChange, "sleeps", time.Time{}},
		"awake and just discovered: counts as activity": {func(f *decide.Function) { f.RequestedReplicas, f.DiscoveredOrStartedAt = 1, noon },
			1, decide.NoChange, "active within", noon.Add(10 * time.Second)},
		"awake, never active": {func(f *decide.Function) { f.RequestedReplicas = 1 }, 0, decide.IdleScaleDown,
			"no activity for its idle time of 10s", time.Time{}},
		"a pending call wakes": {func(f *decide.Function) { f.OpenCalls.Pending = 1 }, 1, decide.ScaleUp, "wait for a replica",
			time.Time{}},
		"a queued call wakes": {func(f *decide.Function) { f.AsyncCalls.Queued = 1 }, 1, decide.ScaleUp, "queued", time.Time{}},
		"a wake wakes": {func(f *decide.Function) { f.LastWakeAt = ago(time.Second) }, 1, decide.ScaleUp, "wake",
			time.Time{}},
		"an old wake does not": {func(f *decide.Function) { f.LastWakeAt = ago(time.Minute) },
			0, decide.NoChange, "sleeps", time.Time{}},
		"a wake starts ReplicasAtStart": {func(f *decide.Function) { f.LastWakeAt, f.Spec.ReplicasAtStart = noon, 3 },
			3, decide.ScaleUp, "wake", time.Time{}},
		"a wake starts at least ReplicasMin": {func(f *decide.Function) {
			f.LastWakeAt, f.Spec.ReplicasAtStart, f.Spec.ReplicasMin = noon, 1, 2
		},
			2, decide.ScaleUp, "wake", time.Time{}},
		"a wake starts one when ReplicasAtStart is 0": {func(f *decide.Function) {
			f.LastWakeAt, f.Spec.ReplicasAtStart = noon, 0
		},
			1, decide.ScaleUp, "wake", time.Time{}},
		"a waiting call that is due wakes": {func(f *decide.Function) { f.AsyncCalls.Delayed, f.AsyncCalls.NextAttemptAt = 1, noon },
			1, decide.ScaleUp, "due", time.Time{}},
		"a waiting call that is not due lets it sleep": {func(f *decide.Function) {
			f.AsyncCalls.Delayed, f.AsyncCalls.NextAttemptAt = 1, noon.Add(time.Minute)
		},
			0, decide.NoChange, "sleeps", noon.Add(time.Minute)},
		"a waiting call far away does not keep it awake": {func(f *decide.Function) {
			f.RequestedReplicas = 1
			f.ReadyReplicas = 1
			f.LastActiveAt = ago(11 * time.Second)
			f.AsyncCalls.Delayed = 1
			f.AsyncCalls.NextAttemptAt = noon.Add(time.Minute)
		}, 0, decide.IdleScaleDown, "no activity", noon.Add(time.Minute)},
		"a waiting call due in a moment keeps it awake": {func(f *decide.Function) {
			f.RequestedReplicas = 1
			f.ReadyReplicas = 1
			f.LastActiveAt = ago(11 * time.Second)
			f.AsyncCalls.Delayed = 1
			f.AsyncCalls.NextAttemptAt = noon.Add(time.Second)
		}, 1, decide.NoChange, "due in a moment", noon.Add(time.Second)},
		"its user stopped it: ReplicasMin does not start it": {func(f *decide.Function) {
			f.StoppedByUser, f.Spec.ReplicasMin = true, 1
		},
			0, decide.NoChange, "its user stopped it", time.Time{}},
		"its user stopped it: a call starts it": {func(f *decide.Function) { f.StoppedByUser, f.OpenCalls.Pending = true, 1 },
			1, decide.ScaleUp, "wait for a replica", time.Time{}},
		"it has finished: nothing starts it": {func(f *decide.Function) {
			f.ExitedSuccessfully, f.OpenCalls.Pending, f.Spec.ReplicasMin = true, 1, 1
		},
			0, decide.Unmanaged, "finished", time.Time{}},
		"active just within the idle time": {func(f *decide.Function) { f.RequestedReplicas, f.LastActiveAt = 2, ago(10*time.Second-1) },
			2, decide.NoChange, "active within", noon.Add(1)},
		"idle for exactly the idle time": {func(f *decide.Function) {
			f.RequestedReplicas, f.ReadyReplicas, f.LastActiveAt = 2, 2, ago(10*time.Second)
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"a start that takes longer than the idle time": {func(f *decide.Function) {
			f.RequestedReplicas, f.LastActiveAt = 1, ago(time.Minute)
		},
			1, decide.NoChange, "it is starting", noon.Add(9 * time.Minute)},
		"ready a moment ago, after a long start": {func(f *decide.Function) {
			f.RequestedReplicas, f.ReadyReplicas, f.LastActiveAt, f.ReadySince = 1, 1, ago(time.Minute), ago(time.Second)
		}, 1, decide.NoChange, "active within", noon.Add(9 * time.Second)},
		"never ready": {func(f *decide.Function) { f.RequestedReplicas, f.LastActiveAt = 1, ago(10*time.Minute) },
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"idle goes to ReplicasMin": {func(f *decide.Function) { f.RequestedReplicas, f.Spec.ReplicasMin = 4, 2 },
			2, decide.IdleScaleDown, "no activity", time.Time{}},
		"idle at ReplicasMin stays": {func(f *decide.Function) { f.RequestedReplicas, f.Spec.ReplicasMin = 2, 2 },
			2, decide.NoChange, "ReplicasMin", time.Time{}},
		"below ReplicasMin rises without a call": {func(f *decide.Function) { f.RequestedReplicas, f.Spec.ReplicasMin = 1, 2 },
			2, decide.ScaleUp, "ReplicasMin is 2", time.Time{}},
		"an idle time of 0 is at once": {func(f *decide.Function) {
			f.RequestedReplicas, f.ReadyReplicas, f.LastActiveAt, f.Spec.TimeoutSecondBeforeSetReplicasMin = 1, 1, noon, 0
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"a slow call keeps it awake": {func(f *decide.Function) {
			f.RequestedReplicas, f.OpenCalls.InFlight, f.LastActiveAt = 1, 1, ago(time.Hour)
		},
			1, decide.NoChange, "in progress", time.Time{}},
		"an open stream keeps it awake": {func(f *decide.Function) {
			f.RequestedReplicas, f.OpenCalls.Streams = 1, 1
		}, 1, decide.NoChange, "in progress", time.Time{}},
		"a delivery keeps it awake": {func(f *decide.Function) {
			f.RequestedReplicas, f.OpenCalls.Deliveries = 1, 1
		}, 1, decide.NoChange, "deliveries", time.Time{}},
		"a running call keeps it awake": {func(f *decide.Function) {
			f.RequestedReplicas, f.AsyncCalls.Running = 1, 1
		}, 1, decide.NoChange, "running", time.Time{}},
		"an awaited callback keeps it awake": {func(f *decide.Function) { f.RequestedReplicas, f.AsyncCalls.AwaitingCallback = 1, 1 },
			1, decide.NoChange, "callback", time.Time{}},
		"more replicas than at start stay while active": {func(f *decide.Function) {
			f.RequestedReplicas, f.LastActiveAt = 7, ago(time.Second)
		},
			7, decide.NoChange, "active within", noon.Add(9 * time.Second)},
		"broken is left alone": {func(f *decide.Function) { f.RequestedReplicas, f.HasInvalidConfig = 3, true }, 3, decide.Unmanaged, "problems",
			time.Time{}},
		"fixed names its owner": {func(f *decide.Function) {
			f.RequestedReplicas, f.ExternallyManaged, f.ManagedBy = 1, true, "managed by KEDA"
		},
			1, decide.Unmanaged, "someone else (managed by KEDA)", time.Time{}},
		"an autoscaler scales what is awake": {func(f *decide.Function) {
			f.RequestedReplicas, f.Spec.ReplicasMin, f.ExternalAutoscaler = 5, 1, "HorizontalPodAutoscaler web"
		}, 5, decide.NoChange, "HorizontalPodAutoscaler web scales it while it is awake", time.Time{}},
		"with an external autoscaler it sleeps": {func(f *decide.Function) {
			f.RequestedReplicas, f.ExternalAutoscaler = 5, "HorizontalPodAutoscaler web"
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"with an external autoscaler it wakes": {func(f *decide.Function) {
			f.LastWakeAt, f.ExternalAutoscaler = noon, "HorizontalPodAutoscaler web"
		},
			1, decide.ScaleUp, "wake", time.Time{}},
		"fixed is left alone": {func(f *decide.Function) { f.RequestedReplicas, f.ExternallyManaged = 1, true }, 1, decide.Unmanaged,
			"someone else", time.Time{}},
		"unschedulable replica blocks scale-up": {func(f *decide.Function) {
			f.OpenCalls.Pending, f.SchedulingFailure = 1, "exceeded quota"
		},
			0, decide.NoChange, "exceeded quota", time.Time{}},
		"unschedulable replica does not block sleep": {func(f *decide.Function) {
			f.RequestedReplicas, f.SchedulingFailure = 2, "exceeded quota"
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"Scale without triggers, idle": {func(f *decide.Function) { f.RequestedReplicas, f.Spec.Scale = 1, &function.Scale{} },
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"operator asks for more": {func(f *decide.Function) {
			f.RequestedReplicas, f.Override = 1, &decide.Override{Replicas: 3, ExpiresAt: noon.Add(time.Minute)}
		},
			3, decide.ManualOverride, "operator asked for 3", noon.Add(time.Minute)},
		"operator asks for fewer, calls or not": {func(f *decide.Function) {
			f.RequestedReplicas, f.OpenCalls.InFlight, f.Override = 3, 5, &decide.Override{Replicas: 1, ExpiresAt: noon.Add(time.Minute)}
		}, 1, decide.ManualOverride, "operator asked for 1", noon.Add(time.Minute)},
		"operator keeps an idle function": {func(f *decide.Function) {
			f.RequestedReplicas, f.Override = 2, &decide.Override{Replicas: 2, ExpiresAt: noon.Add(time.Minute)}
		},
			2, decide.ManualOverride, "operator", noon.Add(time.Minute)},
		"operator is held to ReplicasMin": {func(f *decide.Function) {
			f.RequestedReplicas, f.Spec.ReplicasMin, f.Override = 3, 2, &decide.Override{Replicas: 0, ExpiresAt: noon.Add(time.Minute)}
		}, 2, decide.ManualOverride, "allows 2", noon.Add(time.Minute)},
		"operator is held to ReplicaMax": {func(f *decide.Function) {
			f.Spec.Scale = &function.Scale{ReplicaMax: &five}
			f.Override = &decide.Override{Replicas: 9, ExpiresAt: noon.Add(time.Minute)}
		}, 5, decide.ManualOverride, "allows 5", noon.Add(time.Minute)},
		"override has expired": {func(f *decide.Function) {
			f.RequestedReplicas, f.Override = 2, &decide.Override{Replicas: 2, ExpiresAt: noon}
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"operator's zero puts to sleep at once": {func(f *decide.Function) {
			f.RequestedReplicas, f.LastActiveAt, f.Override = 2, ago(time.Second), &decide.Override{ExpiresAt: noon.Add(time.Minute)}
		}, 0, decide.ManualOverride, "operator asked for 0", noon.Add(time.Minute)},
		"pending work takes precedence over an override of zero": {func(f *decide.Function) {
			f.OpenCalls.Pending, f.Override = 1, &decide.Override{ExpiresAt: noon.Add(time.Minute)}
		}, 1, decide.ManualOverride, "but calls wait", noon.Add(time.Minute)},
		"a schedule wakes": {func(f *decide.Function) {
			f.Spec.Schedule.TimeZoneID, f.Spec.Schedule.Default.WakeUp = "UTC", []string{"12:00"}
		},
			1, decide.ScaleUp, "schedule", noon.Add(24 * time.Hour)},
		"a schedule that woke long ago lets it sleep": {func(f *decide.Function) {
			f.RequestedReplicas, f.Spec.Schedule.TimeZoneID, f.Spec.Schedule.Default.WakeUp = 1, "UTC", []string{"11:00"}
		}, 0, decide.IdleScaleDown, "no activity", noon.Add(23 * time.Hour)},
		"the idle time follows the time of day": {func(f *decide.Function) {
			f.RequestedReplicas, f.LastActiveAt = 1, ago(30*time.Second)
			f.Spec.Schedule.TimeZoneID = "UTC"
			f.Spec.Schedule.Default.ScaleDownTimeout = []function.ScaleDownTimeout{
				{Time: "08:00", Value: 60}, {Time: "21:00", Value: 10},
			}
		}, 1, decide.NoChange, "active within", noon.Add(30 * time.Second)},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFunction("hello", test.edit)
			d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f)
			if d.Replicas != test.replicas || d.Kind != test.kind || !strings.Contains(d.Reason, test.reason) {
				t.Errorf("got %d replicas, kind %d, because %q; want %d, kind %d, because … %s …",
					d.Replicas, d.Kind, d.Reason, test.replicas, test.kind, test.reason)
			}
			if !d.ReevaluateAt.Equal(test.next) {
				t.Errorf("next evaluation at %v, want %v", d.ReevaluateAt, test.next)
			}
			if d.WhatWouldChangeIt == "" {
				t.Error("it does not say what would change it")
			}
		})
	}
}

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

func withPendingCall(f *decide.Function) { f.OpenCalls.Pending = 1 }
func running(f *decide.Function)         { f.RequestedReplicas, f.ReadyReplicas = 1, 1 }
func broken(f *decide.Function)          { f.HasInvalidConfig = true }
func idleForAnHour(f *decide.Function)   { f.LastActiveAt = ago(time.Hour) }
func wakesWithAnyFunction(f *decide.Function) {
	f.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = true
}

func TestDecideWithDependencies(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		functions  []*decide.Function
		replicas   map[string]int
		awaited    map[string][]string
		warns      map[string]string
		startOrder map[string][]string // by function
	}{
		"a dependency starts first": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", nil),
			},
			replicas:   map[string]int{"shop": 0, "db": 1},
			awaited:    map[string][]string{"shop": {"db"}},
			startOrder: map[string][]string{"shop": {"db"}},
		},
		"the function starts once its dependency is ready": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", running),
			},
			replicas:   map[string]int{"shop": 1, "db": 1},
			startOrder: map[string][]string{"shop": {"shop"}},
		},
		"a chain starts from its end": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withPendingCall)), newFunction("b", dependsOn("c")), newFunction("c", nil),
			},
			replicas:   map[string]int{"a": 0, "b": 0, "c": 1},
			awaited:    map[string][]string{"a": {"b"}, "b": {"c"}},
			startOrder: map[string][]string{"a": {"c"}},
		},
		"a dependency is ready with its own ReplicasAtStart": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)),
				newFunction("db", func(f *decide.Function) { f.Spec.ReplicasAtStart, f.RequestedReplicas, f.ReadyReplicas = 2, 2, 1 }),
			},
			replicas:   map[string]int{"shop": 0, "db": 2},
			awaited:    map[string][]string{"shop": {"db"}},
			startOrder: map[string][]string{"shop": nil},
		},
		"a dependency that was told to have fewer is ready with those": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)),
				newFunction("db", func(f *decide.Function) { f.Spec.ReplicasAtStart, f.RequestedReplicas, f.ReadyReplicas = 2, 1, 1 }),
			},
			replicas: map[string]int{"shop": 1, "db": 1},
		},
		"an unknown dependency counts as ready, with a warning": {
			functions:  []*decide.Function{newFunction("shop", combine(dependsOn("mysql"), withPendingCall))},
			replicas:   map[string]int{"shop": 1},
			warns:      map[string]string{"shop": "mysql"},
			startOrder: map[string][]string{"shop": {"shop"}},
		},
		"processes: entries are ignored": {
			functions: []*decide.Function{newFunction("shop", combine(dependsOn("processes:redis"), withPendingCall))},
			replicas:  map[string]int{"shop": 1},
		},
		"a broken dependency counts as ready, with a warning": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), withPendingCall)), newFunction("db", broken),
			},
			replicas: map[string]int{"shop": 1, "db": 0},
			warns:    map[string]string{"shop": "broken"},
		},
		"a cycle blocks nothing, with a warning": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), withPendingCall)), newFunction("b", dependsOn("a")),
			},
			replicas:   map[string]int{"a": 1, "b": 1},
			warns:      map[string]string{"a": "cycle", "b": "cycle"},
			startOrder: map[string][]string{"a": {"a", "b"}},
		},
		"itself as a dependency": {
			functions: []*decide.Function{newFunction("a", combine(dependsOn("a"), withPendingCall))},
			replicas:  map[string]int{"a": 1},
			warns:     map[string]string{"a": "cycle"},
		},
		"a dependent of a cycle still waits for it": {
			functions: []*decide.Function{
				newFunction("c", combine(dependsOn("a"), withPendingCall)), newFunction("a", dependsOn("b")),
				newFunction("b", dependsOn("a")),
			},
			replicas: map[string]int{"c": 0, "a": 1, "b": 1},
			awaited:  map[string][]string{"c": {"a"}},
			warns:    map[string]string{"a": "cycle", "b": "cycle"},
		},
		"activity keeps dependencies awake, transitively": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), running, func(f *decide.Function) { f.OpenCalls.InFlight = 1 })),
				newFunction("b", combine(dependsOn("c"), running, idleForAnHour)),
				newFunction("c", combine(running, idleForAnHour)),
			},
			replicas: map[string]int{"a": 1, "b": 1, "c": 1},
		},
		"activity does not propagate to dependents": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), running, idleForAnHour)),
				newFunction("b", combine(running, func(f *decide.Function) { f.OpenCalls.InFlight = 1 })),
			},
			replicas: map[string]int{"a": 0, "b": 1},
		},
		"recent reported activity wakes a dependency that sleeps": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), running, func(f *decide.Function) {
					f.LastActiveAt, f.LastReportedActiveAt = ago(time.Second), ago(time.Second)
				})),
				newFunction("b", nil),
			},
			replicas: map[string]int{"a": 1, "b": 1},
		},
		"an awake function keeps its dependencies awake, even without calls": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), running, func(f *decide.Function) { f.Spec.ReplicasMin = 1 })),
				newFunction("b", nil),
				newFunction("c", combine(dependsOn("d"), running, func(f *decide.Function) { f.LastActiveAt = ago(time.Second) })),
				newFunction("d", nil),
			},
			replicas: map[string]int{"a": 1, "b": 1, "c": 1, "d": 1},
		},
		"a dependency does not sleep before those that need it": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), running, func(f *decide.Function) {
					f.LastActiveAt, f.Spec.TimeoutSecondBeforeSetReplicasMin = ago(time.Minute), 300
				})),
				newFunction("db", combine(running, idleForAnHour)),
			},
			replicas: map[string]int{"shop": 1, "db": 1},
		},
		"a dependency does not sleep while a dependent is terminating": {
			functions: []*decide.Function{
				newFunction("shop", combine(dependsOn("db"), idleForAnHour, func(f *decide.Function) { f.ExistingReplicas = 1 })),
				newFunction("db", combine(running, idleForAnHour)),
				newFunction("gone", combine(dependsOn("cache"), idleForAnHour)),
				newFunction("cache", combine(running, idleForAnHour)),
			},
			replicas: map[string]int{"shop": 0, "db": 1, "gone": 0, "cache": 0},
		},
		"functions that depend on each other sleep": {
			functions: []*decide.Function{
				newFunction("a", combine(dependsOn("b"), running, idleForAnHour, func(f *decide.Function) { f.ExistingReplicas = 1 })),
				newFunction("b", combine(dependsOn("a"), running, idleForAnHour, func(f *decide.Function) { f.ExistingReplicas = 1 })),
			},
			replicas: map[string]int{"a": 0, "b": 0},
			warns:    map[string]string{"a": "cycle", "b": "cycle"},
		},
		"start-with-any wakes when another function has work": {
			functions: []*decide.Function{
				newFunction("a", combine(withPendingCall)), newFunction("b", wakesWithAnyFunction), newFunction("c", nil),
			},
			replicas: map[string]int{"a": 1, "b": 1, "c": 0},
		},
		"start-with-any wakes its dependencies first": {
			functions: []*decide.Function{
				newFunction("a", withPendingCall), newFunction("b", combine(wakesWithAnyFunction, dependsOn("c"))),
				newFunction("c", nil),
			},
			replicas: map[string]int{"a": 1, "b": 0, "c": 1},
			awaited:  map[string][]string{"b": {"c"}},
		},
		"start-with-any sleeps when all functions are idle": {
			functions: []*decide.Function{
				newFunction("a", combine(running, idleForAnHour)),
				newFunction("b", combine(wakesWithAnyFunction, running, idleForAnHour)),
			},
			replicas: map[string]int{"a": 0, "b": 0},
		},
		"a broken function does not affect others": {
			functions: []*decide.Function{
				newFunction("a", combine(broken, withPendingCall, func(f *decide.Function) { f.RequestedReplicas = 4 })),
				newFunction("b", withPendingCall),
			},
			replicas: map[string]int{"a": 4, "b": 1},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The order in which functions are listed must not matter.
			for _, functions := range [][]*decide.Function{test.functions, reversed(test.functions)} {
				facts := decide.NewEvaluator(noon, functions)
				for _, f := range functions {
					d := facts.Decide(f)
					if want := test.replicas[f.Name]; d.Replicas != want {
						t.Errorf("%s gets %d replicas because %q, want %d", f.Name, d.Replicas, d.Reason, want)
					}
					if want := test.awaited[f.Name]; !slices.Equal(d.DepsBlockingStart, want) {
						t.Errorf("%s awaits %v, want %v", f.Name, d.DepsBlockingStart, want)
					}
					if want := test.warns[f.Name]; (want == "") != (len(d.Warnings) == 0) ||
						!strings.Contains(strings.Join(d.Warnings, "\n"), want) {
						t.Errorf("%s warns %q, want … %s …", f.Name, d.Warnings, want)
					}
					if want, listed := test.startOrder[f.Name]; listed {
						if got := facts.NextToStart(f.Name); !slices.Equal(got, want) {
							t.Errorf("to start %s, raise %v, want %v", f.Name, got, want)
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

func BenchmarkTenThousandFunctions(b *testing.B) {
	functions := make([]*decide.Function, 10_000)
	for i := range functions {
		functions[i] = newFunction("f"+string(rune('a'+i%26))+time.Duration(i).String(), running)
	}
	for b.Loop() {
		facts := decide.NewEvaluator(noon, functions)
		for _, f := range functions {
			facts.Decide(f)
		}
	}
}

func TestUserStoppedDependencyIsNotWoken(t *testing.T) {
	t.Parallel()
	app := newFunction("app", func(f *decide.Function) {
		f.Spec.DependsOn, f.OpenCalls.Pending = []string{"db", "migration"}, 1
	})
	db := newFunction("db", nil)
	migration := newFunction("migration", func(f *decide.Function) { f.ExitedSuccessfully = true })
	facts := decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	if order := facts.NextToStart("app"); !slices.Equal(order, []string{"db"}) {
		t.Errorf("first %q, want db", order)
	}
	db.StoppedByUser = true
	facts = decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	if order := facts.NextToStart("app"); len(order) != 0 {
		t.Errorf("%q is started although its user stopped it", order)
	}
	if d := facts.Decide(db); d.Replicas != 0 || !strings.Contains(d.Reason, "its user stopped it") {
		t.Errorf("db: %+v", d)
	}
	if d := facts.Decide(app); !slices.Equal(d.DepsBlockingStart, []string{"db"}) || len(d.Warnings) != 1 ||
		!strings.Contains(d.Warnings[0], "its user stopped") {
		t.Errorf("app: %+v", d)
	}
	if order := facts.NextToStart("db"); !slices.Equal(order, []string{"db"}) {
		t.Errorf("a call to db starts %q", order)
	}
	db.StoppedByUser, db.RequestedReplicas, db.ReadyReplicas = false, 1, 1
	facts = decide.NewEvaluator(noon, []*decide.Function{app, db, migration})
	if d := facts.Decide(app); d.Replicas != 1 || len(d.DepsBlockingStart) != 0 {
		t.Errorf("with db ready and the migration finished: %+v", d)
	}
}

func TestCallsWaitForStartingDependency(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		db    decide.Function
		waits bool
	}{
		"it sleeps":           {decide.Function{}, true},
		"it starts":           {decide.Function{RequestedReplicas: 1, UnreadySince: ago(time.Minute)}, true},
		"it is ready":         {decide.Function{RequestedReplicas: 1, ReadyReplicas: 1}, false},
		"one of two is ready": {decide.Function{RequestedReplicas: 2, ReadyReplicas: 1}, false},
		"it does not start":   {decide.Function{RequestedReplicas: 1, UnreadySince: ago(10 * time.Minute)}, false},
		"it may take longer": {decide.Function{
			RequestedReplicas: 1, UnreadySince: ago(10 * time.Minute), StartTimeout: time.Hour,
		}, true},
		"its deadline is short": {decide.Function{
			RequestedReplicas: 1, UnreadySince: ago(time.Minute), StartTimeout: time.Minute,
		}, false},
		"it is broken":            {decide.Function{HasInvalidConfig: true}, false},
		"its user has stopped it": {decide.Function{StoppedByUser: true}, false},
	} {
		app, db := newFunction("app", nil), newFunction("db", nil)
		app.Spec.DependsOn, app.RequestedReplicas, app.ReadyReplicas = []string{"db"}, 1, 1
		c.db.Name, c.db.Spec = "db", db.Spec
		if held := decide.NewEvaluator(noon,
			[]*decide.Function{app, &c.db}).Decide(app).DepsBlockingCalls; (len(held) == 1) != c.waits {
			t.Errorf("%s: calls wait for %v", name, held)
		}
		app.RequestedReplicas, app.ReadyReplicas = 0, 0
		if held := decide.NewEvaluator(noon, []*decide.Function{app, &c.db}).Decide(app).DepsBlockingCalls; len(held) != 0 {
			t.Errorf("%s: calls of one that sleeps wait for %v", name, held)
		}
	}
}
