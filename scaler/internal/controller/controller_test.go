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
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			if w.wanted("hello") != 0 {
				t.Fatal("discovering a function must not wake it")
			}
			w.edges[0].addPending("hello", 1)
			w.waitUntil("woken", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.waitUntil("published as ready", time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
			w.edges[0].addPending("hello", -1)
			w.edges[0].addCalls("hello", "hello-0", 1)
			w.assertNever("put to sleep with a call in it", 30*time.Second, func() bool { return w.recordSummary("hello") != "1 READY" })
			w.edges[0].addCalls("hello", "hello-0", -1)
			took := w.waitUntil("asleep", 12*time.Second, func() bool { return w.wanted("hello") == 0 })
			if took < 10*time.Second || took > 10100*time.Millisecond {
				t.Errorf("it slept after %s, not after 10 s", took)
			}
			w.waitUntil("published as asleep", time.Second, func() bool { return w.recordSummary("hello") == "0 " })
		})
		if got := w.orchestrator.Log(); !slices.Equal(got, []string{"wake hello 1", "scale hello 0 [hello-0]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestReplicaStopsOnlyAfterAllEdgesDrained(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.scaleDirectly("hello", 3)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.edges[0].addCalls("hello", "hello-0", 3) // has the most calls, so it stays
			w.edges[1].addCalls("hello", "hello-1", 2)
			w.edges[1].addCalls("hello", "hello-2", 1)
			w.sleep(6 * time.Second)
			w.setOverride("hello", 1, time.Hour)
			w.waitUntil("victims draining", time.Second, func() bool { return w.recordSummary("hello") == "1 READY DRAINING DRAINING" })
			w.assertNever("stopped with calls in it", 20*time.Second, func() bool { return w.wanted("hello") != 3 })
			if e := w.explain("hello"); e.Replicas.Draining != 2 || !strings.Contains(strings.Join(e.Awaited, " "), "open on hello-1") {
				t.Errorf("explain does not say what is awaited: %+v", e)
			}
			w.edges[1].addCalls("hello", "hello-1", -2)
			w.waitUntil("one stopped, although the other still has a call", 100*time.Millisecond, func() bool { return w.wanted("hello") == 2 })
			w.assertNever("stopped with a call in it", 10*time.Second, func() bool { return w.wanted("hello") != 2 })
			w.edges[1].addCalls("hello", "hello-2", -1)
			w.waitUntil("stopped", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.waitUntil("published", time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
		})
		if got := w.orchestrator.Log(); !slices.Equal(got[len(got)-2:], []string{"scale hello 2 [hello-1]", "scale hello 1 [hello-2]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestOperatorScaleDownEndsAtDrainTimeout(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.scaleDirectly("hello", 2)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.edges[0].addCalls("hello", "hello-0", 2)
			w.edges[0].addCalls("hello", "hello-1", 1)
			w.sleep(6 * time.Second)
			w.setOverride("hello", 1, time.Hour)
			took := w.waitUntil("stopped with its call", 400*time.Second, func() bool { return w.wanted("hello") == 1 })
			if took < 299*time.Second || took > 302*time.Second {
				t.Errorf("after %s, not after 300 s", took)
			}
		})
	})
}

func TestCallCancelsDrain(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.sendFullReports()
			w.edges[1].setMuted(true) // the edge applies the drain but does not report, so the drain waits
			w.waitUntil("draining", 20*time.Second, func() bool { return w.recordSummary("hello") == "0 DRAINING" })
			draining := w.lastRecord("hello").GetVersion().GetSeq()
			w.edges[0].addPending("hello", 1)
			w.waitUntil("ready again", 100*time.Millisecond, func() bool { return w.recordSummary("hello") == "1 READY" })
			if w.lastRecord("hello").GetVersion().GetSeq() <= draining {
				t.Error("Ready must have a higher version than Draining")
			}
			w.edges[1].setMuted(false)
			w.edges[0].addPending("hello", -1)
			w.waitUntil("asleep in the end", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

func TestWakeCancelsDrain(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.sendFullReports()
			w.edges[1].setMuted(true)
			w.waitUntil("draining", 20*time.Second, func() bool { return w.recordSummary("hello") == "0 DRAINING" })
			w.waker.WakeAsBackup([]string{"hello", "unknown"})
			w.leader.Changed()
			w.waitUntil("ready again", 100*time.Millisecond, func() bool { return w.recordSummary("hello") == "1 READY" })
		})
	})
}

func TestCallAfterScaleToZeroCausesColdStart(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.waitUntil("asleep", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.edges[0].addPending("hello", 1)
			w.waitUntil("awake", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.waitUntil("ready", time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
		})
	})
}

