package controller_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	idleTimeout10s = map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"}
	twoEdges       = []string{"edge-0", "edge-1"}
)

func TestFunctionWakesAndSleepsAfterIdleTimeout(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			if fx.requestedReplicas("hello") != 0 {
				t.Fatal("discovering a function must not wake it")
			}
			fx.edges[0].addWaitingCalls("hello", 1)
			fx.waitUntil("woken", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 1 })
			fx.waitUntil("published as ready", time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
			fx.edges[0].addWaitingCalls("hello", -1)
			fx.edges[0].addCalls("hello", "hello-0", 1)
			fx.assertNever("scaled down with an open call", 30*time.Second, func() bool {
				return fx.recordSummary("hello") != "1 READY"
			})
			fx.edges[0].addCalls("hello", "hello-0", -1)
			elapsed := fx.waitUntil("asleep", 12*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
			if elapsed < 10*time.Second || elapsed > 10100*time.Millisecond {
				t.Errorf("it slept after %s, not after 10 s", elapsed)
			}
			fx.waitUntil("published as asleep", time.Second, func() bool { return fx.recordSummary("hello") == "0 " })
		})
		if got := fx.orchestrator.RequestLog(); !slices.Equal(got, []string{"wake hello 1", "scale hello 0 [hello-0]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestCallAfterScaleToZeroCausesColdStart(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.waitUntil("asleep", 20*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
			fx.edges[0].addWaitingCalls("hello", 1)
			fx.waitUntil("awake", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 1 })
			fx.waitUntil("ready", time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
		})
	})
}

// The response to the scale-down arrives after the watch has shown a new wake. The watch must take
// precedence.
func TestLateScaleResponseDoesNotHideWake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.ScaleResponseDelay = 500 * time.Millisecond
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.waitUntil("asleep", 20*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
			fx.waker.WakeAsBackup([]string{"hello"})
			fx.waitUntil("awake", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 1 })
			fx.waitUntil("ready", 2*time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
			fx.waitUntil("asleep again", 20*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
		})
	})
}

// The watch may show a change before the response to our request arrives. It must still be recorded as ours.
func TestChangeIsRecordedWhenWatchPrecedesResponse(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.ScaleResponseDelay = 500 * time.Millisecond
		fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.edges[0].addCalls("hello", "hello-0", 3)
			fx.waitUntil("scaled up", 10*time.Second, func() bool { return fx.requestedReplicas("hello") == 3 })
			synctest.Sleep(time.Second)
			if e := fx.explain("hello"); e.Scaling == nil || len(e.Scaling.Changes) != 1 || e.Scaling.Changes[0].From != 1 ||
				e.Scaling.Changes[0].To != 3 {
				t.Errorf("changes: %+v", e.Scaling)
			}
		})
	})
}

func TestChangedTargetAppliesWithinASecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":4}}`})
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.edges[0].addCalls("hello", "hello-0", 4)
			synctest.Sleep(20 * time.Second)
			if n := fx.requestedReplicas("hello"); n != 1 {
				t.Fatalf("4 calls, 4 for each replica: it has %d", n)
			}
			fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
			fx.waitUntil("a replica for each call", time.Second, func() bool { return fx.requestedReplicas("hello") == 4 })
		})
	})
}

