package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestOrderOfRules(t *testing.T) {
	t.Parallel()
	type edit func(f *decide.Function)
	now := time.Unix(1e9, 0)
	called := func(f *decide.Function) { f.OpenCalls.InFlight = 1 }
	paused := func(f *decide.Function) { f.Paused = true }
	runsAsyncCall := func(f *decide.Function) { f.AsyncCalls.Running = 1 }
	protected := func(f *decide.Function) { f.NoScaleDownReason = "its volumes would be deleted" }
	busy := func(f *decide.Function) {
		f.Spec.IdleCheck = &function.IdleCheck{}
		f.IdleStates = []decide.ReplicaIdleState{{IdleResult: decide.IdleResult{Outcome: decide.IdleBusy}}}
	}
	restarting := func(f *decide.Function) {
		f.RestartInput = &restart.Input{
			Now:               now,
			DesiredReplicas:   1,
			NoScaleDownReason: f.NoScaleDownReason,
			Replicas:          []restart.Replica{{Victim: drain.Victim{Name: "f-0"}, IsReady: true}},
		}
		f.Restart = restart.Begin(*f.RestartInput)
	}
	for name, c := range map[string]struct {
		edits    []edit
		replicas int
		kind     decide.Kind
		code     function.ReasonCode
	}{
		"idle":                       {nil, 0, decide.IdleScaleDown, function.CodeIdleTimeout},
		"idle check over sleep":      {[]edit{busy}, 1, decide.NoChange, function.CodeIdleCheck},
		"pause over idle check":      {[]edit{busy, paused}, 0, decide.Pause, function.CodePaused},
		"restart over calls":         {[]edit{called, restarting}, 0, decide.Restart, function.CodeRestarting},
		"restart over idle check":    {[]edit{busy, restarting}, 0, decide.Restart, function.CodeRestarting},
		"sleep over restart":         {[]edit{restarting}, 0, decide.IdleScaleDown, function.CodeIdleTimeout},
		"waiting pause over restart": {[]edit{paused, runsAsyncCall, restarting}, 1, decide.NoChange, function.CodePaused},
		"protection over pause":      {[]edit{protected, paused}, 1, decide.NoChange, function.CodeNoScaleDown},
		"protection over restart":    {[]edit{protected, called, restarting}, 1, decide.NoChange, function.CodeCalls},
	} {
		f := &decide.Function{Name: "f", Spec: new(function.Default()), DesiredReplicas: 1, ReadyReplicas: 1}
		for _, edit := range c.edits {
			edit(f)
		}
		d := decide.NewEvaluator(now, []*decide.Function{f}).Decide(f)
		if d.Replicas != c.replicas {
			t.Errorf("%s: Replicas = %d (%s), want %d", name, d.Replicas, d.Reason, c.replicas)
		}
		if d.Kind != c.kind {
			t.Errorf("%s: Kind = %v, want %v", name, d.Kind, c.kind)
		}
		if d.Code != c.code {
			t.Errorf("%s: Code = %v, want %v", name, d.Code, c.code)
		}
	}
}
