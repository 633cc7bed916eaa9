package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

// The first two reasons are spelled out because API responses show them.
func TestReasonAndNextStep(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		edit                 func(*decide.Function)
		wantReason, wantNext string
	}{
		"asleep": {nil, "it sleeps: nobody calls it", "wakes on the next call, wake request or scheduled wake-up"},
		"idle": {
			func(f *decide.Function) { f.DesiredReplicas, f.LastKnownActivityAt = 1, ago(time.Second) },
			"it was active within its idle time", "sleeps at 2026-03-10T12:00:09Z unless it is called",
		},
		"at its minimum": {
			func(f *decide.Function) { f.DesiredReplicas, f.OpenCalls.InFlight, f.Spec.ReplicasMin = 1, 1, 1 },
			"calls are in progress", "stays at its minimum replica count of 1 (SlimFaas/ReplicasMin)",
		},
		"kept awake": {
			func(f *decide.Function) {
				f.DesiredReplicas = 1
				f.KeepAwakeStage = decide.WakeAfterDependencies
			},
			"an operator keeps every function awake (slimfaas wake-all)", "stays awake until `slimfaas wake-all --undo`",
		},
		"only a stream is open": {
			func(f *decide.Function) { f.DesiredReplicas, f.OpenCalls.InFlight, f.OpenCalls.Streams = 1, 1, 1 },
			"an open stream or WebSocket keeps it awake",
			"sleeps 10s after the last stream or WebSocket closes; " +
				"close the client, or set SlimFaas/StreamIdleTimeout to close idle streams",
		},
		"a stream and another call": {
			func(f *decide.Function) {
				f.DesiredReplicas = 2
				f.OpenCalls.InFlight = 2
				f.OpenCalls.Streams = 1
				f.Spec.ReplicasMin = 1
				f.Spec.TimeoutSecondBeforeSetReplicasMin = 300
			},
			"calls are in progress", "scales down to 1 after 5m without activity",
		},
	} {
		f := newFunction("hello", test.edit)
		d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f)
		if d.Reason != test.wantReason {
			t.Errorf("%s: Reason = %q, want %q", name, d.Reason, test.wantReason)
		}
		if d.WhatWouldChangeIt != test.wantNext {
			t.Errorf("%s: WhatWouldChangeIt = %q, want %q", name, d.WhatWouldChangeIt, test.wantNext)
		}
	}
}
