package controller_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// runWithRollout runs body while the function api has one ready pod. isStopped reports whether that pod is gone.
func runWithRollout(t *testing.T, annotations map[string]string, body func(fx *fixture, isStopped func() bool)) {
	t.Helper()
	runWithChecker(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("api", annotations)
		fx.scaleDirectly("api", 1)
	}, func(fx *fixture, _ *scriptedChecker) {
		synctest.Sleep(6 * time.Second)
		old := fx.replicaInstances("api")[0]
		body(fx, func() bool { return !slices.Contains(fx.replicaInstances("api"), old) })
	})
}

// setRolloutPod adds or replaces the first pod of a new version of api.
func (fx *fixture) setRolloutPod(pod orchestrator.Replica) {
	pod.Name = "api-new"
	fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) {
		w.Replicas = []orchestrator.Replica{w.Replicas[0], pod}
		w.HasOnlyOldReady = pod.Phase != orchestrator.Ready && !pod.Unschedulable
		w.StayAwakeReason = "its rollout is unfinished"
	})
	synctest.Sleep(time.Second)
}

var missingImagePod = orchestrator.Replica{
	Phase:        orchestrator.Pending,
	Cause:        function.CauseImageUnavailable,
	Detail:       "no such image",
	FailsToStart: true,
}

func TestRestartFailsWithAStuckRolloutAndKeepsItsOldPod(t *testing.T) {
	for name, c := range map[string]struct {
		pod         orchestrator.Replica
		createError string
		replicasMin string
		after       time.Duration
		cause       function.Cause
		want        string
	}{
		"missing image": {pod: missingImagePod, cause: function.CauseImageUnavailable, want: "api-new: no such image"},
		"crash loop": {
			pod:   orchestrator.Replica{Phase: orchestrator.Pending, Cause: function.CauseCrashed, CrashCount: 3},
			cause: function.CauseCrashed, want: "api-new",
		},
		"never ready": {
			pod:   orchestrator.Replica{Phase: orchestrator.Starting, Cause: function.CauseUnhealthy, Detail: "probe"},
			after: 10 * time.Minute, cause: function.CauseStartTimeout, want: "api-new: probe",
		},
		"quota":   {createError: "exceeded quota", cause: function.CauseCannotRun, want: "exceeded quota"},
		"minimum": {pod: missingImagePod, replicasMin: "1", cause: function.CauseImageUnavailable, want: "`slimfaas pause api`"},
	} {
		t.Run(name, func(t *testing.T) {
			annotations := map[string]string{"SlimFaas/ReplicasMin": cmp.Or(c.replicasMin, "0")}
			runWithRollout(t, annotations, func(fx *fixture, _ func() bool) {
				fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) {
					w.Namespace = "shop"
					w.ReplicaCreateError = c.createError
				})
				fx.setRolloutPod(c.pod)
				fx.setOperatorTimeout("api", drain.Restart, new(30*time.Second))
				fx.requestRestart("api", "")
				synctest.Sleep(c.after + 2*time.Second)
				got := fx.expectRestart(statusview.RestartFailed, c.cause)
				for _, want := range []string{c.want, "`kubectl rollout undo deployment/api -n shop`", "`slimfaas sleep api`"} {
					if !strings.Contains(got.Detail, want) {
						t.Errorf("%q lacks %q", got.Detail, want)
					}
				}
				if log := fx.orchestrator.RequestLog(); got.OldReady != 1 || len(log) != 1 {
					t.Errorf("%+v after the requests %q", got, log)
				}
			})
		})
	}
}

func TestRestartWaitsForAHealthyRollout(t *testing.T) {
	runWithRollout(t, nil, func(fx *fixture, isStopped func() bool) {
		fx.setRolloutPod(orchestrator.Replica{
			Phase:        orchestrator.Pending,
			Cause:        function.CauseCrashed,
			Detail:       "exit 1",
			FailsToStart: true,
			CrashCount:   1,
		})
		fx.requestRestart("api", "")
		fx.expectRecordStays("api", "1 READY PENDING", time.Minute)
		if waits := fx.explain("api").WaitingFor; len(waits) != 1 || !strings.Contains(waits[0], "rollout") {
			t.Errorf("it waits for %q", waits)
		}
		fx.setRolloutPod(orchestrator.Replica{Phase: orchestrator.Ready})
		fx.waitUntil("the old pod stops", time.Second, isStopped)
		fx.expectRestart(statusview.RestartSucceeded, "")
	})
}

