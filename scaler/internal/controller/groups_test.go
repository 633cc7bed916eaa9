package controller_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// runWithGroup runs body as the leader of a group with the members a and b, which have the extra annotations.
func runWithGroup(t *testing.T, extra map[string]string, body func(fx *fixture)) {
	t.Helper()
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		annotations := map[string]string{"SlimFaas/ExclusiveGroup": "gpu0"}
		maps.Copy(annotations, extra)
		fx.orchestrator.AddFunction("a", annotations)
		fx.orchestrator.AddFunction("b", annotations)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(10 * time.Second)
			body(fx)
		})
	})
}

func (fx *fixture) isReady(name string) func() bool {
	return func() bool { return fx.recordSummary(name) == "1 READY" }
}

func (fx *fixture) isRequested(name string) func() bool {
	return func() bool { return fx.requestedReplicas(name) > 0 }
}

// call makes one call wait until the function is ready.
func (fx *fixture) call(name string) {
	fx.t.Helper()
	fx.edges[0].addWaitingCalls(name, 1)
	fx.waitUntil(name+" is ready", 2*time.Minute, fx.isReady(name))
	fx.edges[0].addWaitingCalls(name, -1)
}

func TestIdleHolderYieldsAfterItsMinimumStay(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waker.WakeNow([]string{"b"}) // as on every scaler
		fx.assertNever("b starts", 9*time.Second, fx.isRequested("b"))
		if reason := fx.explain("b").Reason; !strings.Contains(reason, "a holds the exclusive group gpu0") ||
			fx.lastRecord("b").GetGroupHolder() != "a" {
			t.Errorf("reason %q, record %v", reason, fx.lastRecord("b"))
		}
		fx.waitUntil("b starts", 1200*time.Millisecond, fx.isRequested("b"))
		want := []string{"scale a 1 []", "scale a 0 [a-0]", "scale b 1 []"}
		if got := fx.orchestrator.RequestLog(); !slices.Equal(got, want) {
			t.Errorf("requests to the orchestrator = %q, want %q", got, want)
		}
	})
}

func TestMemberThatAwaitsDeploymentDisplacesNoHolder(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("b", func(w *orchestrator.Workload) { w.HeldByDeployment = "its migration has not run" })
		fx.call("a")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("b starts", 15*time.Second, fx.isRequested("b"))
		fx.orchestrator.EditWorkload("b", func(w *orchestrator.Workload) { w.HeldByDeployment = "" })
		fx.waitUntil("b starts", 2*time.Second, fx.isRequested("b"))
	})
}

func TestHolderThatAwaitsDeploymentYieldsAtOnce(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) { w.HeldByDeployment = "its migration has not run" })
		fx.edges[0].addWaitingCalls("a", 1)
		fx.waitUntil("a takes the free group", time.Second, fx.isRequested("a"))
		fx.edges[0].addWaitingCalls("b", 1)
		fx.waitUntil("b starts", decide.GroupSettleTime+2*time.Second, fx.isRequested("b"))
	})
}

func TestBusyHolderDrainsAfterMaximumWait(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[1].addCalls("a", "a-0", 1) // a request that never ends
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("a drains", 19*time.Second, func() bool { return !fx.isReady("a")() })
		fx.waitUntil("a drains", 2*time.Second, func() bool { return fx.recordSummary("a") == "0 DRAINING" })
		fx.edges[1].addWaitingCalls("a", 1) // must not cancel the drain
		fx.assertNever("b starts", 299*time.Second, fx.isRequested("b"))
		fx.waitUntil("b starts", 2*time.Second, fx.isRequested("b"))
	})
}

func TestHolderYieldsOnlyAfterItsIdleCheck(t *testing.T) {
	runWithChecker(t, func(fx *fixture) {
		group := map[string]string{"SlimFaas/ExclusiveGroup": "gpu0", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "1h"}
		fx.addCheckedFunction("a", 1, group)
		fx.addCheckedFunction("b", 0, group)
	}, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "a-0")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.expectRecordStays("a", "1 READY", 5*time.Minute)
		checker.set(decide.IdlePassed, "a-0")
		fx.waitUntil("b is ready", 6*time.Second, fx.isReady("b"))
	})
}

