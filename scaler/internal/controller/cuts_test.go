package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// hasClosure returns a condition that is true while the function's first replica is published with the closure.
func (fx *fixture) hasClosure(name string, closure wire.Closure) func() bool {
	return func() bool {
		replicas := fx.lastRecord(name).GetReplicas()
		return len(replicas) > 0 && replicas[0].GetClosure() == closure
	}
}

func (fx *fixture) setOperatorTimeout(name string, operation drain.Reason, timeout *time.Duration) {
	fx.t.Helper()
	if err := fx.scalerController.SetOperatorTimeout(fx.t.Context(), name, operation, timeout); err != nil {
		fx.t.Fatal(err)
	}
}

// restartOrPause does what the command "restart" or "pause" does to the function f.
func (fx *fixture) restartOrPause(command string, timeout *time.Duration) {
	fx.t.Helper()
	if command == "pause" {
		fx.setOperatorTimeout("f", drain.Pause, timeout)
		fx.applyOverrideOp(override.PauseOp("f"))
		return
	}
	fx.setOperatorTimeout("f", drain.Restart, timeout)
	fx.requestRestart("f", "")
}

func (fx *fixture) reportAsyncCalls(calls *wire.FunctionDemand) {
	fx.queue.mu.Lock()
	defer fx.queue.mu.Unlock()
	fx.queue.demand = &wire.DemandReport{Term: 1, Full: true, Parts: 1, Functions: []*wire.FunctionDemand{calls}}
}

// runWithOneReplica runs body while the function f has one replica, and would keep it.
func runWithOneReplica(t *testing.T, body func(*fixture, *scriptedChecker)) {
	t.Helper()
	runWithChecker(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		fx.scaleDirectly("f", 1)
	}, func(fx *fixture, checker *scriptedChecker) {
		synctest.Sleep(6 * time.Second)
		body(fx, checker)
	})
}

func TestRestartCutsRequestAtItsTimeoutAndReportsIt(t *testing.T) {
	for name, c := range map[string]struct {
		timeout *time.Duration
		after   time.Duration
		advice  string
	}{
		"default": {nil, 5 * time.Minute, "raise SCALER_DRAIN_TIMEOUT"},
		"timeout": {new(20 * time.Minute), 20 * time.Minute, "raise --timeout"},
		"force":   {new(time.Duration(0)), 0, "omit --force"},
	} {
		t.Run(name, func(t *testing.T) {
			runWithOneReplica(t, func(fx *fixture, checker *scriptedChecker) {
				fx.edges[0].addCalls("f", "f-0", 1)
				fx.setOperatorTimeout("f", drain.Restart, c.timeout)
				fx.requestRestart("f", "")
				elapsed := fx.waitUntil("the cut", time.Hour, func() bool {
					_, log := checker.observed()
					return strings.Contains(log, c.advice)
				})
				if elapsed < c.after-time.Second || elapsed > c.after+time.Second {
					t.Errorf("cut after %s, want %s", elapsed, c.after)
				}
				fx.waitUntil("the restart ends", time.Second, func() bool { return !fx.explain("f").Restarting })
				cuts := fx.explain("f").Cuts
				if len(cuts) != 1 || !strings.Contains(cuts[0].Detail, "f-0 was stopped for a restart with 1 request") ||
					!strings.Contains(cuts[0].Detail, c.advice) {
					t.Errorf("cuts: %+v", cuts)
				}
				if notice := fx.lastRecord("f").GetReplicas()[0].GetStopNotice(); notice != "" {
					t.Errorf("the new replica has the notice %q", notice)
				}
			})
		})
	}
}

func TestPauseAwaitsAsyncCallsUnlessItHasATimeout(t *testing.T) {
	runWithOneReplica(t, func(fx *fixture, _ *scriptedChecker) {
		fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Awaiting: 1})
		synctest.Sleep(15 * time.Second)
		fx.applyOverrideOp(override.PauseOp("f"))
		isStopped := func() bool { return fx.requestedReplicas("f") == 0 }
		fx.assertNever("stopped", 6*time.Minute, isStopped)
		if awaited := strings.Join(fx.explain("f").WaitingFor, ""); !strings.Contains(awaited, "async calls") {
			t.Errorf("waiting for %q", awaited)
		}
		fx.setOperatorTimeout("f", drain.Pause, new(time.Minute))
		fx.assertNever("stopped", 59*time.Second, isStopped)
		fx.waitUntil("stopped", 2*time.Second, isStopped)
		if cuts := fx.explain("f").Cuts; len(cuts) != 1 || !strings.Contains(cuts[0].Detail, "awaited their callback") {
			t.Errorf("cuts: %+v", cuts)
		}
	})
}

