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
	hints        []string
}

func runWithFixture(t *testing.T, test func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &fixture{t: t, orchestrator: orchestratortest.NewFake()}
		w.orchestrator.StartTime = 100 * time.Millisecond
		var wait sync.WaitGroup
		for range 2 {
			view := workload.New(time.Now, slog.New(slog.DiscardHandler))
			waker := wake.New(wake.Options{
				Orchestrator: w.orchestrator, Workloads: view, Log: slog.New(slog.DiscardHandler), Leading: w.leading.Load,
				Hint: func(function string, _ *workload.Function, r *orchestrator.Replica) {
					w.mu.Lock()
					defer w.mu.Unlock()
					state := "starting"
					if r.Phase == orchestrator.Ready {
						state = "ready"
					}
					w.hints = append(w.hints, function+" "+r.Name+" "+state)
				},
			})
			w.wakers = append(w.wakers, waker)
			wait.Go(func() { _ = w.orchestrator.Watch(ctx, view) })
			wait.Go(func() { _ = waker.Run(ctx) })
		}
		synctest.Wait()
		test(w)
		cancel()
		wait.Wait()
	})
}

// broadcastWake simulates a wake on the bus: both scalers receive it, and it is assigned to the second.
func (w *fixture) broadcastWake(functions ...string) {
	for _, waker := range w.wakers {
		waker.WakeAsBackup(functions)
	}
	w.wakers[1].WakeNow(functions)
	synctest.Wait()
}

func (w *fixture) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *fixture) expectRequests(want ...string) {
	w.t.Helper()
	if got := w.orchestrator.Log(); !slices.Equal(got, want) {
		w.t.Errorf("requests %v, want %v", got, want)
	}
}

func TestRepeatedWakesCauseOneRequest(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/ReplicasAtStart": "2", "SlimFaas/ReplicasMin": "0"})
		w.sleep(time.Millisecond)
		for range 20 {
			w.broadcastWake("hello")
			w.sleep(50 * time.Millisecond)
		}
		w.expectRequests("wake hello 2")
	})
}

func TestAssignedScalerWakesImmediately(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("hello") // no time passes in here
		w.expectRequests("wake hello 1")
		w.sleep(time.Second)
		if requests := w.wakers[0].RequestCount(); requests != 0 {
			t.Errorf("the backup scaler also sent %d requests", requests)
		}
	})
}

// The wakes are assigned alternately to the two scalers.
func TestWakeStormIsSharedWithoutDuplicates(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.WakeTime = 50 * time.Millisecond
		const n = 400
		for i := range n {
			w.orchestrator.Add(fmt.Sprintf("storm-%d", i), nil)
		}
		w.sleep(time.Millisecond)
		for i := range n {
			name := []string{fmt.Sprintf("storm-%d", i)}
			w.wakers[0].WakeAsBackup(name)
			w.wakers[1].WakeAsBackup(name)
			w.wakers[i%2].WakeNow(name)
		}
		w.sleep(2 * time.Second)
		if got := len(w.orchestrator.Log()); got != n {
			t.Errorf("%d of %d are raised", got, n)
		}
		requests := w.wakers[0].RequestCount() + w.wakers[1].RequestCount()
		if requests > n+n/10 || min(w.wakers[0].RequestCount(), w.wakers[1].RequestCount()) < n*2/5 {
			t.Errorf("the two asked %d and %d times for %d wakes", w.wakers[0].RequestCount(), w.wakers[1].RequestCount(), n)
		}
	})
}

// The bus may assign a wake to a scaler that hangs.
func TestBackupWakesIfAssignedScalerIsDead(t *testing.T) {
	t.Parallel()
	for name, afterWake := range map[string]func(*wake.Waker){
		"nobody leads":     func(*wake.Waker) {},
		"the backup leads": func(leader *wake.Waker) { leader.Raise("hello") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, func(w *fixture) {
				w.orchestrator.Add("hello", nil)
				w.sleep(time.Millisecond)
				var log []string
				for range 2 { // and a second time after it has slept
					w.wakers[0].WakeAsBackup([]string{"hello"})
					afterWake(w.wakers[0])
					w.sleep(29 * time.Millisecond)
					w.expectRequests(log...)
					w.sleep(time.Millisecond)
					log = append(log, "wake hello 1")
					w.expectRequests(log...)
					w.sleep(10 * time.Second) // let the wake expire
					f := w.orchestrator.Get("hello")
					if _, err := w.orchestrator.Scale(t.Context(), orchestrator.Request{Function: "hello", IfRevision: f.Revision}); err != nil {
						t.Fatal(err)
					}
					log = append(log, "scale hello 0 []")
					w.sleep(2 * time.Second)
				}
			})
		})
	}
}

func TestUnknownAndBrokenFunctionsAreIgnored(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("bad", map[string]string{"SlimFaas/ReplicasMin": "x"})
		w.sleep(time.Millisecond)
		w.broadcastWake("bad", "nobody", "", strings.Repeat("x", 10_000))
		w.sleep(5 * time.Second)
		w.expectRequests()
		if n := len(w.wakers[0].LastWakes()); n != 0 {
			t.Errorf("%d names are remembered", n)
		}
	})
}

