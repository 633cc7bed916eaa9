package wake_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/scaler/internal/wake"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// fixture runs two standby scalers against one fake orchestrator.
type fixture struct {
	t            *testing.T
	orchestrator *orchestratortest.Fake
	wakers       []*wake.Waker
	leading      atomic.Bool
	mu           sync.Mutex
	// hints are the replica addresses that the wakers sent to edges, as "function replica state".
	hints []string
}

func runWithFixture(t *testing.T, test func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		fx := &fixture{t: t, orchestrator: orchestratortest.NewFake()}
		fx.orchestrator.StartupDelay = 100 * time.Millisecond
		var wg sync.WaitGroup
		for range 2 {
			workloads := workload.New(time.Now, slog.New(slog.DiscardHandler))
			waker := wake.New(wake.Options{
				Orchestrator: fx.orchestrator,
				Workloads:    workloads,
				Log:          slog.New(slog.DiscardHandler),
				IsLeading:    fx.leading.Load,
				PublishHint: func(function string, _ *workload.Function, r *orchestrator.Replica) {
					fx.mu.Lock()
					defer fx.mu.Unlock()
					state := "starting"
					if r.Phase == orchestrator.Ready {
						state = "ready"
					}
					fx.hints = append(fx.hints, function+" "+r.Name+" "+state)
				},
			})
			fx.wakers = append(fx.wakers, waker)
			wg.Go(func() { _ = fx.orchestrator.Watch(ctx, workloads) })
			wg.Go(func() { _ = waker.Run(ctx) })
		}
		synctest.Wait()
		test(fx)
		cancel()
		wg.Wait()
	})
}

// broadcastWake simulates a wake on the bus: both scalers receive it, and it is assigned to the second.
func (fx *fixture) broadcastWake(functions ...string) {
	for _, waker := range fx.wakers {
		waker.WakeAsBackup(functions)
	}
	fx.wakers[1].WakeNow(functions)
	synctest.Wait()
}

func (fx *fixture) expectRequests(want ...string) {
	fx.t.Helper()
	if got := fx.orchestrator.RequestLog(); !slices.Equal(got, want) {
		fx.t.Errorf("requests %v, want %v", got, want)
	}
}

func TestRepeatedWakesCauseOneRequest(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/ReplicasAtStart": "2", "SlimFaas/ReplicasMin": "0"})
		synctest.Sleep(time.Millisecond)
		for range 20 {
			fx.broadcastWake("hello")
			synctest.Sleep(50 * time.Millisecond)
		}
		fx.expectRequests("wake hello 2")
	})
}

func TestAssignedScalerWakesImmediately(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello") // the fake clock does not advance
		fx.expectRequests("wake hello 1")
		synctest.Sleep(time.Second)
		if requests := fx.wakers[0].RequestCount(); requests != 0 {
			t.Errorf("the backup scaler also sent %d requests", requests)
		}
	})
}

// The wakes are assigned alternately to the two scalers.
func TestWakeStormIsSharedWithoutDuplicates(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.WakeDelay = 50 * time.Millisecond
		const n = 400
		for i := range n {
			fx.orchestrator.AddFunction(fmt.Sprintf("storm-%d", i), nil)
		}
		synctest.Sleep(time.Millisecond)
		for i := range n {
			name := []string{fmt.Sprintf("storm-%d", i)}
			fx.wakers[0].WakeAsBackup(name)
			fx.wakers[1].WakeAsBackup(name)
			fx.wakers[i%2].WakeNow(name)
		}
		synctest.Sleep(2 * time.Second)
		if got := len(fx.orchestrator.RequestLog()); got != n {
			t.Errorf("%d of %d are raised", got, n)
		}
		requests := fx.wakers[0].RequestCount() + fx.wakers[1].RequestCount()
		if requests > n+n/10 || min(fx.wakers[0].RequestCount(), fx.wakers[1].RequestCount()) < n*2/5 {
			t.Errorf("the two asked %d and %d times for %d wakes", fx.wakers[0].RequestCount(), fx.wakers[1].RequestCount(), n)
		}
	})
}

