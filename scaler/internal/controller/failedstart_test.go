package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// startUnready starts the function f with a replica that does not become ready, and goes through the causes.
func (fx *fixture) startUnready(causes ...function.Cause) {
	fx.orchestrator.StartupDelay = time.Hour
	fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "5"})
	fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.StartTimeout = 30 * time.Second })
	synctest.Sleep(10 * time.Second)
	fx.requestReplica()
	for _, cause := range causes {
		fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) {
			r := &w.Replicas[0]
			r.Cause = cause
			r.Detail = "text; crash 2, restarting in 2s"
			r.Failure = "text"
			r.Phase = orchestrator.Starting
			if cause.IsFailure() {
				r.Phase = orchestrator.Pending
			}
		})
		synctest.Sleep(time.Second)
	}
}

func (fx *fixture) expectFailedStartOnceAsleep(want function.Cause) {
	fx.t.Helper()
	fx.waitUntil("asleep", time.Minute, func() bool { return fx.requestedReplicas("f") == 0 })
	synctest.Sleep(5 * time.Second)
	got := fx.explain("f").LastFailedStart
	if published := fx.lastRecord("f").GetLastFailedStart().View(); got.Cause != want || published != got {
		fx.t.Errorf("explained %+v and published %+v, want %q", got, published, want)
	}
}

func TestFailedStartOutlastsSleep(t *testing.T) {
	t.Parallel()
	for want, causes := range map[function.Cause][]function.Cause{
		function.CauseOOMKilled:        {function.CauseOOMKilled, function.CauseUnhealthy}, // it runs again at the timeout
		function.CauseImageUnavailable: {function.CauseImageUnavailable},
		function.CauseUnhealthy:        {function.CausePortClosed, function.CauseUnhealthy},
		function.CauseUnschedulable:    {function.CauseUnschedulable},
		function.CauseStartTimeout:     nil,
	} {
		runWithFixture(t, nil, func(fx *fixture) {
			_ = fx.runAsLeader(1, func() {
				fx.startUnready(causes...)
				fx.expectFailedStartOnceAsleep(want)
			})
		})
	}
}

func TestFailedStartIsForgotten(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(*fixture){
		"a start succeeds": func(fx *fixture) {
			fx.requestReplica()
			fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.Replicas[0].Phase = orchestrator.Ready })
		},
		"an annotation changes": func(fx *fixture) { fx.orchestrator.AddFunction("f", nil) },
		"the template changes": func(fx *fixture) {
			fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.TemplateHash = "new" })
		},
		"the container is recreated": func(fx *fixture) {
			fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.ConfigID = "new" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, nil, func(fx *fixture) {
				_ = fx.runAsLeader(1, func() {
					fx.startUnready(function.CauseCrashed)
					fx.expectFailedStartOnceAsleep(function.CauseCrashed)
					act(fx)
					fx.expectFailedStartOnceAsleep("")
				})
			})
		})
	}
}

func TestOtherEndsAreNoFailedStart(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(*fixture){
		"an operator puts it to sleep": func(fx *fixture) { fx.setOverride("f", 0, time.Minute) },
		"it becomes ready, and exits once": func(fx *fixture) {
			for _, r := range []orchestrator.Replica{
				{Name: "f-0", Phase: orchestrator.Ready, WasReady: true},
				{Name: "f-0", Phase: orchestrator.Pending, Cause: function.CauseCrashed, CrashCount: 1},
			} {
				fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.Replicas[0] = r })
				synctest.Sleep(time.Second)
			}
			fx.setOverride("f", 0, time.Minute)
		},
		"its port is a wrong guess": func(fx *fixture) {
			fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.ReadyFor = []string{"*"} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, nil, func(fx *fixture) {
				_ = fx.runAsLeader(1, func() {
					fx.startUnready(function.CauseUnschedulable, function.CausePortClosed)
					act(fx)
					fx.expectFailedStartOnceAsleep("")
				})
			})
		})
	}
}

// requestReplica wakes f without waiting for it to become ready.
func (fx *fixture) requestReplica() {
	if _, err := fx.orchestrator.Wake(fx.t.Context(), "f", "", 1); err != nil {
		fx.t.Fatal(err)
	}
}