// The response to the scale-down arrives after the watch has shown a new wake. The watch must take
// precedence.
func TestLateScaleResponseDoesNotHideWake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.AnswerTime = 500 * time.Millisecond
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.waitUntil("asleep", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.waker.WakeAsBackup([]string{"hello"})
			w.waitUntil("awake", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.waitUntil("ready", 2*time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
			w.waitUntil("asleep again", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

// The watch may show a change before the response to our request arrives. It must still be recorded as ours.
func TestChangeIsRecordedWhenWatchPrecedesResponse(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.AnswerTime = 500 * time.Millisecond
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.edges[0].addCalls("hello", "hello-0", 3)
			w.waitUntil("grown", 10*time.Second, func() bool { return w.wanted("hello") == 3 })
			w.sleep(time.Second)
			if e := w.explain("hello"); e.Scaling == nil || len(e.Scaling.Changes) != 1 || e.Scaling.Changes[0].From != 1 || e.Scaling.Changes[0].To != 3 {
				t.Errorf("changes: %+v", e.Scaling)
			}
		})
	})
}

func TestChangedTargetAppliesWithinASecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":4}}`})
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.edges[0].addCalls("hello", "hello-0", 4)
			w.sleep(20 * time.Second)
			if n := w.wanted("hello"); n != 1 {
				t.Fatalf("4 calls, 4 for each replica: it has %d", n)
			}
			w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
			w.waitUntil("a replica for each call", time.Second, func() bool { return w.wanted("hello") == 4 })
		})
	})
}

// All functions get more calls at once, and the orchestrator takes a second to respond.
func TestFlashCrowdScalesLargestDeficitFirst(t *testing.T) {
	t.Parallel()
	const smallDeficit, largeDeficit, maxInFlight = 190, 30, 200
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.AnswerTime = time.Second
		names := make([]string, 0, smallDeficit+largeDeficit)
		for i := range smallDeficit + largeDeficit {
			name := fmt.Sprintf("a-near-%03d", i)
			if i >= smallDeficit {
				name = fmt.Sprintf("b-far-%03d", i)
			}
			names = append(names, name)
			w.orchestrator.Add(name, map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
		}
		var raise sync.WaitGroup
		for _, name := range names {
			raise.Go(func() {
				if _, err := w.orchestrator.Scale(w.t.Context(), orchestrator.Request{Function: name, Replicas: 1, IfRevision: w.orchestrator.Get(name).Revision}); err != nil {
					t.Error(err)
				}
			})
		}
		raise.Wait()
		before := len(w.orchestrator.Log())
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(10 * time.Second)
			w.edges[0].mu.Lock()
			for i, name := range names {
				calls := 2
				if i >= smallDeficit {
					calls = 10
				}
				w.edges[0].open[name] = map[string]int{name + "-0": calls}
			}
			w.edges[0].mu.Unlock()
			w.edges[0].sendReport(false)
			w.waitUntil("the first requests are sent", 10*time.Second, func() bool { return len(w.orchestrator.Log()) > before })
			w.sleep(500 * time.Millisecond)
			first := w.orchestrator.Log()[before:]
			if len(first) != maxInFlight {
				t.Errorf("%d requests at one time, want %d", len(first), maxInFlight)
			}
			// The requests are concurrent, so their order is arbitrary.
			if n := strings.Count(strings.Join(first, " "), "b-far"); n != largeDeficit {
				t.Errorf("%d of the %d functions that lack most are among the first", n, largeDeficit)
			}
			w.waitUntil("all have what they need", 20*time.Second, func() bool {
				return !slices.ContainsFunc(names, func(name string) bool { return w.wanted(name) < 2 })
			})
		})
	})
}

func TestVanishedEdgeBlocksScaleDownForAMinute(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		w.queue.history["hello"] = time.Now().Add(-time.Hour)
		w.expireEdge("edge-1")
		_ = w.lead(1, func() {
			w.sendFullReports()
			took := w.waitUntil("asleep", 2*time.Minute, func() bool { return w.wanted("hello") == 0 })
			if took < 58*time.Second || took > 66*time.Second {
				t.Errorf("after %s, not after a minute", took)
			}
		})
	})
}

func TestDiscoveryCountsAsActivityAndIsPersisted(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("old", idleTimeout10s)
		w.scaleDirectly("old", 1)
		w.queue.history["again"] = time.Now().Add(-time.Hour)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.waitUntil("the function without history is asleep", 11*time.Second, func() bool { return w.wanted("old") == 0 })
			// A function that reappears starts its idle timeout now, whatever its stored history says.
			w.orchestrator.Add("again", idleTimeout10s)
			if _, err := w.orchestrator.Wake(t.Context(), "again", "", 1); err != nil {
				t.Fatal(err)
			}
			w.assertNever("killed at once", 9*time.Second, func() bool { return w.wanted("again") != 1 })
			w.waitUntil("asleep", 3*time.Second, func() bool { return w.wanted("again") == 0 })
		})
		if age := time.Since(w.queue.history["old"]); age > time.Minute {
			t.Errorf("the discovery time was not persisted: history is %s old", age)
		}
	})
}

