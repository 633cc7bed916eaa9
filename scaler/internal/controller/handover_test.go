package controller_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// runWithDependent runs body while the member a and its dependent ui are awake, and the member b sleeps. All have
// an idle check. dependsOn lists the dependencies of a.
func runWithDependent(t *testing.T, dependsOn string, body func(*fixture, *scriptedChecker)) {
	t.Helper()
	runWithChecker(t, func(fx *fixture) { addGroupWithDependent(fx, dependsOn) }, body)
}

func addGroupWithDependent(fx *fixture, dependsOn string) {
	const group, depends, idleTimeout = "SlimFaas/ExclusiveGroup", "SlimFaas/DependsOn",
		"SlimFaas/TimeoutSecondBeforeSetReplicasMin"
	fx.addCheckedFunction("a", 1, map[string]string{group: "gpu0", idleTimeout: "1h", depends: dependsOn})
	fx.addCheckedFunction("b", 0, map[string]string{group: "gpu0", idleTimeout: "1h"})
	fx.addCheckedFunction("ui", 1, map[string]string{depends: "a", idleTimeout: "1h"})
}

// holdsCalls returns a condition that is true while new calls to the function wait for a dependency.
func (fx *fixture) holdsCalls(name string) func() bool {
	return func() bool { return len(fx.lastRecord(name).GetAwaited()) > 0 }
}

func TestBusyDependentKeepsHolder(t *testing.T) {
	for name, dependsOn := range map[string]string{"chain": "", "cycle": "ui"} {
		t.Run(name, func(t *testing.T) {
			runWithDependent(t, dependsOn, func(fx *fixture, checker *scriptedChecker) {
				checker.set(decide.IdleBusy, "ui-0")
				fx.edges[0].addWaitingCalls("b", 1)
				fx.assertNever("a or ui is disturbed", 5*time.Minute, func() bool {
					return !fx.isReady("a")() || fx.holdsCalls("ui")()
				})
				if reason := fx.explain("a").Reason; !strings.Contains(reason, "ui, which depends on it, may still be") {
					t.Errorf("reason: %s", reason)
				}
				checker.set(decide.IdlePassed, "ui-0")
				fx.waitUntil("b is ready", 6*time.Second, fx.isReady("b"))
			})
		})
	}
}

func TestHolderServesUntilCallsOfDependentHaveEnded(t *testing.T) {
	runWithDependent(t, "", func(fx *fixture, _ *scriptedChecker) {
		fx.edges[0].addCalls("ui", "ui-0", 1)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waitUntil("new calls to ui wait", 21*time.Second, fx.holdsCalls("ui"))
		fx.expectRecordStays("a", "1 READY", 299*time.Second)
		fx.waitUntil("b is ready after the drain timeout", 2*time.Second, fx.isReady("b"))
		const want = "ui, which depends on it, had 1 request in progress, after a drain of 5m; raise SCALER_DRAIN_TIMEOUT"
		for _, name := range []string{"a", "ui"} {
			if cuts := fx.explain(name).Cuts; len(cuts) != 1 || !strings.Contains(cuts[0].Detail, want) {
				t.Errorf("cuts of %s: %+v", name, cuts)
			}
		}
	})
}

func TestWorkStartedByLastCallOfDependentKeepsHolder(t *testing.T) {
	for _, replica := range []string{"a-0", "ui-0"} {
		t.Run(replica, func(t *testing.T) {
			runWithDependent(t, "", func(fx *fixture, checker *scriptedChecker) {
				fx.edges[0].addCalls("ui", "ui-0", 1)
				fx.edges[0].addWaitingCalls("b", 1)
				fx.waitUntil("new calls to ui wait", 21*time.Second, fx.holdsCalls("ui"))
				synctest.Sleep(2 * time.Second) // between two periodic checks
				checker.set(decide.IdleBusy, replica)
				fx.edges[0].addCalls("ui", "ui-0", -1)
				fx.assertNever("a stops", time.Minute, func() bool { return !fx.isRequested("a")() })
				if fx.holdsCalls("ui")() || !fx.isReady("a")() {
					t.Errorf("calls still wait: %v, %v", fx.lastRecord("ui"), fx.lastRecord("a"))
				}
				checker.set(decide.IdlePassed, replica)
				fx.waitUntil("b is ready", 6*time.Second, fx.isReady("b"))
			})
		})
	}
}

func TestNextMemberWaitsAfterHolderIsDeleted(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.orchestrator.RemoveFunction("a")
		fx.assertNever("b starts", 29*time.Second, fx.isRequested("b"))
		fx.waitUntil("b starts", 2*time.Second, fx.isRequested("b"))
	})
}

func TestHolderWithMistypedGroupKeepsIt(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		setGroup := func(name string) {
			fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) {
				w.Annotations = map[string]string{"SlimFaas/Function": "true", "SlimFaas/ExclusiveGroup": name}
			})
		}
		fx.call("a")
		setGroup("GPU 0")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("b starts", 2*time.Minute, fx.isRequested("b"))
		if warnings := strings.Join(fx.explain("b").Warnings, "\n"); !strings.Contains(warnings, "cannot stop a") {
			t.Errorf("warnings: %s", warnings)
		}
		setGroup("gpu0")
		fx.waitUntil("b starts", 11*time.Second, fx.isRequested("b"))
	})
}

