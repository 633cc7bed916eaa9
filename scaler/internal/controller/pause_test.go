package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// applyOverrideOp stores the override of a SetScale operation in the fake queue.
func (fx *fixture) applyOverrideOp(op *wire.Op) {
	setScale := op.GetSetScale()
	fx.setOverride(setScale.GetFunction(), int(setScale.GetReplicas()),
		time.Duration(setScale.GetForMs())*time.Millisecond)
}

func TestPausedFunctionIsStoppedAgainWhenSomethingStartsIt(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/ReplicasMin": "2"})
		_ = fx.runAsLeader(1, func() {
			fx.waitUntil("ready", time.Minute, func() bool { return fx.recordSummary("db") == "2 READY READY" })
			fx.applyOverrideOp(override.PauseOp("db"))
			fx.waitUntil("stopped", time.Minute, func() bool { return fx.explain("db").Pause.Stopped })
			synctest.Sleep(time.Second)
			if _, err := fx.orchestrator.Wake(fx.t.Context(), "db", "", 1); err != nil {
				t.Error(err)
			}
			fx.waitUntil("stopped again", time.Minute, func() bool { return fx.requestedReplicas("db") == 0 })
			if e := fx.explain("db"); len(e.Warnings) != 1 || !strings.Contains(e.Warnings[0], "during the pause") {
				t.Errorf("warnings: %q", e.Warnings)
			}
			fx.assertNever("started", time.Minute, func() bool { return fx.requestedReplicas("db") > 0 })
		})
	})
}

func TestPauseAndRestartStopFrozenReplica(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", nil)
		freeze := func(f *orchestrator.Workload) { f.HasFrozenReplica = true }
		isStopped := func() bool { return !fx.orchestrator.Get("db").HasFrozenReplica }
		isReportedStopped := func() bool { return fx.explain("db").Pause.Stopped }
		_ = fx.runAsLeader(1, func() {
			fx.orchestrator.EditWorkload("db", freeze)
			fx.assertNever("stopped without a command", 5*time.Second, isStopped)
			if refusal, err := fx.scalerController.Restart(fx.t.Context(), "db"); refusal != "" || err != nil || !isStopped() {
				t.Errorf("restart: %q, %v, stopped = %v", refusal, err, isStopped())
			}

			fx.orchestrator.EditWorkload("db", freeze)
			fx.orchestrator.SetFailHook(func(string, bool) error { return orchestrator.ErrUnreachable })
			fx.applyOverrideOp(override.PauseOp("db"))
			fx.assertNever("success while it is frozen", 5*time.Second, isReportedStopped)
			fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { // no address, as on a private network
				f.Replicas = []orchestrator.Replica{{Name: "db-0", Phase: orchestrator.TerminatingOrFailed}}
			})
			fx.orchestrator.SetFailHook(nil)
			fx.waitUntil("the request is retried", time.Minute, isStopped)
			fx.assertNever("success while it is stopping", 5*time.Second, isReportedStopped)
			fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { f.Replicas = nil })
			fx.waitUntil("success", time.Second, isReportedStopped)
		})
	})
}

func TestCallsWaitingForPausedFunctionAreNotSavedAsActivity(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", nil)
		fx.applyOverrideOp(override.PauseOp("db"))
		fx.queue.demand = &wire.DemandReport{
			Term:      1,
			Full:      true,
			Parts:     1,
			Functions: []*wire.FunctionDemand{{Function: "db", Queued: 1}},
		}
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(10 * time.Second)
			before := fx.queue.operationCount()
			fx.assertNever("activity is saved", time.Minute, func() bool { return fx.queue.operationCount() > before })
		})
	})
}

func TestPauseIsRefusedIfItCannotBeEnforced(t *testing.T) {
	t.Parallel()
	// Each key is part of the expected refusal. The empty key is the case in which the pause is allowed.
	for wantRefusal, prepare := range map[string]func(*fixture){
		"": func(*fixture) {},
		"volumes would be deleted": func(fx *fixture) {
			fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) {
				f.NoScaleDownReason = "its volumes would be deleted"
			})
		},
		"not scaled by SlimFaas": func(fx *fixture) {
			fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { f.ExternallyManaged = true })
		},
	} {
		runWithFixture(t, twoEdges, func(fx *fixture) {
			fx.orchestrator.AddFunction("db", nil)
			prepare(fx)
			_ = fx.runAsLeader(1, func() {
				synctest.Sleep(time.Second)
				refusal, err := fx.scalerController.CheckPause(fx.t.Context(), "db")
				if err != nil || !strings.Contains(refusal, wantRefusal) || wantRefusal == "" && refusal != "" {
					t.Errorf("want %q, got %q, %v", wantRefusal, refusal, err)
				}
			})
		})
	}
}

func TestChangedTemplateStartsSleepingFunctionOnce(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("api", map[string]string{
			"SlimFaas/WakeOnDeploy": "true", "SlimFaas/ReplicasAtStart": "3", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
		})
		_ = fx.runAsLeader(1, func() {
			fx.assertNever("started without a change", 10*time.Second, func() bool { return fx.requestedReplicas("api") > 0 })
			fx.orchestrator.EditWorkload("api", func(f *orchestrator.Workload) { f.TemplateHash = "new" })
			fx.waitUntil("one replica runs", 2*time.Second, func() bool { return fx.recordSummary("api") == "1 READY" })
			fx.waitUntil("asleep again", time.Minute, func() bool { return fx.requestedReplicas("api") == 0 })
			fx.assertNever("started again", time.Minute, func() bool { return fx.requestedReplicas("api") > 0 })
		})
	})
}
