package controller_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runRestart restarts the function api, whose new replicas take an hour to start, and runs body a second later.
func runRestart(fx *fixture, replicas int, body func()) {
	fx.orchestrator.AddFunction("api", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "60"})
	fx.scaleDirectly("api", replicas)
	fx.orchestrator.StartupDelay = time.Hour
	_ = fx.runAsLeader(1, func() {
		fx.sendFullReports()
		synctest.Sleep(6 * time.Second)
		fx.requestRestart("api", "")
		synctest.Sleep(time.Second)
		fx.expectRestart(statusview.RestartRunning, "")
		body()
	})
}

func (fx *fixture) expectRestart(state statusview.RestartState, cause function.Cause) *statusview.Restart {
	fx.t.Helper()
	got := fx.explain("api").Restart
	if got == nil || got.State != state || got.Cause != cause {
		fx.t.Fatalf("the restart is %+v, want %s %s; requests: %q", got, state, cause, fx.orchestrator.RequestLog())
	}
	return got
}

// setNewestReplica changes the state of the replica that was started last. As with an agent, a Pending replica has no
// ID of its own.
func (fx *fixture) setNewestReplica(phase orchestrator.Phase, cause function.Cause, crashes int) {
	fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) {
		w.Replicas = slices.Clone(w.Replicas)
		r := &w.Replicas[len(w.Replicas)-1]
		r.Phase = phase
		r.Cause = cause
		r.CrashCount = crashes
		r.Detail = string(cause)
		if phase == orchestrator.Pending {
			r.Instance = ""
		}
	})
	synctest.Sleep(5 * time.Second)
}

func TestRestartFailsAndKeepsOldReplicas(t *testing.T) {
	t.Parallel()
	for cause, crashes := range map[function.Cause]int{
		function.CauseCrashed: 3, function.CauseOOMKilled: 3, function.CauseCannotRun: 3, function.CauseStartTimeout: 1,
	} {
		for _, replicas := range []int{1, 3} {
			runWithFixture(t, twoEdges, func(fx *fixture) {
				runRestart(fx, replicas, func() {
					for attempt := range 2 { // a second attempt must not cost another old replica
						fx.setNewestReplica(orchestrator.Pending, cause, crashes+attempt)
						got := fx.expectRestart(statusview.RestartFailed, cause)
						if got.OldReady != replicas-1 || strings.Count(fx.recordSummary("api"), "READY") != replicas-1 ||
							fx.requestedReplicas("api") != replicas || fx.explain("api").Restarting {
							t.Errorf("%+v with the replicas %s", got, fx.recordSummary("api"))
						}
						fx.requestRestart("api", "")
						synctest.Sleep(time.Second)
						fx.expectRestart(statusview.RestartRunning, "")
					}
				})
			})
		}
	}
}

func TestRestartSurvivesTwoCrashes(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 1, func() {
			fx.setNewestReplica(orchestrator.Pending, function.CauseCrashed, 2)
			fx.expectRestart(statusview.RestartRunning, function.CauseCrashed)
			fx.setNewestReplica(orchestrator.Ready, "", 0)
			fx.expectRestart(statusview.RestartSucceeded, "")
		})
	})
}

func TestRestartWaitsForStartTimeoutDespiteIdleTimeout(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{0, 30 * time.Second, 15 * time.Minute} {
		runWithFixture(t, twoEdges, func(fx *fixture) {
			runRestart(fx, 2, func() {
				fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) { w.StartTimeout = timeout })
				fx.setNewestReplica(orchestrator.Starting, function.CausePortClosed, 0)
				synctest.Sleep(cmp.Or(timeout, 10*time.Minute) - 10*time.Second)
				fx.expectRestart(statusview.RestartRunning, function.CausePortClosed)
				synctest.Sleep(10 * time.Second)
				got := fx.expectRestart(statusview.RestartFailed, function.CauseStartTimeout)
				if !strings.HasSuffix(got.Detail, "api-1: PortClosed") {
					t.Errorf("the reason is %q", got.Detail)
				}
				synctest.Sleep(2 * time.Minute)
				if fx.requestedReplicas("api") != 0 {
					t.Error("the failed restart keeps the function awake")
				}
			})
		})
	}
}

