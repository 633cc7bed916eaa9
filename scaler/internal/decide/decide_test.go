package decide_test

import (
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
		edit             func(*decide.Function)
		wantReplicas     int
		wantKind         decide.Kind
		wantReason       string // expected substring
		wantReevaluateAt time.Time
	}{
		"asleep and nobody calls": {func(*decide.Function) {}, 0, decide.NoChange, "sleeps", time.Time{}},
		"asleep and just discovered: stays asleep": {func(f *decide.Function) { f.DiscoveredOrStartedAt = noon },
			0, decide.NoChange, "sleeps", time.Time{}},
		"asleep with recent history only": {func(f *decide.Function) { f.LastKnownActivityAt = ago(time.Second) },
			0, decide.NoChange, "sleeps", time.Time{}},
		"awake and just discovered: counts as activity": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.DiscoveredOrStartedAt = noon
		},
			1, decide.NoChange, "active within", noon.Add(10 * time.Second)},
		"awake, never active": {func(f *decide.Function) { f.DesiredReplicas = 1 }, 0, decide.IdleScaleDown,
			"no activity for 10s (its idle timeout)", time.Time{}},
		"a pending call wakes": {func(f *decide.Function) { f.OpenCalls.WaitingForReplica = 1 }, 1, decide.ScaleUp,
			"waiting for a replica",
			time.Time{}},
		"a queued call wakes": {func(f *decide.Function) { f.AsyncCalls.Queued = 1 }, 1, decide.ScaleUp, "queued",
			time.Time{}},
		"a recent wake request wakes": {func(f *decide.Function) {
			f.LastWakeRequestAt = ago(time.Second)
		}, 1, decide.ScaleUp, "wake",
			time.Time{}},
		"an old wake request does not wake": {func(f *decide.Function) { f.LastWakeRequestAt = ago(time.Minute) },
			0, decide.NoChange, "sleeps", time.Time{}},
		"a wake starts ReplicasAtStart": {func(f *decide.Function) { f.LastWakeRequestAt, f.Spec.ReplicasAtStart = noon, 3 },
			3, decide.ScaleUp, "wake", time.Time{}},
		"a wake starts at least ReplicasMin": {func(f *decide.Function) {
			f.LastWakeRequestAt = noon
			f.Spec.ReplicasAtStart = 1
			f.Spec.ReplicasMin = 2
		},
			2, decide.ScaleUp, "wake", time.Time{}},
		"a wake starts one when ReplicasAtStart is 0": {func(f *decide.Function) {
			f.LastWakeRequestAt = noon
			f.Spec.ReplicasAtStart = 0
		},
			1, decide.ScaleUp, "wake", time.Time{}},
		"a delayed call that is due wakes": {func(f *decide.Function) {
			f.AsyncCalls.Delayed = 1
			f.AsyncCalls.NextAttemptAt = noon
		},
			1, decide.ScaleUp, "due", time.Time{}},
		"a delayed call that is not due lets it sleep": {func(f *decide.Function) {
			f.AsyncCalls.Delayed, f.AsyncCalls.NextAttemptAt = 1, noon.Add(time.Minute)
		},
			0, decide.NoChange, "sleeps", noon.Add(time.Minute)},
		"a delayed call due in a minute does not keep it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
			f.LastKnownActivityAt = ago(11 * time.Second)
			f.AsyncCalls.Delayed = 1
			f.AsyncCalls.NextAttemptAt = noon.Add(time.Minute)
		}, 0, decide.IdleScaleDown, "no activity", noon.Add(time.Minute)},
		"a delayed call due in a second keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
			f.LastKnownActivityAt = ago(11 * time.Second)
			f.AsyncCalls.Delayed = 1
			f.AsyncCalls.NextAttemptAt = noon.Add(time.Second)
		}, 1, decide.NoChange, "due soon", noon.Add(time.Second)},
		"it was stopped manually: ReplicasMin does not start it": {func(f *decide.Function) {
			f.StoppedByUser = true
			f.Spec.ReplicasMin = 1
		},
			0, decide.NoChange, "it was stopped manually", time.Time{}},
		"it was stopped manually: a call starts it": {func(f *decide.Function) {
			f.StoppedByUser = true
			f.OpenCalls.WaitingForReplica = 1
		},
			1, decide.ScaleUp, "waiting for a replica", time.Time{}},
		"exited successfully: nothing starts it": {func(f *decide.Function) {
			f.RanToCompletion = true
			f.OpenCalls.WaitingForReplica = 1
			f.Spec.ReplicasMin = 1
		},
			0, decide.Unmanaged, "exited successfully", time.Time{}},
		"active just within the idle time": {func(f *decide.Function) {
			f.DesiredReplicas, f.LastKnownActivityAt = 2, ago(10*time.Second-1)
		},
			2, decide.NoChange, "active within", noon.Add(1)},
		"idle for exactly the idle time": {func(f *decide.Function) {
			f.DesiredReplicas, f.ReadyReplicas, f.LastKnownActivityAt = 2, 2, ago(10*time.Second)
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"a start that takes longer than the idle time": {func(f *decide.Function) {
			f.DesiredReplicas, f.LastKnownActivityAt = 1, ago(time.Minute)
		},
			1, decide.NoChange, "it is starting", noon.Add(9 * time.Minute)},
		"ready a moment ago, after a long start": {func(f *decide.Function) {
			f.DesiredReplicas, f.ReadyReplicas, f.LastKnownActivityAt, f.ReadySince = 1, 1, ago(time.Minute), ago(time.Second)
		}, 1, decide.NoChange, "active within", noon.Add(9 * time.Second)},
		"sleeps if no replica gets ready within the start timeout": {func(f *decide.Function) {
			f.DesiredReplicas, f.LastKnownActivityAt = 1, ago(10*time.Minute)
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"idle goes to ReplicasMin": {func(f *decide.Function) { f.DesiredReplicas, f.Spec.ReplicasMin = 4, 2 },
			2, decide.IdleScaleDown, "no activity", time.Time{}},
		"idle at ReplicasMin stays": {func(f *decide.Function) { f.DesiredReplicas, f.Spec.ReplicasMin = 2, 2 },
			2, decide.NoChange, "ReplicasMin", time.Time{}},
		"below ReplicasMin rises without a call": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.Spec.ReplicasMin = 2
		},
			2, decide.ScaleUp, "ReplicasMin is 2", time.Time{}},
		"an idle timeout of 0 sleeps at once": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
			f.LastKnownActivityAt = noon
			f.Spec.TimeoutSecondBeforeSetReplicasMin = 0
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"a slow call keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas, f.OpenCalls.InFlight, f.LastKnownActivityAt = 1, 1, ago(time.Hour)
		},
			1, decide.NoChange, "in progress", time.Time{}},
		"a command keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.BusyReason = "docker exec"
		}, 1, decide.NoChange, "docker exec", time.Time{}},
		"a command does not undo a stop": {func(f *decide.Function) { f.BusyReason = "docker exec" },
			0, decide.NoChange, function.ReasonAsleep, time.Time{}},
		"an open stream keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.OpenCalls.Streams = 1
		}, 1, decide.NoChange, "an open stream or WebSocket", time.Time{}},
		"a delivery keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.OpenCalls.AsyncAndEventCalls = 1
		}, 1, decide.NoChange, "being delivered", time.Time{}},
		"a running call keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.AsyncCalls.Running = 1
		}, 1, decide.NoChange, "running", time.Time{}},
		"an awaited callback keeps it awake": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.AsyncCalls.AwaitingCallback = 1
		},
			1, decide.NoChange, "callback", time.Time{}},
		"more replicas than at start stay while active": {func(f *decide.Function) {
			f.DesiredReplicas, f.LastKnownActivityAt = 7, ago(time.Second)
		},
			7, decide.NoChange, "active within", noon.Add(9 * time.Second)},
		"a function with an invalid configuration is not scaled": {func(f *decide.Function) {
			f.DesiredReplicas = 3
			f.HasInvalidConfig = true
		}, 3, decide.Unmanaged, "invalid annotations",
			time.Time{}},
		"the reason names the external manager": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ExternallyManaged = true
			f.ManagedBy = "managed by KEDA"
		},
			1, decide.Unmanaged, "not scaled by SlimFaas (managed by KEDA)", time.Time{}},
		"an external autoscaler controls an awake function": {func(f *decide.Function) {
			f.DesiredReplicas = 5
			f.Spec.ReplicasMin = 1
			f.ExternalAutoscaler = "HorizontalPodAutoscaler web"
		}, 5, decide.NoChange, "HorizontalPodAutoscaler web scales it while it is awake", time.Time{}},
		"with an external autoscaler it sleeps": {func(f *decide.Function) {
			f.DesiredReplicas = 5
			f.ExternalAutoscaler = "HorizontalPodAutoscaler web"
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"with an external autoscaler it wakes": {func(f *decide.Function) {
			f.LastWakeRequestAt = noon
			f.ExternalAutoscaler = "HorizontalPodAutoscaler web"
		},
			1, decide.ScaleUp, "wake", time.Time{}},
		"an externally managed function is not scaled": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ExternallyManaged = true
		}, 1, decide.Unmanaged,
			"not scaled by SlimFaas", time.Time{}},
		"unschedulable replica blocks scale-up": {func(f *decide.Function) {
			f.OpenCalls.WaitingForReplica = 1
			f.SchedulingFailure = "exceeded quota"
		},
			0, decide.NoChange, "exceeded quota", time.Time{}},
		"unschedulable replica does not block sleep": {func(f *decide.Function) {
			f.DesiredReplicas = 2
			f.SchedulingFailure = "exceeded quota"
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"Scale without triggers, idle": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.Spec.Scale = &function.Scale{}
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"operator asks for more": {func(f *decide.Function) {
			f.DesiredReplicas, f.ReplicaOverride = 1, &decide.Override{Replicas: 3, ExpiresAt: noon.Add(time.Minute)}
		},
			3, decide.ManualOverride, "operator asked for 3", noon.Add(time.Minute)},
		"an override scales down despite open calls": {func(f *decide.Function) {
			f.DesiredReplicas = 3
			f.OpenCalls.InFlight = 5
			f.ReplicaOverride = &decide.Override{Replicas: 1, ExpiresAt: noon.Add(time.Minute)}
		}, 1, decide.ManualOverride, "operator asked for 1", noon.Add(time.Minute)},
		"operator keeps an idle function": {func(f *decide.Function) {
			f.DesiredReplicas, f.ReplicaOverride = 2, &decide.Override{Replicas: 2, ExpiresAt: noon.Add(time.Minute)}
		},
			2, decide.ManualOverride, "operator", noon.Add(time.Minute)},
		"an override is raised to ReplicasMin": {func(f *decide.Function) {
			f.DesiredReplicas = 3
			f.Spec.ReplicasMin = 2
			f.ReplicaOverride = &decide.Override{Replicas: 0, ExpiresAt: noon.Add(time.Minute)}
		}, 2, decide.ManualOverride, "allows 2", noon.Add(time.Minute)},
		"an override is capped at ReplicaMax": {func(f *decide.Function) {
			f.Spec.Scale = &function.Scale{ReplicaMax: &five}
			f.ReplicaOverride = &decide.Override{Replicas: 9, ExpiresAt: noon.Add(time.Minute)}
		}, 5, decide.ManualOverride, "allows 5", noon.Add(time.Minute)},
		"override has expired": {func(f *decide.Function) {
			f.DesiredReplicas = 2
			f.ReplicaOverride = &decide.Override{Replicas: 2, ExpiresAt: noon}
		},
			0, decide.IdleScaleDown, "no activity", time.Time{}},
		"an override of zero puts it to sleep at once": {func(f *decide.Function) {
			f.DesiredReplicas = 2
			f.LastKnownActivityAt = ago(time.Second)
			f.ReplicaOverride = &decide.Override{ExpiresAt: noon.Add(time.Minute)}
		}, 0, decide.ManualOverride, "put to sleep by hand; the next call wakes it", noon.Add(time.Minute)},
		"pending work takes precedence over an override of zero": {func(f *decide.Function) {
			f.OpenCalls.WaitingForReplica, f.ReplicaOverride = 1, &decide.Override{ExpiresAt: noon.Add(time.Minute)}
		}, 1, decide.ManualOverride, "but calls are waiting", noon.Add(time.Minute)},
		"a schedule wakes": {func(f *decide.Function) {
			f.Spec.Schedule.TimeZoneID = "UTC"
			f.Spec.Schedule.Default.WakeUp = []string{"12:00"}
		},
			1, decide.ScaleUp, "schedule", noon.Add(24 * time.Hour)},
		"a schedule that woke long ago lets it sleep": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.Spec.Schedule.TimeZoneID = "UTC"
			f.Spec.Schedule.Default.WakeUp = []string{"11:00"}
		}, 0, decide.IdleScaleDown, "no activity", noon.Add(23 * time.Hour)},
		"the idle time follows the time of day": {func(f *decide.Function) {
			f.DesiredReplicas, f.LastKnownActivityAt = 1, ago(30*time.Second)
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
			if d.Replicas != test.wantReplicas {
				t.Errorf("Replicas = %d (%s), want %d", d.Replicas, d.Reason, test.wantReplicas)
			}
			if d.Kind != test.wantKind {
				t.Errorf("Kind = %d (%s), want %d", d.Kind, d.Reason, test.wantKind)
			}
			if !strings.Contains(d.Reason, test.wantReason) {
				t.Errorf("Reason = %q, want it to contain %q", d.Reason, test.wantReason)
			}
			if !d.ReevaluateAt.Equal(test.wantReevaluateAt) {
				t.Errorf("next evaluation at %v, want %v", d.ReevaluateAt, test.wantReevaluateAt)
			}
			if d.WhatWouldChangeIt == "" {
				t.Error("WhatWouldChangeIt is empty, want an explanation")
			}
		})
	}
}

func BenchmarkTenThousandFunctions(b *testing.B) {
	functions := make([]*decide.Function, 10_000)
	for i := range functions {
		functions[i] = newFunction("f"+string(rune('a'+i%26))+time.Duration(i).String(), withReadyReplica)
	}
	for b.Loop() {
		evaluator := decide.NewEvaluator(noon, functions)
		for _, f := range functions {
			evaluator.Decide(f)
		}
	}
}