func TestUnansweredStartKeepsTheGroup(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		var hasFailed atomic.Bool
		fx.orchestrator.SetFailHook(func(request string, _ bool) error {
			if request == "scale a" && !hasFailed.Swap(true) {
				return orchestrator.ErrUnreachable
			}
			return nil
		})
		fx.edges[0].addWaitingCalls("a", 1)
		fx.waitUntil("the start of a fails", time.Second, hasFailed.Load)
		fx.edges[0].addWaitingCalls("a", -1)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waitUntil("b starts", time.Minute, fx.isRequested("b"))
		// Only repeating the request makes its outcome certain.
		want := []string{"scale a 1 []", "scale a 0 [a-0]", "scale b 1 []"}
		if got := fx.orchestrator.RequestLog(); !slices.Equal(got, want) {
			t.Errorf("requests: %q", got)
		}
	})
}

func TestMemberThatCannotStartGivesWay(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) {
			w.DesiredReplicas = 1
			w.Replicas = []orchestrator.Replica{{
				Name: "a-0", Phase: orchestrator.Pending, FailsToStart: true, Detail: "ImagePullBackOff",
			}}
		})
		fx.edges[0].addWaitingCalls("a", 1)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waitUntil("b starts", 23*time.Second, fx.isRequested("b"))
	})
}

// serves returns a condition that is true while the function's replica is draining, but takes all calls.
func (fx *fixture) serves(name string) func() bool {
	return func() bool {
		replicas := fx.lastRecord(name).GetReplicas()
		return len(replicas) == 1 && replicas[0].GetServes() && !fx.holdsCalls(name)()
	}
}

// runBesideLongRequest runs body once ui serves a call, because a request on the function long delays the switch to b.
func runBesideLongRequest(t *testing.T, body func(fx *fixture, long string)) {
	t.Helper()
	for _, long := range []string{"a", "ui"} {
		t.Run(long, func(t *testing.T) {
			runWithDependent(t, "", func(fx *fixture, _ *scriptedChecker) {
				fx.edges[0].addCalls(long, long+"-0", 1)
				fx.edges[0].addWaitingCalls("b", 1)
				fx.waitUntil("new calls to ui wait", 21*time.Second, fx.holdsCalls("ui"))
				fx.edges[0].addWaitingCalls("ui", 1)
				fx.assertNever("ui serves", 59*time.Second, fx.serves("ui"))
				fx.waitUntil("ui serves", 3*time.Second, fx.serves("ui"))
				fx.edges[0].addWaitingCalls("ui", -1)
				fx.edges[0].addServedCalls("ui", 1)
				body(fx, long)
			})
		})
	}
}

// expectLastHold checks that new calls to ui wait, and that a takes calls meanwhile. Then it ends ui's last call.
func (fx *fixture) expectLastHold(within time.Duration) {
	fx.t.Helper()
	fx.waitUntil("new calls to ui wait", within, fx.holdsCalls("ui"))
	fx.edges[0].addWaitingCalls("ui", 1)
	fx.assertNever("ui serves again, or a takes no calls", 100*time.Second, func() bool {
		return fx.serves("ui")() || (!fx.isReady("a")() && !fx.serves("a")())
	})
	fx.edges[0].addServedCalls("ui", -1)
}

func TestDependentServesUntilALongRequestHasEnded(t *testing.T) {
	t.Parallel()
	runBesideLongRequest(t, func(fx *fixture, long string) {
		fx.assertNever("ui stops serving", time.Minute, func() bool { return !fx.serves("ui")() })
		fx.edges[0].addCalls(long, long+"-0", -1)
		fx.expectLastHold(2 * time.Second)
		fx.waitUntil("b is ready", 3*time.Second, fx.isReady("b"))
		fx.expectRecordStays("ui", "1 READY", time.Second)
		if cuts := fx.explain("a").Cuts; len(cuts) > 0 {
			t.Errorf("cuts: %+v", cuts)
		}
	})
}

func TestCallThatDependentHasServedOutlastsTheLimitOfALongRequest(t *testing.T) {
	t.Parallel()
	runBesideLongRequest(t, func(fx *fixture, _ string) {
		fx.assertNever("ui stops serving", 235*time.Second, func() bool { return !fx.serves("ui")() })
		fx.expectLastHold(10 * time.Second)
		fx.waitUntil("b is ready", 3*time.Second, fx.isReady("b"))
	})
}

func TestEndlessCallThatDependentHasServedDelaysTheSwitchOnce(t *testing.T) {
	t.Parallel()
	runBesideLongRequest(t, func(fx *fixture, long string) {
		fx.edges[0].addCalls(long, long+"-0", -1)
		fx.waitUntil("new calls to ui wait", 2*time.Second, fx.holdsCalls("ui"))
		fx.edges[0].addWaitingCalls("ui", 1)
		fx.waitUntil("b is ready", 305*time.Second, fx.isReady("b"))
	})
}

func TestDependentStopsServingBeforeALimitThatIsSet(t *testing.T) {
	t.Parallel()
	for _, long := range []string{"a", "ui"} {
		t.Run(long, func(t *testing.T) {
			runWithChecker(t, func(fx *fixture) {
				fx.scalerController.DrainTimeouts.ManualIsExplicit = true
				addGroupWithDependent(fx, "")
			}, func(fx *fixture, _ *scriptedChecker) {
				fx.edges[0].addCalls(long, long+"-0", 1)
				fx.edges[0].addWaitingCalls("b", 1)
				fx.waitUntil("new calls to ui wait", 21*time.Second, fx.holdsCalls("ui"))
				heldAt := time.Now()
				fx.edges[0].addWaitingCalls("ui", 1)
				fx.waitUntil("ui serves", 62*time.Second, fx.serves("ui"))
				fx.edges[0].addServedCalls("ui", 1)
				fx.waitUntil("new calls to ui wait", 243*time.Second-time.Since(heldAt), fx.holdsCalls("ui"))
				fx.assertNever("a stops", 55*time.Second, func() bool { return !fx.isRequested("a")() })
				fx.waitUntil("b is ready", 305*time.Second-time.Since(heldAt), fx.isReady("b"))
			})
		})
	}
}