// All functions get more calls at once, and the orchestrator takes a second to respond.
func TestFlashCrowdScalesLargestDeficitFirst(t *testing.T) {
	t.Parallel()
	const smallDeficitCount, largeDeficitCount, maxInFlight = 190, 30, 200
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.ScaleResponseDelay = time.Second
		names := make([]string, 0, smallDeficitCount+largeDeficitCount)
		for i := range smallDeficitCount + largeDeficitCount {
			name := fmt.Sprintf("a-near-%03d", i)
			if i >= smallDeficitCount {
				name = fmt.Sprintf("b-far-%03d", i)
			}
			names = append(names, name)
			fx.orchestrator.AddFunction(name, map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
		}
		var wg sync.WaitGroup
		for _, name := range names {
			wg.Go(func() {
				if _, err := fx.orchestrator.Scale(fx.t.Context(),
					orchestrator.ScaleRequest{
						Function:   name,
						Replicas:   1,
						IfRevision: fx.orchestrator.Get(name).Revision,
					}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		requestsBefore := len(fx.orchestrator.RequestLog())
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(10 * time.Second)
			fx.edges[0].mu.Lock()
			for i, name := range names {
				calls := 2
				if i >= smallDeficitCount {
					calls = 10
				}
				fx.edges[0].openCalls[name] = map[string]int{name + "-0": calls}
			}
			fx.edges[0].mu.Unlock()
			fx.edges[0].sendReport(false)
			fx.waitUntil("the first requests are sent", 10*time.Second, func() bool {
				return len(fx.orchestrator.RequestLog()) > requestsBefore
			})
			synctest.Sleep(500 * time.Millisecond)
			firstRequests := fx.orchestrator.RequestLog()[requestsBefore:]
			if len(firstRequests) != maxInFlight {
				t.Errorf("%d requests at one time, want %d", len(firstRequests), maxInFlight)
			}
			// The requests are concurrent, so their order is arbitrary.
			if n := strings.Count(strings.Join(firstRequests, " "), "b-far"); n != largeDeficitCount {
				t.Errorf("%d of the %d functions that lack most are among the first", n, largeDeficitCount)
			}
			fx.waitUntil("all have what they need", 20*time.Second, func() bool {
				return !slices.ContainsFunc(names, func(name string) bool { return fx.requestedReplicas(name) < 2 })
			})
		})
	})
}

func TestDiscoveryCountsAsActivityAndIsPersisted(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("old", idleTimeout10s)
		fx.scaleDirectly("old", 1)
		fx.queue.lastActiveAt["again"] = time.Now().Add(-time.Hour)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.waitUntil("the function without history is asleep", 11*time.Second, func() bool {
				return fx.requestedReplicas("old") == 0
			})
			// A function that reappears starts its idle timeout now, whatever its stored history says.
			fx.orchestrator.AddFunction("again", idleTimeout10s)
			if _, err := fx.orchestrator.Wake(t.Context(), "again", "", 1); err != nil {
				t.Fatal(err)
			}
			fx.assertNever("scaled down before its idle timeout", 9*time.Second, func() bool {
				return fx.requestedReplicas("again") != 1
			})
			fx.waitUntil("asleep", 3*time.Second, func() bool { return fx.requestedReplicas("again") == 0 })
		})
		if age := time.Since(fx.queue.lastActiveAt["old"]); age > time.Minute {
			t.Errorf("the discovery time was not persisted: history is %s old", age)
		}
	})
}

func TestActivityIsPersistedSparingly(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(10 * time.Second)
			before := fx.queue.operationCount()
			for range 200 {
				fx.edges[0].addCalls("hello", "hello-0", 1)
				fx.edges[0].addCalls("hello", "hello-0", -1)
				synctest.Sleep(100 * time.Millisecond)
			}
			if n := fx.queue.operationCount() - before; n < 3 || n > 5 {
				t.Errorf("%d operations in 20 s, want one each 5 s", n)
			}
			synctest.Sleep(10 * time.Second)
			before = fx.queue.operationCount()
			synctest.Sleep(time.Minute)
			if fx.queue.operationCount() != before {
				t.Error("activity that did not change was persisted again")
			}
		})
	})
}

func TestOverrideScalesUpAndDownAndExpires(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6 * time.Second)
			for range 5 {
				fx.setOverride("hello", 3, 20*time.Second)
				fx.waitUntil("three replicas", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 3 })
				fx.waitUntil("ready", time.Second, func() bool { return fx.recordSummary("hello") == "3 READY READY READY" })
				fx.setOverride("hello", 1, 20*time.Second)
				fx.waitUntil("one replica", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 1 })
			}
			e := fx.explain("hello")
			if e.Inputs.Override == nil || !strings.Contains(e.Reason, "operator asked for 1") {
				t.Errorf("explain: %+v", e)
			}
			fx.waitUntil("asleep after the override expires", 31*time.Second, func() bool {
				return fx.requestedReplicas("hello") == 0
			})
		})
	})
}

func TestQueuedCallsWakeAndKeepAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		reportDemand := func(sequence uint64, calls *wire.FunctionDemand) {
			calls.Function = "hello"
			fx.demand.Apply(time.Now(), &wire.DemandReport{
				Term:      2,
				Sequence:  sequence,
				Functions: []*wire.FunctionDemand{calls},
			})
			fx.scalerController.NotifyDemandChanged()
		}
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			reportDemand(1, &wire.FunctionDemand{Queued: 3, ThrottledLimit: 2, BusyStatus: 429, BusyAgoMs: 3000})
			fx.waitUntil("woken by queued calls alone", 100*time.Millisecond, func() bool {
				return fx.requestedReplicas("hello") == 1
			})
			if e := fx.explain("hello"); e.Inputs.ConcurrencyLimit != 2 ||
				!strings.HasPrefix(e.AsyncLimitNote, "limited to 2 at a time, because the function responded with 429 (busy) 3s ago") {
				t.Errorf("explained are %d calls at once: %s", e.Inputs.ConcurrencyLimit, e.AsyncLimitNote)
			}
			fx.assertNever("asleep with a backlog", 40*time.Second, func() bool { return fx.requestedReplicas("hello") != 1 })
			reportDemand(2, &wire.FunctionDemand{Waiting: 1, HasNextTry: true, NextTryInMs: 60_000})
			elapsed := fx.waitUntil("asleep while the only call is delayed", 15*time.Second, func() bool {
				return fx.requestedReplicas("hello") == 0
			})
			fx.waitUntil("woken when the call is due", time.Minute, func() bool { return fx.requestedReplicas("hello") == 1 })
			if fx.explain("hello").Inputs.Delayed != 1 {
				t.Error("explain does not show the waiting call")
			}
			if elapsed < 10*time.Second {
				t.Errorf("asleep %s after the work ended", elapsed)
			}
		})
	})
}

func TestQueuedCallsWakeWithoutTheBus(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(10 * time.Second)
			fx.queue.mu.Lock()
			fx.queue.demand = &wire.DemandReport{
				Term:      1,
				Full:      true,
				Parts:     1,
				Functions: []*wire.FunctionDemand{{Function: "hello", Queued: 1}},
			}
			fx.queue.mu.Unlock()
			fx.waitUntil("woken by polling the queue", 1100*time.Millisecond, func() bool {
				return fx.requestedReplicas("hello") == 1
			})
		})
	})
}

func TestEmptyQueueIsPolledOnlyAfterDemandSignal(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		mayHaveDemand := make(chan struct{}, 1)
		fx.scalerController.MayHaveQueuedCalls = mayHaveDemand
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(11 * time.Second)
			fx.queue.mu.Lock()
			calls := &wire.FunctionDemand{Function: "hello", Queued: 1}
			fx.queue.demand = &wire.DemandReport{Term: 1, Functions: []*wire.FunctionDemand{calls}}
			fx.queue.mu.Unlock()
			synctest.Sleep(3 * time.Second)
			if fx.requestedReplicas("hello") != 0 {
				fx.t.Error("the empty queue is read each second")
			}
			mayHaveDemand <- struct{}{}
			fx.waitUntil("woken after the signal", 100*time.Millisecond, func() bool {
				return fx.requestedReplicas("hello") == 1
			})
		})
	})
}

func TestDependenciesStartFirst(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("shop", map[string]string{
			"SlimFaas/DependsOn": "db", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
		})
		fx.orchestrator.AddFunction("db", map[string]string{
			"SlimFaas/DependsOn": "disk", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
		})
		fx.orchestrator.AddFunction("disk", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.edges[0].addWaitingCalls("shop", 1)
			fx.waitUntil("shop up", time.Second, func() bool { return fx.requestedReplicas("shop") == 1 })
			if got := fx.orchestrator.RequestLog(); !slices.Equal(got, []string{"wake disk 1", "wake db 1", "wake shop 1"}) {
				t.Errorf("started in the order %v", got)
			}
			fx.edges[0].addWaitingCalls("shop", -1)
			fx.edges[0].addCalls("shop", "shop-0", 1)
			fx.assertNever("a dependency asleep", 30*time.Second, func() bool {
				return fx.requestedReplicas("db") != 1 || fx.requestedReplicas("disk") != 1
			})
			fx.edges[0].addCalls("shop", "shop-0", -1)
			fx.waitUntil("all asleep", 12*time.Second, func() bool {
				return fx.requestedReplicas("shop")+fx.requestedReplicas("db")+fx.requestedReplicas("disk") == 0
			})
		})
	})
}