// The bus may assign a wake to a scaler that hangs.
func TestBackupWakesIfAssignedScalerIsDead(t *testing.T) {
	t.Parallel()
	for name, afterWake := range map[string]func(*wake.Waker){
		"nobody leads":     func(*wake.Waker) {},
		"the backup leads": func(leader *wake.Waker) { leader.WakeForLeader("hello") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, func(fx *fixture) {
				fx.orchestrator.AddFunction("hello", nil)
				synctest.Sleep(time.Millisecond)
				var wantRequests []string
				for range 2 { // and a second time after it has slept
					fx.wakers[0].WakeAsBackup([]string{"hello"})
					afterWake(fx.wakers[0])
					synctest.Sleep(29 * time.Millisecond)
					fx.expectRequests(wantRequests...)
					synctest.Sleep(time.Millisecond)
					wantRequests = append(wantRequests, "wake hello 1")
					fx.expectRequests(wantRequests...)
					synctest.Sleep(10 * time.Second) // let the wake expire
					f := fx.orchestrator.Get("hello")
					if _, err := fx.orchestrator.Scale(t.Context(),
						orchestrator.ScaleRequest{Function: "hello", IfRevision: f.Revision}); err != nil {
						t.Fatal(err)
					}
					wantRequests = append(wantRequests, "scale hello 0 []")
					synctest.Sleep(2 * time.Second)
				}
			})
		})
	}
}

func TestUnknownAndMisconfiguredFunctionsAreIgnored(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("bad", map[string]string{"SlimFaas/ReplicasMin": "x"})
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("bad", "nobody", "", strings.Repeat("x", 10_000))
		synctest.Sleep(5 * time.Second)
		fx.expectRequests()
		if n := len(fx.wakers[0].LastWakes()); n != 0 {
			t.Errorf("%d names are remembered", n)
		}
	})
}

func TestDependenciesFirstWithoutALeader(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("shop", map[string]string{"SlimFaas/DependsOn": "db, mail"})
		fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/DependsOn": "disk"})
		fx.orchestrator.AddFunction("mail", nil)
		fx.orchestrator.AddFunction("disk", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("shop")
		synctest.Sleep(time.Second)
		got := fx.orchestrator.RequestLog()
		if len(got) != 4 {
			t.Fatalf("requests %v", got)
		}
		slices.Sort(got[:2])
		if !slices.Equal(got, []string{"wake disk 1", "wake mail 1", "wake db 1", "wake shop 1"}) {
			t.Errorf("requests %v", got)
		}
	})
}

func TestUnrepeatedWakeExpires(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.StartupDelay = 10 * time.Second
		fx.orchestrator.AddFunction("shop", map[string]string{"SlimFaas/DependsOn": "db"})
		fx.orchestrator.AddFunction("db", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("shop")
		synctest.Sleep(time.Minute)
		fx.expectRequests("wake db 1") // the caller went away before the database was up
	})
}

func TestRepeatedWakeWaitsForSlowDependency(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.StartupDelay = 10 * time.Second
		fx.orchestrator.AddFunction("shop", map[string]string{"SlimFaas/DependsOn": "db"})
		fx.orchestrator.AddFunction("db", nil)
		synctest.Sleep(time.Millisecond)
		for range 11 {
			fx.broadcastWake("shop")
			synctest.Sleep(time.Second)
		}
		fx.expectRequests("wake db 1", "wake shop 1")
	})
}

func TestFailedWakeIsRetried(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		var failures atomic.Int32
		fx.orchestrator.SetFailHook(func(_ string, afterEffect bool) error {
			if !afterEffect && failures.Add(1) <= 4 {
				return orchestrator.ErrUnreachable
			}
			return nil
		})
		fx.broadcastWake("hello")
		synctest.Sleep(time.Second)
		fx.expectRequests("wake hello 1")
	})
}

