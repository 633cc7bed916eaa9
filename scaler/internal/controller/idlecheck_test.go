package controller_test

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// scriptedChecker gives each replica the outcome that a test has set, and IdlePassed by default. It also collects
// the scaler's log.
type scriptedChecker struct {
	mu       sync.Mutex
	outcomes map[string]decide.IdleOutcome
	checks   int
	log      strings.Builder
}

func (c *scriptedChecker) Check(
	_ context.Context, _ string, replica *orchestrator.Replica, _ *function.Specification,
) decide.IdleResult {
	time.Sleep(time.Millisecond) // advances the synctest clock, so that a check ends after it began
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checks++
	if outcome, ok := c.outcomes[replica.Name]; ok {
		return decide.IdleResult{Outcome: outcome, Reason: "scripted"}
	}
	return decide.IdleResult{Outcome: decide.IdlePassed}
}

func (c *scriptedChecker) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

func (c *scriptedChecker) set(outcome decide.IdleOutcome, replicas ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range replicas {
		c.outcomes[name] = outcome
	}
}

func (c *scriptedChecker) observed() (checks int, log string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checks, c.log.String()
}

// addCheckedFunction starts a function with an idle timeout of 10 seconds and an idle check.
func (fx *fixture) addCheckedFunction(name string, replicas int, extra map[string]string) {
	annotations := map[string]string{
		"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10", "SlimFaas/IdleCheck": `{"path": "/", "maxDelay": "1m"}`,
	}
	maps.Copy(annotations, extra)
	fx.orchestrator.AddFunction(name, annotations)
	fx.scaleDirectly(name, replicas)
}

// runWithChecker calls setUp, and then test while the scaler leads.
func runWithChecker(t *testing.T, setUp func(*fixture), test func(*fixture, *scriptedChecker)) {
	t.Helper()
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		checker := &scriptedChecker{outcomes: map[string]decide.IdleOutcome{}}
		fx.scalerController.IdleChecker, fx.scalerController.Log = checker, slog.New(slog.NewTextHandler(checker, nil))
		setUp(fx)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(time.Second)
			test(fx, checker)
		})
	})
}

func oneCheckedReplica(fx *fixture) { fx.addCheckedFunction("f", 1, nil) }

func (fx *fixture) expectRecordStays(name, summary string, duration time.Duration) {
	fx.t.Helper()
	fx.assertNever(name+" is not "+summary, duration, func() bool { return fx.recordSummary(name) != summary })
}

func (fx *fixture) waitForRequested(name string, replicas int, timeout time.Duration) {
	fx.t.Helper()
	fx.waitUntil(name+" scales down", timeout, func() bool { return fx.requestedReplicas(name) == replicas })
}

func TestBusyFunctionStaysAwakeWithItsDependency(t *testing.T) {
	runWithChecker(t, func(fx *fixture) {
		fx.addCheckedFunction("db", 1, map[string]string{"SlimFaas/IdleCheck": ""})
		fx.addCheckedFunction("f", 1, map[string]string{"SlimFaas/DependsOn": "db"})
	}, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "f-0")
		synctest.Sleep(8 * time.Second)
		if checks, _ := checker.observed(); checks > 0 {
			t.Errorf("%d checks before the idle timeout", checks)
		}
		fx.expectRecordStays("f", "1 READY", 3*time.Minute) // three times maxDelay
		checks, _ := checker.observed()
		if e := fx.explain("f"); e.Reason != "it is busy: scripted" || !e.IdleCheck.Busy ||
			fx.lastRecord("f").GetReason() != e.Reason || fx.requestedReplicas("db") != 1 || checks < 34 || checks > 37 {
			t.Errorf("after %d checks, db has %d replicas, and f is %+v", checks, fx.requestedReplicas("db"), e)
		}
		checker.set(decide.IdlePassed, "f-0")
		fx.waitForRequested("f", 0, 6*time.Second)
		fx.waitForRequested("db", 0, 15*time.Second)
		checks, _ = checker.observed()
		synctest.Sleep(time.Minute)
		if later, _ := checker.observed(); later != checks {
			t.Errorf("%d checks while asleep", later-checks)
		}
	})
}

func TestBusyFunctionKeepsItsDependencyCycleAwake(t *testing.T) {
	runWithChecker(t, func(fx *fixture) {
		fx.addCheckedFunction("a", 1, map[string]string{"SlimFaas/DependsOn": "b"})
		fx.addCheckedFunction("b", 1, map[string]string{"SlimFaas/DependsOn": "a"})
	}, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "b-0")
		fx.expectRecordStays("a", "1 READY", time.Minute)
		checker.set(decide.IdlePassed, "b-0")
		fx.waitForRequested("a", 0, 6*time.Second)
		fx.waitForRequested("b", 0, 6*time.Second)
	})
}