func TestActivityIsPersistedSparingly(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(10 * time.Second)
			before := w.queue.operationCount()
			for range 200 {
				w.edges[0].addCalls("hello", "hello-0", 1)
				w.edges[0].addCalls("hello", "hello-0", -1)
				w.sleep(100 * time.Millisecond)
			}
			if n := w.queue.operationCount() - before; n < 3 || n > 5 {
				t.Errorf("%d operations in 20 s, want one each 5 s", n)
			}
			w.sleep(10 * time.Second)
			before = w.queue.operationCount()
			w.sleep(time.Minute)
			if w.queue.operationCount() != before {
				t.Error("activity that did not change was persisted again")
			}
		})
	})
}

func TestOverrideScalesUpAndDownAndExpires(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(6 * time.Second)
			for range 5 {
				w.setOverride("hello", 3, 20*time.Second)
				w.waitUntil("three", 100*time.Millisecond, func() bool { return w.wanted("hello") == 3 })
				w.waitUntil("ready", time.Second, func() bool { return w.recordSummary("hello") == "3 READY READY READY" })
				w.setOverride("hello", 1, 20*time.Second)
				w.waitUntil("one", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			}
			e := w.explain("hello")
			if e.Facts.Override == nil || !strings.Contains(e.Reason, "operator asked for 1") {
				t.Errorf("explain: %+v", e)
			}
			w.waitUntil("asleep after the override expires", 31*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

func TestQueuedCallsWakeAndKeepAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		reportDemand := func(sequence uint64, work *wire.FunctionDemand) {
			work.Function = "hello"
			w.demand.Apply(time.Now(), &wire.DemandReport{Term: 2, Sequence: sequence, Functions: []*wire.FunctionDemand{work}})
			w.leader.Changed()
		}
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			reportDemand(1, &wire.FunctionDemand{Queued: 3, AtOnce: 2, BusyStatus: 429, BusyAgoMs: 3000})
			w.waitUntil("woken by queued calls alone", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			if e := w.explain("hello"); e.Facts.ConcurrencyLimit != 2 || !strings.HasPrefix(e.AsyncCalls, "2 at once, because it answered 429 (busy) 3s ago") {
				t.Errorf("explained are %d calls at once: %s", e.Facts.ConcurrencyLimit, e.AsyncCalls)
			}
			w.assertNever("asleep with a backlog", 40*time.Second, func() bool { return w.wanted("hello") != 1 })
			reportDemand(2, &wire.FunctionDemand{Waiting: 1, HasNextTry: true, NextTryInMs: 60_000})
			took := w.waitUntil("asleep while a call waits long", 15*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.waitUntil("woken when the call is due", time.Minute, func() bool { return w.wanted("hello") == 1 })
			if w.explain("hello").Facts.Waiting != 1 {
				t.Error("explain does not show the waiting call")
			}
			if took < 10*time.Second {
				t.Errorf("asleep %s after the work ended", took)
			}
		})
	})
}

func TestQueuedCallsWakeWithoutTheBus(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sleep(10 * time.Second)
			w.queue.mu.Lock()
			w.queue.demand = &wire.DemandReport{Term: 1, Full: true, Parts: 1, Functions: []*wire.FunctionDemand{{Function: "hello", Queued: 1}}}
			w.queue.mu.Unlock()
			w.waitUntil("woken by polling the queue", 1100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
		})
	})
}

func TestEmptyQueueIsPolledOnlyAfterDemandSignal(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		mayHaveDemand := make(chan struct{}, 1)
		w.leader.MayHaveDemand = mayHaveDemand
		w.orchestrator.Add("hello", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sleep(11 * time.Second)
			w.queue.mu.Lock()
			calls := &wire.FunctionDemand{Function: "hello", Queued: 1}
			w.queue.demand = &wire.DemandReport{Term: 1, Functions: []*wire.FunctionDemand{calls}}
			w.queue.mu.Unlock()
			w.sleep(3 * time.Second)
			if w.wanted("hello") != 0 {
				w.t.Error("the empty queue is read each second")
			}
			mayHaveDemand <- struct{}{}
			w.waitUntil("woken after the signal", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
		})
	})
}