func TestReconnectResetsBackoff(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.orchestrator.SetFailHook(func(string, bool) error { return orchestrator.ErrUnreachable })
		fx.broadcastWake("hello")
		synctest.Sleep(1700 * time.Millisecond) // the next attempt would come in half a second
		fx.orchestrator.SetFailHook(nil)
		fx.expectRequests()
		fx.orchestrator.InterruptWatches()
		synctest.Sleep(time.Millisecond)
		fx.expectRequests("wake hello 1")
	})
}

func TestWakeSucceedsWithStaleRevision(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.orchestrator.InterruptWatches() // the scalers' snapshots are stale for a moment
		fx.orchestrator.EditWorkload("hello", func(f *orchestrator.Workload) { f.Revision = "other" })
		fx.broadcastWake("hello")
		synctest.Sleep(time.Second)
		fx.expectRequests("wake hello 1")
	})
}

func TestWakeRightAfterScaleToZero(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello")
		synctest.Sleep(200 * time.Millisecond)
		f := fx.orchestrator.Get("hello")
		if _, err := fx.orchestrator.Scale(t.Context(),
			orchestrator.ScaleRequest{Function: "hello", IfRevision: f.Revision}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		fx.broadcastWake("hello")
		synctest.Sleep(10 * time.Millisecond)
		fx.expectRequests("wake hello 1", "scale hello 0 []", "wake hello 1")
	})
}

// If "docker compose down" stops a function that was just woken, it must stay down.
func TestUserStopCancelsEarlierWake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello")
		synctest.Sleep(time.Second)
		fx.orchestrator.EditWorkload("hello", func(f *orchestrator.Workload) {
			f.DesiredReplicas = 0
			f.Replicas = nil
			f.StoppedByUser = true
		})
		synctest.Wait()
		if lastWakes := fx.wakers[0].LastWakes(); len(lastWakes) != 0 {
			t.Errorf("still woken: %v", lastWakes)
		}
		synctest.Sleep(5 * time.Second)
		fx.expectRequests("wake hello 1")
		fx.broadcastWake("hello")
		synctest.Sleep(10 * time.Millisecond)
		fx.expectRequests("wake hello 1", "wake hello 1")
	})
}

func TestUnschedulableFunctionIsNotWoken(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.orchestrator.EditWorkload("hello", func(f *orchestrator.Workload) {
			f.Replicas = []orchestrator.Replica{
				{Name: "hello-0", Phase: orchestrator.Pending, Unschedulable: true, Detail: "exceeded quota"},
			}
		})
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello")
		synctest.Sleep(time.Second)
		fx.expectRequests()
	})
}

func TestHintsAreSentWithoutLeader(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello")
		synctest.Sleep(10 * time.Millisecond)
		fx.mu.Lock()
		if !slices.Contains(fx.hints, "hello hello-0 starting") {
			t.Errorf("10 ms after the wake the hints are %v", fx.hints)
		}
		fx.mu.Unlock()
		synctest.Sleep(10 * time.Second)
		fx.mu.Lock()
		defer fx.mu.Unlock()
		count := map[string]int{}
		for _, hint := range fx.hints {
			count[hint]++
		}
		if count["hello hello-0 ready"] != 12 || count["hello hello-0 starting"] < 4 {
			t.Errorf("sent %v: want each state a few times from each scaler", count)
		}
	})
}

func TestLeaderSendsNoHints(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(fx *fixture) {
		fx.leading.Store(true)
		fx.orchestrator.AddFunction("hello", nil)
		synctest.Sleep(time.Millisecond)
		fx.broadcastWake("hello")
		synctest.Sleep(10 * time.Second)
		fx.mu.Lock()
		defer fx.mu.Unlock()
		if len(fx.hints) != 0 {
			t.Errorf("hints %v", fx.hints)
		}
	})
}