func TestFailingIdleCheckHoldsForMaxDelay(t *testing.T) {
	runWithChecker(t, oneCheckedReplica, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleFailed, "f-0")
		fx.expectRecordStays("f", "1 READY", 50*time.Second)
		checker.set(decide.IdleBusy, "f-0") // restarts the delay
		fx.expectRecordStays("f", "1 READY", 6*time.Second)
		checker.set(decide.IdleFailed, "f-0")
		fx.expectRecordStays("f", "1 READY", time.Minute)
		fx.waitForRequested("f", 0, 6*time.Second)
		if _, log := checker.observed(); !strings.Contains(log, `has failed for maxDelay" fn=f replica=f-0 maxDelay=1m reason=scripted`) {
			t.Errorf("the log does not say why the replica stopped:\n%s", log)
		}
	})
}

func TestWorkStartedByTheLastCallCancelsTheDrain(t *testing.T) {
	runWithChecker(t, oneCheckedReplica, func(fx *fixture, checker *scriptedChecker) {
		edge := fx.edges[0]
		edge.setIgnoreRecords(true) // keeps the drain from finishing
		fx.waitUntil("the drain begins", 15*time.Second, func() bool { return fx.recordSummary("f") == "0 DRAINING" })
		checker.set(decide.IdleBusy, "f-0")
		edge.setIgnoreRecords(false)
		edge.applyRecord(fx.lastRecord("f"))
		fx.waitUntil("the drain is cancelled", time.Second, func() bool { return fx.recordSummary("f") == "1 READY" })
		fx.expectRecordStays("f", "1 READY", time.Minute)
	})
}

func TestOnlyIdleReplicasStopAfterTheIdleTimeout(t *testing.T) {
	runWithChecker(t, func(fx *fixture) { fx.addCheckedFunction("f", 3, nil) }, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "f-2")
		fx.waitForRequested("f", 1, 15*time.Second)
		synctest.Sleep(time.Minute)
		if replicas := fx.orchestrator.Get("f").Replicas; len(replicas) != 1 || replicas[0].Name != "f-2" {
			t.Errorf("left with %+v, want f-2", replicas)
		}
	})
}

func TestAutoscalerRemovesIdleReplicasFirstAndDrainsBusyOnes(t *testing.T) {
	runWithChecker(t, func(fx *fixture) {
		fx.addCheckedFunction("f", 3, map[string]string{
			"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "1h",
			"SlimFaas/Scale": `{"ReplicaMax":5,"Target":{"Concurrency":10},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":1}}}`,
		})
	}, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "f-1", "f-2")
		fx.waitForRequested("f", 2, 5*time.Minute)
		fx.waitUntil("a busy replica drains", 5*time.Minute, func() bool { return fx.recordSummary("f") == "1 READY DRAINING" })
		fx.expectRecordStays("f", "1 READY DRAINING", 2*time.Minute)
		checker.set(decide.IdlePassed, "f-1")
		fx.waitForRequested("f", 1, 10*time.Second)
		if log := fx.orchestrator.RequestLog(); !slices.Equal(log[1:], []string{"scale f 2 [f-0]", "scale f 1 [f-1]"}) {
			t.Errorf("requests %v, want f-0 and then f-1 stopped", log)
		}
	})
}

func TestSleepRequestAwaitsTheIdleCheckUnlessForced(t *testing.T) {
	runWithChecker(t, oneCheckedReplica, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "f-0")
		fx.setOverride("f", 0, time.Hour)
		fx.expectRecordStays("f", "1 READY", time.Minute)
		fx.setOverride("f", 0, time.Minute)
		fx.setOverride(override.ForceOp("f", 0, time.Minute).GetSetScale().GetFunction(), 0, time.Minute)
		fx.waitForRequested("f", 0, time.Second)
	})
}

func TestPauseAndRestartSkipTheIdleCheck(t *testing.T) {
	runWithChecker(t, oneCheckedReplica, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "f-0", "f-1")
		synctest.Sleep(20 * time.Second)
		fx.requestRestart("f", "")
		fx.waitUntil("the restart stops it", time.Second, func() bool {
			return slices.Contains(fx.orchestrator.RequestLog(), "scale f 0 [f-0]")
		})
		fx.waitUntil("it is back", 5*time.Second, func() bool { return fx.recordSummary("f") == "1 READY" })
		pause := override.PauseOp("f").GetSetScale()
		fx.setOverride(pause.GetFunction(), 0, time.Duration(pause.GetForMs())*time.Millisecond)
		fx.waitForRequested("f", 0, time.Second)
	})
}

// The fake orchestrator, like Kubernetes, does not measure CPU time.
func TestCPUBelowWithoutAMeterKeepsTheFunctionAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		fx.addCheckedFunction("f", 1, map[string]string{"SlimFaas/IdleCheck": `{"cpuBelow": "5%", "maxDelay": 1}`})
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.expectRecordStays("f", "1 READY", time.Minute)
			if e := fx.explain("f"); !strings.Contains(e.Reason, "not supported") ||
				!slices.Contains(e.Warnings, function.CPUBelowWarning) ||
				!slices.Contains(fx.lastRecord("f").GetWarnings(), function.CPUBelowWarning) {
				t.Errorf("explained as %+v", e)
			}
		})
	})
}