func TestLostScaleResponseIsResolved(t *testing.T) {
	t.Parallel()
	for name, tookEffect := range map[string]bool{"request took effect": true, "request had no effect": false} {
		for callCase, callArrives := range map[string]bool{"and a call arrives": true, "and no call arrives": false} {
			t.Run(name+" "+callCase, func(t *testing.T) {
				t.Parallel()
				runWithFixture(t, twoEdges, func(fx *fixture) {
					fx.orchestrator.AddFunction("hello", idleTimeout10s)
					fx.scaleDirectly("hello", 1)
					_ = fx.runAsLeader(1, func() {
						fx.sendFullReports()
						var failureCount atomic.Int32
						fx.orchestrator.SetFailHook(func(request string, afterEffect bool) error {
							if strings.HasPrefix(request, "scale") && afterEffect == tookEffect && failureCount.Load() < 3 {
								failureCount.Add(1)
								return orchestrator.ErrUnreachable
							}
							return nil
						})
						fx.waitUntil("the scale-down request fails", 20*time.Second, func() bool { return failureCount.Load() > 0 })
						if callArrives {
							fx.edges[0].addWaitingCalls("hello", 1)
							fx.waitUntil("a ready replica", 10*time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
							fx.assertNever("flapping", 5*time.Second, func() bool { return fx.recordSummary("hello") != "1 READY" })
						} else {
							fx.waitUntil("asleep", 10*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
							fx.waitUntil("published", 10*time.Second, func() bool { return fx.recordSummary("hello") == "0 " })
						}
					})
				})
			})
		}
	}
}

func TestMisconfiguredFunctionDoesNotAffectOthers(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("good", idleTimeout10s)
		fx.orchestrator.AddFunction("bad", map[string]string{"SlimFaas/ReplicasMin": "many"})
		fx.scaleDirectly("good", 1)
		fx.scaleDirectly("bad", 2)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.waitUntil("the valid function is asleep", 20*time.Second, func() bool {
				return fx.requestedReplicas("good") == 0
			})
			if fx.requestedReplicas("bad") != 2 {
				t.Error("the broken one was touched")
			}
			if record := fx.lastRecord("bad"); len(record.GetProblems()) != 1 ||
				!strings.Contains(record.GetProblems()[0], "ReplicasMin") {
				t.Errorf("its record says %v", record.GetProblems())
			}
			if e := fx.explain("bad"); len(e.Problems) != 1 || !strings.Contains(e.Reason, "invalid annotations") {
				t.Errorf("explain: %+v", e)
			}
			fx.orchestrator.AddFunction("bad", idleTimeout10s)
			fx.waitUntil("the corrected function is asleep", 20*time.Second, func() bool {
				return fx.requestedReplicas("bad") == 0
			})
		})
	})
}

func TestDeletedFunctionGetsTombstone(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.orchestrator.AddFunction("other", idleTimeout10s)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.orchestrator.RemoveFunction("hello")
			fx.waitUntil("published as deleted", 100*time.Millisecond, func() bool {
				return fx.lastRecord("hello").GetDeleted()
			})
			synctest.Sleep(2 * time.Second)
			fx.mu.Lock()
			count := fx.digests[len(fx.digests)-1].GetCount()
			fx.mu.Unlock()
			if count != 2 {
				t.Errorf("the digest counts %d records, want the deletion too", count)
			}
			synctest.Sleep(wire.DeletionRetention + 2*time.Second)
			fx.mu.Lock()
			count = fx.digests[len(fx.digests)-1].GetCount()
			fx.mu.Unlock()
			if count != 1 {
				t.Errorf("after ten minutes the digest counts %d records", count)
			}
		})
	})
}

func TestRecordsDoNotChangeWithTheNumberOfCalls(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(10 * time.Second)
			fx.mu.Lock()
			before := len(fx.records)
			fx.mu.Unlock()
			for n := range 20 {
				fx.edges[0].addCalls("hello", "hello-0", n+1)
				synctest.Sleep(time.Second)
			}
			synctest.Wait()
			fx.mu.Lock()
			defer fx.mu.Unlock()
			if n := len(fx.records) - before; n > 1 {
				t.Errorf("%d records were published while only calls came", n)
			}
		})
	})
}