// runWithBusyHolder runs body when the member a has a call and is busy, and a call has just begun to wait for b.
func runWithBusyHolder(t *testing.T, body func(*fixture, *scriptedChecker)) {
	t.Helper()
	runWithChecker(t, func(fx *fixture) {
		group := map[string]string{"SlimFaas/ExclusiveGroup": "gpu0", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "1h"}
		fx.addCheckedFunction("a", 1, group)
		fx.addCheckedFunction("b", 0, group)
	}, func(fx *fixture, checker *scriptedChecker) {
		checker.set(decide.IdleBusy, "a-0")
		fx.edges[0].addCalls("a", "a-0", 1)
		fx.edges[0].addWaitingCalls("b", 1)
		body(fx, checker)
	})
}

func TestHolderThatIsBusyOnlyWithCallsYields(t *testing.T) {
	runWithBusyHolder(t, func(fx *fixture, checker *scriptedChecker) {
		fx.expectRecordStays("a", "1 READY", 19*time.Second)
		fx.waitUntil("a drains", 2*time.Second, func() bool { return fx.recordSummary("a") == "0 DRAINING" })
		fx.edges[0].addWaitingCalls("a", 1)
		fx.expectRecordStays("a", "0 DRAINING", 20*time.Second)
		checker.set(decide.IdlePassed, "a-0")
		fx.edges[0].addCalls("a", "a-0", -1)
		fx.waitUntil("b is ready", time.Second, fx.isReady("b"))
	})
}

func TestHolderWithWorkOfItsOwnServesAgainAfterADrain(t *testing.T) {
	runWithBusyHolder(t, func(fx *fixture, _ *scriptedChecker) {
		isDraining := func() bool { return fx.recordSummary("a") == "0 DRAINING" }
		fx.waitUntil("a drains", 21*time.Second, isDraining)
		fx.waitUntil("a serves after the drain timeout", 301*time.Second, fx.isReady("a"))
		fx.expectRecordStays("a", "1 READY", 19*time.Second)
		fx.waitUntil("a drains again", 2*time.Second, isDraining)
		fx.edges[0].addCalls("a", "a-0", -1)
		fx.waitUntil("a serves as soon as its calls have ended", time.Second, fx.isReady("a"))
		fx.expectRecordStays("a", "1 READY", 5*time.Minute)
		if requests := fx.orchestrator.RequestLog(); fx.isRequested("b")() || slices.Contains(requests, "scale a 0 [a-0]") {
			t.Errorf("requests to the orchestrator = %q, want neither b started nor a stopped", requests)
		}
	})
}

func TestMemberWithExternalAutoscalerIsInvalid(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) {
			w.ExternalAutoscaler = "HorizontalPodAutoscaler a"
			w.AutoscalerMinReplicas = 1
		})
		synctest.Sleep(time.Second)
		const want = "HorizontalPodAutoscaler a scales it; remove that autoscaler"
		if problems := fx.explain("a").Problems; len(problems) != 1 || !strings.Contains(problems[0], want) {
			t.Errorf("problems of a = %q, want one that contains %q", problems, want)
		}
		fx.edges[0].addWaitingCalls("a", 1)
		fx.waker.WakeNow([]string{"a"})
		fx.assertNever("a starts", time.Minute, fx.isRequested("a"))
		fx.call("b")
	})
}

func TestNextMemberWaitsUntilHolderHasEnded(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) {
			w.Replicas = []orchestrator.Replica{{Name: "a-0"}} // terminating, without an address
		})
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("b starts", 2*time.Minute, fx.isRequested("b"))
		fx.orchestrator.EditWorkload("a", func(w *orchestrator.Workload) { w.Replicas[0].HasEnded = true })
		fx.waitUntil("b starts", 3*time.Second, fx.isRequested("b"))
	})
}

func TestStartsByOthersAreCorrected(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("b")
		for name, replicas := range map[string]int{"a": 1, "b": 3} {
			fx.orchestrator.EditWorkload(name, func(w *orchestrator.Workload) {
				w.DesiredReplicas = replicas
				w.Revision = "by hand"
			})
		}
		fx.waitUntil("only b runs", time.Second, func() bool {
			return fx.requestedReplicas("a") == 0 && fx.requestedReplicas("b") == 1
		})
	})
}