func TestDependenciesFirstWithoutALeader(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "db, mail"})
		w.orchestrator.Add("db", map[string]string{"SlimFaas/DependsOn": "disk"})
		w.orchestrator.Add("mail", nil)
		w.orchestrator.Add("disk", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("shop")
		w.sleep(time.Second)
		got := w.orchestrator.Log()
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
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.StartTime = 10 * time.Second
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "db"})
		w.orchestrator.Add("db", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("shop")
		w.sleep(time.Minute)
		w.expectRequests("wake db 1") // the caller went away before the database was up
	})
}

func TestRepeatedWakeWaitsForSlowDependency(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.StartTime = 10 * time.Second
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "db"})
		w.orchestrator.Add("db", nil)
		w.sleep(time.Millisecond)
		for range 11 {
			w.broadcastWake("shop")
			w.sleep(time.Second)
		}
		w.expectRequests("wake db 1", "wake shop 1")
	})
}

func TestFailedWakeIsRetried(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		var failures atomic.Int32
		w.orchestrator.Fail(func(_ string, done bool) error {
			if !done && failures.Add(1) <= 4 {
				return orchestrator.ErrUnreachable
			}
			return nil
		})
		w.broadcastWake("hello")
		w.sleep(time.Second)
		w.expectRequests("wake hello 1")
	})
}

func TestReconnectResetsBackoff(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.orchestrator.Fail(func(string, bool) error { return orchestrator.ErrUnreachable })
		w.broadcastWake("hello")
		w.sleep(1700 * time.Millisecond) // the next attempt would come in half a second
		w.orchestrator.Fail(nil)
		w.expectRequests()
		w.orchestrator.Interrupt()
		w.sleep(time.Millisecond)
		w.expectRequests("wake hello 1")
	})
}

func TestWakeSucceedsWithStaleRevision(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.orchestrator.Interrupt() // the views are stale for a moment
		w.orchestrator.Edit("hello", func(f *orchestrator.Workload) { f.Revision = "other" })
		w.broadcastWake("hello")
		w.sleep(time.Second)
		w.expectRequests("wake hello 1")
	})
}

func TestWakeRightAfterScaleToZero(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("hello")
		w.sleep(200 * time.Millisecond)
		f := w.orchestrator.Get("hello")
		if _, err := w.orchestrator.Scale(t.Context(), orchestrator.Request{Function: "hello", IfRevision: f.Revision}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.broadcastWake("hello")
		w.sleep(10 * time.Millisecond)
		w.expectRequests("wake hello 1", "scale hello 0 []", "wake hello 1")
	})
}

// If "docker compose down" stops a function that was just woken, it must stay down.
func TestUserStopCancelsEarlierWake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("hello")
		w.sleep(time.Second)
		w.orchestrator.Edit("hello", func(f *orchestrator.Workload) { f.Wanted, f.Replicas, f.StoppedByUser = 0, nil, true })
		synctest.Wait()
		if woken := w.wakers[0].LastWakes(); len(woken) != 0 {
			t.Errorf("still woken: %v", woken)
		}
		w.sleep(5 * time.Second)
		w.expectRequests("wake hello 1")
		w.broadcastWake("hello")
		w.sleep(10 * time.Millisecond)
		w.expectRequests("wake hello 1", "wake hello 1")
	})
}

func TestUnschedulableFunctionIsNotWoken(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.orchestrator.Edit("hello", func(f *orchestrator.Workload) {
			f.Replicas = []orchestrator.Replica{{Name: "hello-0", Phase: orchestrator.Pending, Unplaced: true, Detail: "exceeded quota"}}
		})
		w.sleep(time.Millisecond)
		w.broadcastWake("hello")
		w.sleep(time.Second)
		w.expectRequests()
	})
}

func TestHintsAreSentWithoutLeader(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("hello")
		w.sleep(10 * time.Millisecond)
		w.mu.Lock()
		if !slices.Contains(w.hints, "hello hello-0 starting") {
			t.Errorf("10 ms after the wake the hints are %v", w.hints)
		}
		w.mu.Unlock()
		w.sleep(10 * time.Second)
		w.mu.Lock()
		defer w.mu.Unlock()
		count := map[string]int{}
		for _, hint := range w.hints {
			count[hint]++
		}
		if count["hello hello-0 ready"] != 12 || count["hello hello-0 starting"] < 4 {
			t.Errorf("sent %v: want each state a few times from each scaler", count)
		}
	})
}

func TestLeaderSendsNoHints(t *testing.T) {
	t.Parallel()
	runWithFixture(t, func(w *fixture) {
		w.leading.Store(true)
		w.orchestrator.Add("hello", nil)
		w.sleep(time.Millisecond)
		w.broadcastWake("hello")
		w.sleep(10 * time.Second)
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.hints) != 0 {
			t.Errorf("hints %v", w.hints)
		}
	})
}