func TestSilentConnectionIsNoCallForMaxWait(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[1].setConnections("a", 1, 1)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waitUntil("closing after the minimum stay", 11*time.Second, fx.hasClosure("a", wire.Closure_CLOSURE_SILENT))
		fx.edges[1].setConnections("a", 0, 0)
		fx.waitUntil("b starts", time.Second, fx.isRequested("b"))
	})
}

func TestConnectionInUseGetsMaxWaitAndIdleDrainTimeout(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[1].setConnections("a", 1, 0)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.expectRecordStays("a", "1 READY", 19*time.Second)
		isClosing := fx.hasClosure("a", wire.Closure_CLOSURE_ALL)
		fx.assertNever("closing", 30*time.Second, isClosing)
		fx.waitUntil("closing", 2*time.Second, isClosing)
	})
}

func TestConnectionsOfDependentDelayHandoverOnlyWhileInUse(t *testing.T) {
	for name, c := range map[string]struct {
		silent uint32
		within time.Duration
	}{"silent": {1, 11 * time.Second}, "in use": {0, 52 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			runWithDependent(t, "", func(fx *fixture, _ *scriptedChecker) {
				fx.edges[0].setConnections("ui", 1, c.silent)
				fx.edges[0].addWaitingCalls("b", 1)
				if elapsed := fx.waitUntil("b is ready", c.within, fx.isReady("b")); elapsed < c.within-3*time.Second {
					t.Errorf("already after %s", elapsed)
				}
			})
		})
	}
}

func TestBusyHolderKeepsItsSilentConnectionAndServes(t *testing.T) {
	runWithBusyHolder(t, func(fx *fixture, checker *scriptedChecker) {
		fx.edges[0].setConnections("a", 1, 1)
		fx.edges[0].addCalls("a", "a-0", -1)
		fx.assertNever("closing", time.Minute, func() bool {
			return !fx.hasClosure("a", wire.Closure_CLOSURE_UNSPECIFIED)()
		})
		fx.waitUntil("a serves", time.Second, fx.isReady("a"))
		checker.set(decide.IdlePassed, "a-0")
		fx.waitUntil("closing", 10*time.Second, fx.hasClosure("a", wire.Closure_CLOSURE_SILENT))
	})
}

func TestNewLeaderContinuesRestartAndPauseWithTheirTimeout(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"restart", "pause"} {
		runWithFixture(t, twoEdges, func(fx *fixture) {
			fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
			fx.scaleDirectly("f", 1)
			old := fx.replicaInstances("f")[0]
			_ = fx.runAsLeader(1, func() {
				synctest.Sleep(6 * time.Second)
				fx.edges[0].addCalls("f", "f-0", 1)
				fx.restartOrPause(command, new(time.Minute))
				synctest.Sleep(20 * time.Second)
				if got := fx.lastRecord("f").GetLongestDrainMs(); got != 60_000 {
					t.Errorf("%s: the edges are told of a limit of %d ms", command, got)
				}
			})
			fx.peerDigests = []*wire.TableDigest{{Version: fx.lastRecord("f").GetVersion()}}
			fx.resetScaler()
			_ = fx.runAsLeader(2, func() {
				isStopped := func() bool { return !slices.Contains(fx.replicaInstances("f"), old) }
				fx.assertNever(command+" has stopped it", 39*time.Second, isStopped)
				fx.waitUntil(command+" stops it", 2*time.Second, isStopped)
				fx.waitUntil(command+" ends", 2*time.Second, func() bool { return fx.lastRecord("f").GetOperatorStop() == nil })
			})
		})
	}
}

func TestRollingRestartAwaitsCallbacksOfEachReplica(t *testing.T) {
	runWithOneReplica(t, func(fx *fixture, _ *scriptedChecker) {
		fx.setOverride("f", 2, time.Hour)
		fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Awaiting: 1, WorkingReplicas: []string{"f-1"}})
		synctest.Sleep(15 * time.Second)
		old := fx.replicaInstances("f")
		isReplaced := func(i int) func() bool {
			return func() bool { return !slices.Contains(fx.replicaInstances("f"), old[i]) }
		}
		fx.requestRestart("f", "")
		fx.waitUntil("f-0 is replaced", time.Second, isReplaced(0))
		fx.assertNever("f-1 is replaced", 299*time.Second, isReplaced(1))
		fx.waitUntil("f-1 is replaced", 3*time.Second, isReplaced(1))
		if cuts := fx.explain("f").Cuts; len(cuts) != 1 || !strings.Contains(cuts[0].Detail, "awaited their callback") {
			t.Errorf("cuts: %+v", cuts)
		}
	})
}

func TestRepeatedCommandKeepsItsTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		first, second string
		timeout       *time.Duration // of the second command
		remaining     time.Duration
	}{
		"pause":               {"pause", "pause", nil, 40 * time.Second},
		"restart":             {"restart", "restart", nil, 40 * time.Second},
		"new pause timeout":   {"pause", "pause", new(10 * time.Second), 10 * time.Second},
		"new restart timeout": {"restart", "restart", new(10 * time.Second), 10 * time.Second},
		"other command":       {"restart", "pause", nil, 280 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runWithOneReplica(t, func(fx *fixture, _ *scriptedChecker) {
				old := fx.replicaInstances("f")[0]
				fx.edges[0].addCalls("f", "f-0", 1)
				fx.restartOrPause(c.first, new(time.Minute))
				synctest.Sleep(20 * time.Second)
				fx.restartOrPause(c.second, c.timeout)
				elapsed := fx.waitUntil("stopped", time.Hour, func() bool {
					return !slices.Contains(fx.replicaInstances("f"), old)
				})
				if (elapsed - c.remaining).Abs() > time.Second {
					t.Errorf("stopped after %s, want %s", elapsed, c.remaining)
				}
			})
		})
	}
}

func TestStopDoesNotAwaitCallbackOfEndedProcess(t *testing.T) {
	for _, command := range []string{"restart", "pause"} {
		t.Run(command, func(t *testing.T) {
			runWithOneReplica(t, func(fx *fixture, _ *scriptedChecker) {
				fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Awaiting: 2, Abandoned: 1})
				synctest.Sleep(15 * time.Second)
				old := fx.replicaInstances("f")[0]
				isStopped := func() bool { return !slices.Contains(fx.replicaInstances("f"), old) }
				fx.restartOrPause(command, nil)
				fx.assertNever("it stops while it owes a callback", 20*time.Second, isStopped)
				fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Awaiting: 1, Abandoned: 1})
				fx.waitUntil("it stops", 15*time.Second, isStopped)
				if cuts := fx.explain("f").Cuts; len(cuts) > 0 {
					t.Errorf("cuts: %+v", cuts)
				}
			})
		})
	}
}

func TestPauseDuringARestartGetsItsOwnTimeout(t *testing.T) {
	runWithOneReplica(t, func(fx *fixture, _ *scriptedChecker) {
		fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Awaiting: 1})
		synctest.Sleep(15 * time.Second)
		old := fx.replicaInstances("f")[0]
		isStopped := func() bool { return !slices.Contains(fx.replicaInstances("f"), old) }
		fx.restartOrPause("restart", nil)
		synctest.Sleep(2 * time.Minute)
		fx.restartOrPause("pause", new(time.Minute))
		fx.waitUntil("calls are refused", time.Second, func() bool { return fx.lastRecord("f").GetPausedBy() == "f" })
		fx.assertNever("stopped", 58*time.Second, isStopped)
		fx.waitUntil("stopped", 3*time.Second, isStopped)
	})
}

func TestRestartWithATimeoutHoldsCallsUnderANewLeader(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		fx.scaleDirectly("f", 1)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.restartOrPause("restart", new(30*time.Second))
			synctest.Sleep(100 * time.Millisecond)
			fx.expectRecordStays("f", "0 DRAINING", 3*time.Second)
			if requests := fx.orchestrator.RequestLog(); len(requests) > 1 {
				t.Errorf("the new leader has stopped a replica in its first seconds: %q", requests)
			}
			fx.waitUntil("f is restarted", 3*time.Second, fx.isReady("f"))
		})
	})
}

func TestRestartTimeoutWaitsWhileNothingMayScaleDown(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		fx.scaleDirectly("f", 1)
		old := fx.replicaInstances("f")[0]
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(6 * time.Second)
			fx.expireEdge(twoEdges[1])
			synctest.Sleep(time.Second)
			fx.restartOrPause("restart", new(30*time.Second))
			fx.expectRecordStays("f", "1 READY", 58*time.Second)
			fx.edges[0].addCalls("f", "f-0", 1)
			isStopped := func() bool { return !slices.Contains(fx.replicaInstances("f"), old) }
			fx.assertNever("the call is cut", 30*time.Second, isStopped)
			fx.waitUntil("the timeout ends it", 2*time.Second, isStopped)
		})
	})
}