func TestMemberStartsOnlyIfOthersAreConfirmedAsleep(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		// Another leader starts a between the decision and the request.
		fx.orchestrator.SetFailHook(func(request string, _ bool) error {
			if request == "scale a" {
				return &orchestrator.ConflictError{Function: "a", Current: orchestrator.ScaleResult{DesiredReplicas: 1}}
			}
			return nil
		})
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("b starts", 10*time.Second, fx.isRequested("b"))
		fx.orchestrator.SetFailHook(nil)
		fx.waitUntil("b starts", 15*time.Second, fx.isRequested("b"))
	})
}

func TestHolderWaitsForCallsOfItsDependents(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.AddFunction("api", map[string]string{"SlimFaas/DependsOn": "a"})
		fx.orchestrator.AddFunction("web", map[string]string{"SlimFaas/DependsOn": "api"})
		synctest.Sleep(time.Second)
		fx.call("web")
		fx.edges[1].addCalls("web", "web-0", 1)
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("b starts", 40*time.Second, fx.isRequested("b"))
		fx.edges[1].addCalls("web", "web-0", -1)
		fx.waitUntil("b is ready", time.Second, fx.isReady("b"))
		fx.edges[0].addWaitingCalls("b", -1)
		fx.assertNever("idle dependents bring a back", time.Minute, fx.isRequested("a"))
		if record := fx.lastRecord("web"); !slices.Contains(record.GetAwaited(), "a") || record.GetGroupHolder() != "b" {
			t.Errorf("calls to web must wait for a: %v", record)
		}
		fx.edges[0].addWaitingCalls("web", 1)
		fx.waitUntil("a is back", time.Second, fx.isReady("a"))
	})
}

func TestFunctionThatNeedsTwoMembersIsInvalid(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.AddFunction("api", map[string]string{"SlimFaas/DependsOn": "a"})
		fx.orchestrator.AddFunction("web", map[string]string{"SlimFaas/DependsOn": "api,b"})
		synctest.Sleep(time.Second)
		if problems := fx.explain("web").Problems; len(problems) != 1 || !strings.Contains(problems[0], "b and a") {
			t.Errorf("problems of web = %q, want one that contains %q", problems, "b and a")
		}
	})
}

func TestGroupsOfDifferentNamespacesAreIndependent(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.orchestrator.EditWorkload("b", func(w *orchestrator.Workload) { w.Namespace = "other" })
		fx.call("a")
		fx.call("b")
		if !fx.isReady("a")() {
			t.Errorf("a was stopped: %v", fx.orchestrator.RequestLog())
		}
	})
}

func TestKeepAwakeStartsOneMember(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.applyOverrideOp(override.KeepAwakeOp(time.Second))
		fx.waitUntil("a is ready", time.Second, fx.isReady("a"))
		fx.assertNever("b starts", 2*time.Minute, fx.isRequested("b"))
		if status := fx.lastRecord("b").GetKeepAwake(); status != wire.KeepAwake_KEEP_AWAKE_SKIPPED {
			t.Errorf("KeepAwake of b = %v, want %v", status, wire.KeepAwake_KEEP_AWAKE_SKIPPED)
		}
	})
}

func TestChangedTemplatesStartOneMemberAtATime(t *testing.T) {
	annotations := map[string]string{"SlimFaas/WakeOnDeploy": "true", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "60"}
	runWithGroup(t, annotations, func(fx *fixture) {
		for _, name := range []string{"a", "b"} {
			fx.orchestrator.EditWorkload(name, func(w *orchestrator.Workload) { w.TemplateHash = "new" })
		}
		fx.assertNever("b starts", 59*time.Second, fx.isRequested("b"))
		fx.waitUntil("b starts after a has gone to sleep", 5*time.Second, fx.isRequested("b"))
	})
}

func TestRestartedHolderKeepsItsTurn(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		fx.call("a")
		fx.edges[0].addWaitingCalls("b", 1)
		if refusal, err := fx.scalerController.Restart(fx.t.Context(), "a"); refusal != "" || err != nil {
			t.Fatalf("Restart(a) = %q, %v, want no refusal and no error", refusal, err)
		}
		fx.waitUntil("b starts", time.Minute, fx.isRequested("b"))
		want := []string{"scale a 1 []", "scale a 0 [a-0]", "scale a 1 []", "scale a 0 [a-0]", "scale b 1 []"}
		if got := fx.orchestrator.RequestLog(); !slices.Equal(got, want) {
			t.Errorf("requests to the orchestrator = %q, want %q", got, want)
		}
	})
}
