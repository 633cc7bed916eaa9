package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// startAlertThreshold is that of the alert SlimFaasFunctionDoesNotStart.
const startAlertThreshold = 2 * time.Minute

// alertingPeriod returns when the failed start of f first and last exceeds the alert's threshold, counted from now.
// It looks every 10 seconds for half an hour, and calls the step for each of these times first.
func (fx *fixture) alertingPeriod(steps map[time.Duration]func(*fixture)) (from, until time.Duration) {
	for elapsed := time.Duration(0); elapsed <= 30*time.Minute; elapsed += 10 * time.Second {
		if step := steps[elapsed]; step != nil {
			step(fx)
		}
		synctest.Sleep(5 * time.Second)
		duration, _ := fx.scalerController.FunctionMetrics()[0].FailedStartDuration(time.Now())
		if duration > startAlertThreshold {
			if from == 0 {
				from = elapsed
			}
			until = elapsed + 10*time.Second
		}
		synctest.Sleep(5 * time.Second)
	}
	return from, until
}

func TestFailedStartMetric(t *testing.T) {
	t.Parallel()
	type steps = map[time.Duration]func(*fixture)
	edit := func(edit func(*orchestrator.Workload)) func(*fixture) {
		return func(fx *fixture) { fx.orchestrator.EditWorkload("f", edit) }
	}
	become := func(phase orchestrator.Phase, cause function.Cause) func(*fixture) {
		return edit(func(w *orchestrator.Workload) {
			r := &w.Replicas[0]
			r.Phase, r.Cause, r.WasReady = phase, cause, phase >= orchestrator.NotReady
		})
	}
	const minute = time.Minute
	ready := become(orchestrator.Ready, "")
	starting := become(orchestrator.Starting, function.CausePortClosed)
	crashed := become(orchestrator.Pending, function.CauseCrashed)
	unschedulable := become(orchestrator.Pending, function.CauseUnschedulable)
	pause := func(fx *fixture) { fx.restartOrPause("pause", nil) }
	fourIdleMinutes := map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "240"}
	tenIdleMinutes := map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "600"}
	staysAwake := map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "3600"}
	longCalls := map[string]string{
		"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "3600",
		"SlimFaas/Configuration":                     `{"DefaultSync": {"HttpTimeout": "20m"}}`,
	}
	const forGood = 30*minute + 10*time.Second
	// Unless it stays awake, a function without a ready replica goes back to sleep after 10 minutes.
	for _, c := range []struct {
		name                string
		annotations         map[string]string
		steps               steps
		wantFrom, wantUntil time.Duration
	}{
		{name: "a slow start", steps: steps{9 * minute: ready}},
		{name: "a slow start within progressDeadlineSeconds", steps: steps{
			0: edit(func(w *orchestrator.Workload) { w.StartTimeout = 20 * minute }), 19 * minute: ready,
		}},
		{name: "a slow start within startupTimeoutSeconds", annotations: staysAwake, steps: steps{
			0: edit(func(w *orchestrator.Workload) {
				w.Replicas[0].ReadinessProbe = &function.Health{StartupTimeout: 20 * minute}
			}),
			19 * minute: ready,
		}},
		{name: "a slow start within HttpTimeout", annotations: longCalls, steps: steps{19 * minute: ready}},
		{name: "a new node within HttpTimeout", annotations: longCalls, steps: steps{
			0: unschedulable, 5 * minute: starting, 8 * minute: ready,
		}},
		{name: "an operator ends a slow start", steps: steps{
			5 * minute: func(fx *fixture) { fx.setOverride("f", 0, minute) },
		}},
		{name: "a pause ends a slow start within HttpTimeout", annotations: longCalls, steps: steps{12 * minute: pause}},
		{name: "the idle timeout ends the slow start of a replacement", annotations: tenIdleMinutes, steps: steps{
			0: ready, 7 * minute: starting,
		}},
		{name: "a hang that is paused", annotations: staysAwake, wantFrom: 10 * minute, wantUntil: 12 * minute,
			steps: steps{12 * minute: pause}},
		{name: "a hang that is put to sleep", annotations: staysAwake, wantFrom: 10 * minute, wantUntil: 12 * minute,
			steps: steps{12 * minute: (*fixture).putToSleep}},
		{name: "a pause after a hang that ended in a sleep", wantFrom: 10 * minute, wantUntil: 12 * minute,
			steps: steps{12 * minute: pause}},
		{name: "a hang", annotations: staysAwake, wantFrom: 10 * minute, wantUntil: forGood},
		{name: "a hang that ends in a sleep", wantFrom: 10 * minute, wantUntil: 15 * minute},
		{name: "a hang that no dependent awaits", annotations: fourIdleMinutes, wantFrom: 4 * minute, wantUntil: 9 * minute,
			steps: steps{0: edit(func(w *orchestrator.Workload) { w.ReadyFor = []string{"*"} })}},
		{name: "a hang, and then a good start", wantFrom: 10 * minute, wantUntil: 12 * minute, steps: steps{
			11 * minute: (*fixture).requestReplica, 12 * minute: ready,
		}},
		{name: "a crash, and a restart that hangs", wantFrom: 2 * minute, wantUntil: 15 * minute, steps: steps{
			0: crashed, minute: starting,
		}},
		{name: "a slow start after an earlier crash", wantFrom: 2 * minute, wantUntil: 15 * minute, steps: steps{
			0: crashed, 20 * minute: (*fixture).requestReplica, 25 * minute: ready,
		}},
		{name: "a missing image", annotations: longCalls, wantFrom: 2 * minute, wantUntil: forGood, steps: steps{
			0: become(orchestrator.Pending, function.CauseImageUnavailable),
		}},
		{name: "an unschedulable pod", wantFrom: 2 * minute, wantUntil: 15 * minute, steps: steps{0: unschedulable}},
		{name: "no pod is created", wantFrom: 2 * minute, wantUntil: 15 * minute, steps: steps{
			0: edit(func(w *orchestrator.Workload) { w.Replicas = nil }),
		}},
		{name: "it stops being ready", annotations: longCalls, wantFrom: 3 * minute, wantUntil: forGood, steps: steps{
			0: ready, minute: become(orchestrator.NotReady, function.CauseUnhealthy),
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, nil, func(fx *fixture) {
				_ = fx.runAsLeader(1, func() {
					fx.orchestrator.StartupDelay = time.Hour
					fx.orchestrator.AddFunction("f", c.annotations)
					synctest.Sleep(10 * time.Second)
					fx.requestReplica()
					from, until := fx.alertingPeriod(c.steps)
					if from != c.wantFrom || until != c.wantUntil {
						t.Errorf("the alert fires from %v until %v, want from %v until %v", from, until, c.wantFrom, c.wantUntil)
					}
				})
			})
		})
	}
}