func TestDependenciesStartFirst(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "db", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"})
		w.orchestrator.Add("db", map[string]string{"SlimFaas/DependsOn": "disk", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"})
		w.orchestrator.Add("disk", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.edges[0].addPending("shop", 1)
			w.waitUntil("shop up", time.Second, func() bool { return w.wanted("shop") == 1 })
			if got := w.orchestrator.Log(); !slices.Equal(got, []string{"wake disk 1", "wake db 1", "wake shop 1"}) {
				t.Errorf("started in the order %v", got)
			}
			w.edges[0].addPending("shop", -1)
			w.edges[0].addCalls("shop", "shop-0", 1)
			w.assertNever("a dependency asleep", 30*time.Second, func() bool { return w.wanted("db") != 1 || w.wanted("disk") != 1 })
			w.edges[0].addCalls("shop", "shop-0", -1)
			w.waitUntil("all asleep", 12*time.Second, func() bool { return w.wanted("shop")+w.wanted("db")+w.wanted("disk") == 0 })
		})
	})
}

func TestLostScaleResponseIsResolved(t *testing.T) {
	t.Parallel()
	for name, carriedOut := range map[string]bool{"carried out": true, "not carried out": false} {
		for again, comesBack := range map[string]bool{"and a call comes": true, "and nothing comes": false} {
			t.Run(name+" "+again, func(t *testing.T) {
				t.Parallel()
				runWithFixture(t, twoEdges, func(w *fixture) {
					w.orchestrator.Add("hello", idleTimeout10s)
					w.scaleDirectly("hello", 1)
					_ = w.lead(1, func() {
						w.sendFullReports()
						var failed atomic.Int32
						w.orchestrator.Fail(func(what string, done bool) error {
							if strings.HasPrefix(what, "scale") && done == carriedOut && failed.Load() < 3 {
								failed.Add(1)
								return orchestrator.ErrUnreachable
							}
							return nil
						})
						w.waitUntil("the request", 20*time.Second, func() bool { return failed.Load() > 0 })
						if comesBack {
							w.edges[0].addPending("hello", 1)
							w.waitUntil("a ready replica", 10*time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
							w.assertNever("flapping", 5*time.Second, func() bool { return w.recordSummary("hello") != "1 READY" })
						} else {
							w.waitUntil("asleep", 10*time.Second, func() bool { return w.wanted("hello") == 0 })
							w.waitUntil("published", 10*time.Second, func() bool { return w.recordSummary("hello") == "0 " })
						}
					})
				})
			})
		}
	}
}

func TestBrokenFunctionDoesNotAffectOthers(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("good", idleTimeout10s)
		w.orchestrator.Add("bad", map[string]string{"SlimFaas/ReplicasMin": "many"})
		w.scaleDirectly("good", 1)
		w.scaleDirectly("bad", 2)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.waitUntil("the good one asleep", 20*time.Second, func() bool { return w.wanted("good") == 0 })
			if w.wanted("bad") != 2 {
				t.Error("the broken one was touched")
			}
			if record := w.lastRecord("bad"); len(record.GetProblems()) != 1 || !strings.Contains(record.GetProblems()[0], "ReplicasMin") {
				t.Errorf("its record says %v", record.GetProblems())
			}
			if e := w.explain("bad"); len(e.Problems) != 1 || !strings.Contains(e.Reason, "problems") {
				t.Errorf("explain: %+v", e)
			}
			w.orchestrator.Add("bad", idleTimeout10s)
			w.waitUntil("the repaired one asleep", 20*time.Second, func() bool { return w.wanted("bad") == 0 })
		})
	})
}

func TestDeletedFunctionGetsTombstone(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.orchestrator.Add("other", idleTimeout10s)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.orchestrator.Remove("hello")
			w.waitUntil("published as deleted", 100*time.Millisecond, func() bool { return w.lastRecord("hello").GetDeleted() })
			w.sleep(2 * time.Second)
			w.mu.Lock()
			count := w.digests[len(w.digests)-1].GetCount()
			w.mu.Unlock()
			if count != 2 {
				t.Errorf("the digest counts %d records, want the deletion too", count)
			}
			w.sleep(wire.DeletionKept + 2*time.Second)
			w.mu.Lock()
			count = w.digests[len(w.digests)-1].GetCount()
			w.mu.Unlock()
			if count != 1 {
				t.Errorf("after ten minutes the digest counts %d records", count)
			}
		})
	})
}

func TestRecordsDoNotChangeWithTheNumberOfCalls(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(10 * time.Second)
			w.mu.Lock()
			before := len(w.records)
			w.mu.Unlock()
			for n := range 20 {
				w.edges[0].addCalls("hello", "hello-0", n+1)
				w.sleep(time.Second)
			}
			synctest.Wait()
			w.mu.Lock()
			defer w.mu.Unlock()
			if n := len(w.records) - before; n > 1 {
				t.Errorf("%d records were published while only calls came", n)
			}
		})
	})
}