func TestNextLeaderWaitsForTheNewReplica(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 1, func() {})
		requests := len(fx.orchestrator.RequestLog())
		fx.peerDigests = []*wire.TableDigest{{Version: fx.lastRecord("api").GetVersion()}}
		fx.resetScaler()
		_ = fx.runAsLeader(2, func() {
			synctest.Sleep(6 * time.Second)
			fx.expectRestart(statusview.RestartRunning, "")
			fx.setNewestReplica(orchestrator.Pending, function.CauseCrashed, 3)
			fx.expectRestart(statusview.RestartFailed, function.CauseCrashed)
		})
		if log := fx.orchestrator.RequestLog(); len(log) != requests {
			t.Errorf("the new leader scaled the function: %q", log)
		}
	})
}

func TestReplicaThatCrashesDuringItsDrainIsStillReplacedFirst(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 2, func() {
			healthy := fx.replicaInstances("api")[0]
			fx.edges[0].addCalls("api", "api-1", 1)
			fx.requestRestart("api", "")
			synctest.Sleep(time.Second)
			fx.setNewestReplica(orchestrator.Pending, function.CauseCrashed, 5)
			fx.edges[0].addCalls("api", "api-1", -1)
			synctest.Sleep(5 * time.Second)
			fx.expectRestart(statusview.RestartRunning, "")
			if !slices.Contains(fx.replicaInstances("api"), healthy) {
				t.Errorf("the healthy replica was stopped: %q", fx.orchestrator.RequestLog())
			}
		})
	})
}

func TestRestartCountsCrashesThatTheDriverDoesNot(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 1, func() {
			fx.setNewestReplica(orchestrator.Pending, function.CauseCrashed, 1)
			for _, id := range []string{"second", "third"} {
				fx.expectRestart(statusview.RestartRunning, function.CauseCrashed)
				fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) {
					w.Replicas = slices.Clone(w.Replicas)
					w.Replicas[0].Instance = id
				})
				synctest.Sleep(time.Second)
			}
			fx.expectRestart(statusview.RestartFailed, function.CauseCrashed)
		})
	})
}

func TestRestartEndsAtZeroReplicas(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 1, func() {
			fx.setOverride("api", 0, time.Minute)
			synctest.Sleep(10 * time.Second)
			fx.expectRestart(statusview.RestartSucceeded, "")
		})
	})
	runWithFixture(t, twoEdges, func(fx *fixture) {
		runRestart(fx, 1, func() {
			fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) {
				w.DesiredReplicas = 0
				w.Replicas = nil
				w.RanToCompletion = true
			})
			synctest.Sleep(time.Second)
			fx.expectRestart(statusview.RestartFailed, function.CauseOther)
		})
	})
}

func TestRestartDoesNotSucceedWithPodsOfTheOldVersion(t *testing.T) {
	t.Parallel()
	for _, rolloutFinishes := range []bool{false, true} {
		runWithFixture(t, twoEdges, func(fx *fixture) {
			runRestart(fx, 1, func() {
				fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) { w.HasOnlyOldReady = true })
				fx.setNewestReplica(orchestrator.Ready, "", 0)
				if got := fx.expectRestart(statusview.RestartRunning, ""); got.NewReady != 0 || got.OldReady != 1 {
					t.Errorf("the progress is %+v", got)
				}
				fx.orchestrator.EditWorkload("api", func(w *orchestrator.Workload) { w.HasOnlyOldReady = !rolloutFinishes })
				synctest.Sleep(10 * time.Minute)
				if rolloutFinishes {
					fx.expectRestart(statusview.RestartSucceeded, "")
				} else {
					fx.expectRestart(statusview.RestartFailed, function.CauseStartTimeout)
				}
			})
		})
	}
}