func TestRolloutCancelsTheDrainOfARestart(t *testing.T) {
	runWithRollout(t, nil, func(fx *fixture, isStopped func() bool) {
		fx.edges[0].addCalls("api", "api-0", 1)
		fx.requestRestart("api", "")
		fx.waitUntil("draining", time.Second, func() bool { return fx.recordSummary("api") == "0 DRAINING" })
		fx.setRolloutPod(orchestrator.Replica{Phase: orchestrator.Starting})
		fx.edges[0].addCalls("api", "api-0", -1)
		fx.assertNever("the old pod stops", time.Minute, isStopped)
		fx.expectRecordStays("api", "1 READY STARTING", time.Second)
	})
}

func TestOldPodOfARolloutCanStillBeStopped(t *testing.T) {
	for name, command := range map[string]func(fx *fixture){
		"force": func(fx *fixture) {
			fx.setRolloutPod(missingImagePod)
			fx.setOperatorTimeout("api", drain.Restart, new(time.Duration))
			fx.requestRestart("api", "")
		},
		"unschedulable": func(fx *fixture) {
			fx.setRolloutPod(orchestrator.Replica{Phase: orchestrator.Pending, Unschedulable: true})
			fx.requestRestart("api", "")
		},
		"sleep during the wait": func(fx *fixture) {
			fx.setRolloutPod(orchestrator.Replica{Phase: orchestrator.Starting})
			fx.requestRestart("api", "")
			synctest.Sleep(time.Second)
			fx.setOverride("api", 0, 10*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithRollout(t, nil, func(fx *fixture, isStopped func() bool) {
				command(fx)
				fx.waitUntil("the old pod stops", 3*time.Second, isStopped)
			})
		})
	}
}

// A policy may forbid zero replicas, and an admission webhook that is down fails the request with status 500.
func TestRestartThatCannotStopItsOnlyPodKeepsItServing(t *testing.T) {
	for _, kind := range []error{orchestrator.ErrRefused, orchestrator.ErrUnreachable} {
		t.Run(kind.Error(), func(t *testing.T) {
			runWithRollout(t, nil, func(fx *fixture, isStopped func() bool) {
				fx.orchestrator.DenyScaleDowns(fmt.Errorf("%w: denied by no-zero", kind))
				fx.requestRestart("api", "")
				synctest.Sleep(2 * time.Second)
				if got := fx.explain("api").WaitingFor; !strings.Contains(strings.Join(got, ""), "no-zero") {
					t.Errorf("WaitingFor = %q, want it to name the policy", got)
				}
				fx.waitUntil("the pod serves again", 15*time.Second, func() bool { return fx.recordSummary("api") == "1 READY" })
				if got := fx.expectRestart(statusview.RestartFailed, function.CauseOther); !strings.Contains(got.Detail, "no-zero") {
					t.Errorf("Detail = %q, want it to name the policy", got.Detail)
				}
				fx.orchestrator.DenyScaleDowns(nil)
				fx.assertNever("the pod stops", 10*time.Second, isStopped)
				fx.requestRestart("api", "")
				fx.waitUntil("the next restart stops the pod", time.Second, isStopped)
			})
		})
	}
}

func TestRestartOutlastsBriefDenial(t *testing.T) {
	runWithRollout(t, nil, func(fx *fixture, isStopped func() bool) {
		fx.orchestrator.DenyScaleDowns(orchestrator.ErrRefused)
		fx.requestRestart("api", "")
		synctest.Sleep(5 * time.Second)
		fx.orchestrator.DenyScaleDowns(nil)
		fx.waitUntil("the old pod stops", 5*time.Second, isStopped)
		synctest.Sleep(time.Second)
		fx.expectRestart(statusview.RestartSucceeded, "")
	})
}
