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
	tenSeconds = map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"}
	twoEdges   = []string{"edge-0", "edge-1"}
)

func TestAFunctionSleepsAfterItsTimeAndWakesAgain(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			if w.wanted("hello") != 0 {
				t.Fatal("first sight must not wake")
			}
			w.edges[0].park("hello", 1)
			w.until("woken", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.until("told ready", time.Second, func() bool { return w.state("hello") == "1 READY" })
			w.edges[0].park("hello", -1)
			w.edges[0].call("hello", "hello-0", 1)
			w.never("put to sleep with a call in it", 30*time.Second, func() bool { return w.state("hello") != "1 READY" })
			w.edges[0].call("hello", "hello-0", -1)
			took := w.until("asleep", 12*time.Second, func() bool { return w.wanted("hello") == 0 })
			if took < 10*time.Second || took > 10100*time.Millisecond {
				t.Errorf("it slept after %s, not after 10 s", took)
			}
			w.until("told asleep", time.Second, func() bool { return w.state("hello") == "0 " })
		})
		if got := w.orchestrator.Log(); !slices.Equal(got, []string{"wake hello 1", "scale hello 0 [hello-0]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestNoReplicaIsStoppedBeforeEveryEdgeHasLetGo(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", nil)
		w.up("hello", 3)
		_ = w.lead(1, func() {
			w.report()
			w.edges[0].call("hello", "hello-0", 3) // the most: it stays
			w.edges[1].call("hello", "hello-1", 2)
			w.edges[1].call("hello", "hello-2", 1)
			w.sleep(6 * time.Second)
			w.operator("hello", 1, time.Hour)
			w.until("victims draining", time.Second, func() bool { return w.state("hello") == "1 READY DRAINING DRAINING" })
			w.never("stopped with calls in it", 20*time.Second, func() bool { return w.wanted("hello") != 3 })
			if e := w.explain("hello"); e.Replicas.Draining != 2 || !strings.Contains(strings.Join(e.Awaited, " "), "open on hello-1") {
				t.Errorf("explain does not say what is awaited: %+v", e)
			}
			w.edges[1].call("hello", "hello-1", -2)
			w.until("one stopped, although the other still has a call", 100*time.Millisecond, func() bool { return w.wanted("hello") == 2 })
			w.never("stopped with a call in it", 10*time.Second, func() bool { return w.wanted("hello") != 2 })
			w.edges[1].call("hello", "hello-2", -1)
			w.until("stopped", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.until("told", time.Second, func() bool { return w.state("hello") == "1 READY" })
		})
		if got := w.orchestrator.Log(); !slices.Equal(got[len(got)-2:], []string{"scale hello 2 [hello-1]", "scale hello 1 [hello-2]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestADeadlineEndsAShrinkAnOperatorAskedFor(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", nil)
		w.up("hello", 2)
		_ = w.lead(1, func() {
			w.report()
			w.edges[0].call("hello", "hello-0", 2)
			w.edges[0].call("hello", "hello-1", 1)
			w.sleep(6 * time.Second)
			w.operator("hello", 1, time.Hour)
			took := w.until("stopped with its call", 400*time.Second, func() bool { return w.wanted("hello") == 1 })
			if took < 299*time.Second || took > 302*time.Second {
				t.Errorf("after %s, not after 300 s", took)
			}
		})
	})
}

func TestACallCancelsADrain(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.report()
			w.edges[1].setMute(true) // it applies the drain and does not say so: the drain waits
			w.until("draining", 20*time.Second, func() bool { return w.state("hello") == "0 DRAINING" })
			draining := w.record("hello").GetVersion().GetSeq()
			w.edges[0].park("hello", 1)
			w.until("ready again", 100*time.Millisecond, func() bool { return w.state("hello") == "1 READY" })
			if w.record("hello").GetVersion().GetSeq() <= draining {
				t.Error("Ready must have a higher version than Draining")
			}
			w.edges[1].setMute(false)
			w.edges[0].park("hello", -1)
			w.until("asleep in the end", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

func TestAWakeCancelsADrain(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.report()
			w.edges[1].setMute(true)
			w.until("draining", 20*time.Second, func() bool { return w.state("hello") == "0 DRAINING" })
			w.waker.WakeAsBackup([]string{"hello", "unknown"})
			w.leader.Changed()
			w.until("ready again", 100*time.Millisecond, func() bool { return w.state("hello") == "1 READY" })
		})
	})
}

func TestACallAfterTheRequestWasSentIsAColdWake(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.until("asleep", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.edges[0].park("hello", 1)
			w.until("awake", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.until("ready", time.Second, func() bool { return w.state("hello") == "1 READY" })
		})
	})
}

// The answer to "0 replicas" arrives after the watch has shown that somebody woke the function again: the watch is right.
func TestALateAnswerDoesNotHideAWake(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.AnswerTime = 500 * time.Millisecond
		w.orchestrator.Add("hello", tenSeconds)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.until("asleep", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.waker.WakeAsBackup([]string{"hello"})
			w.until("awake", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			w.until("ready", 2*time.Second, func() bool { return w.state("hello") == "1 READY" })
			w.until("asleep again", 20*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

// The watch may show a change before the answer to the request comes: it is still ours, and explained.
func TestAChangeIsExplainedWhoeverTellsOfItFirst(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.AnswerTime = 500 * time.Millisecond
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.edges[0].call("hello", "hello-0", 3)
			w.until("grown", 10*time.Second, func() bool { return w.wanted("hello") == 3 })
			w.sleep(time.Second)
			if e := w.explain("hello"); e.Scaling == nil || len(e.Scaling.Changes) != 1 || e.Scaling.Changes[0].From != 1 || e.Scaling.Changes[0].To != 3 {
				t.Errorf("changes: %+v", e.Scaling)
			}
		})
	})
}

func TestAChangedTargetCountsWithinASecond(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":4}}`})
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.edges[0].call("hello", "hello-0", 4)
			w.sleep(20 * time.Second)
			if n := w.wanted("hello"); n != 1 {
				t.Fatalf("4 calls, 4 for each replica: it has %d", n)
			}
			w.orchestrator.Add("hello", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":1}}`})
			w.until("a replica for each call", time.Second, func() bool { return w.wanted("hello") == 4 })
		})
	})
}

// All functions get more calls at once, and the orchestrator answers a second later. The functions that lack most come first.
func TestInAFlashCrowdThoseFurthestBehindComeFirst(t *testing.T) {
	t.Parallel()
	const near, far, together = 190, 30, 200
	play(t, twoEdges, func(w *world) {
		w.orchestrator.AnswerTime = time.Second
		names := make([]string, 0, near+far)
		for i := range near + far {
			name := fmt.Sprintf("a-near-%03d", i)
			if i >= near {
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
			w.report()
			w.sleep(10 * time.Second)
			w.edges[0].mu.Lock()
			for i, name := range names {
				calls := 2
				if i >= near {
					calls = 10
				}
				w.edges[0].open[name] = map[string]int{name + "-0": calls}
			}
			w.edges[0].mu.Unlock()
			w.edges[0].report(false)
			w.until("the first are asked for", 10*time.Second, func() bool { return len(w.orchestrator.Log()) > before })
			w.sleep(500 * time.Millisecond)
			first := w.orchestrator.Log()[before:]
			if len(first) != together {
				t.Errorf("%d requests at one time, want %d", len(first), together)
			}
			// They are under way at the same time, so the order among them is chance.
			if n := strings.Count(strings.Join(first, " "), "b-far"); n != far {
				t.Errorf("%d of the %d functions that lack most are among the first", n, far)
			}
			w.until("all have what they need", 20*time.Second, func() bool {
				return !slices.ContainsFunc(names, func(name string) bool { return w.wanted(name) < 2 })
			})
		})
	})
}

func TestAVanishedEdgeBlocksForAMinute(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		w.up("hello", 1)
		w.queue.history["hello"] = time.Now().Add(-time.Hour)
		w.vanish("edge-1")
		_ = w.lead(1, func() {
			w.report()
			took := w.until("asleep", 2*time.Minute, func() bool { return w.wanted("hello") == 0 })
			if took < 58*time.Second || took > 66*time.Second {
				t.Errorf("after %s, not after a minute", took)
			}
		})
	})
}

func TestFirstSightCountsAsActivityAndIsPersisted(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("old", tenSeconds)
		w.up("old", 1)
		w.queue.history["again"] = time.Now().Add(-time.Hour)
		_ = w.lead(1, func() {
			w.report()
			w.until("the function nobody has seen", 11*time.Second, func() bool { return w.wanted("old") == 0 })
			// One that comes back counts from now, whatever history says.
			w.orchestrator.Add("again", tenSeconds)
			if _, err := w.orchestrator.Wake(t.Context(), "again", "", 1); err != nil {
				t.Fatal(err)
			}
			w.never("killed at once", 9*time.Second, func() bool { return w.wanted("again") != 1 })
			w.until("asleep", 3*time.Second, func() bool { return w.wanted("again") == 0 })
		})
		if age := time.Since(w.queue.history["old"]); age > time.Minute {
			t.Errorf("the first sight was not persisted: history is %s old", age)
		}
	})
}

func TestActivityIsPersistedSparingly(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", nil)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.sleep(10 * time.Second)
			before := w.queue.operations()
			for range 200 {
				w.edges[0].call("hello", "hello-0", 1)
				w.edges[0].call("hello", "hello-0", -1)
				w.sleep(100 * time.Millisecond)
			}
			if n := w.queue.operations() - before; n < 3 || n > 5 {
				t.Errorf("%d operations in 20 s, want one each 5 s", n)
			}
			w.sleep(10 * time.Second)
			before = w.queue.operations()
			w.sleep(time.Minute)
			if w.queue.operations() != before {
				t.Error("activity that did not change was persisted again")
			}
		})
	})
}

func TestAnOperatorsWordGoesUpAndDownAndEnds(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		_ = w.lead(1, func() {
			w.report()
			w.sleep(6 * time.Second)
			for range 5 {
				w.operator("hello", 3, 20*time.Second)
				w.until("three", 100*time.Millisecond, func() bool { return w.wanted("hello") == 3 })
				w.until("ready", time.Second, func() bool { return w.state("hello") == "3 READY READY READY" })
				w.operator("hello", 1, 20*time.Second)
				w.until("one", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			}
			e := w.explain("hello")
			if e.Facts.Override == nil || !strings.Contains(e.Reason, "operator asked for 1") {
				t.Errorf("explain: %+v", e)
			}
			w.until("asleep when the operator's time is over", 31*time.Second, func() bool { return w.wanted("hello") == 0 })
		})
	})
}

func TestQueuedCallsWakeAndKeepAwake(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		say := func(sequence uint64, work *wire.FunctionDemand) {
			work.Function = "hello"
			w.demand.Apply(time.Now(), &wire.DemandReport{Term: 2, Sequence: sequence, Functions: []*wire.FunctionDemand{work}})
			w.leader.Changed()
		}
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			say(1, &wire.FunctionDemand{Queued: 3, AtOnce: 2, BusyStatus: 429, BusyAgoMs: 3000})
			w.until("woken by queued calls alone", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
			if e := w.explain("hello"); e.Facts.ConcurrencyLimit != 2 || !strings.HasPrefix(e.AsyncCalls, "2 at once, because it answered 429 (busy) 3s ago") {
				t.Errorf("explained are %d calls at once: %s", e.Facts.ConcurrencyLimit, e.AsyncCalls)
			}
			w.never("asleep with a backlog", 40*time.Second, func() bool { return w.wanted("hello") != 1 })
			say(2, &wire.FunctionDemand{Waiting: 1, HasNextTry: true, NextTryInMs: 60_000})
			took := w.until("asleep while a call waits long", 15*time.Second, func() bool { return w.wanted("hello") == 0 })
			w.until("woken when the call is due", time.Minute, func() bool { return w.wanted("hello") == 1 })
			if w.explain("hello").Facts.Waiting != 1 {
				t.Error("explain does not tell the waiting call")
			}
			if took < 10*time.Second {
				t.Errorf("asleep %s after the work ended", took)
			}
		})
	})
}

func TestQueuedCallsWakeWithoutTheBus(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		_ = w.lead(1, func() {
			w.sleep(10 * time.Second)
			w.queue.mu.Lock()
			w.queue.demand = &wire.DemandReport{Term: 1, Full: true, Parts: 1, Functions: []*wire.FunctionDemand{{Function: "hello", Queued: 1}}}
			w.queue.mu.Unlock()
			w.until("woken by what the queue answers", 1100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
		})
	})
}

func TestAnEmptyQueueIsReadWhenAHeartbeatTellsOfCalls(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		told := make(chan struct{}, 1)
		w.leader.MayHaveDemand = told
		w.orchestrator.Add("hello", tenSeconds)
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
			told <- struct{}{}
			w.until("woken by the answer", 100*time.Millisecond, func() bool { return w.wanted("hello") == 1 })
		})
	})
}

func TestDependenciesStartFirst(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "db", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"})
		w.orchestrator.Add("db", map[string]string{"SlimFaas/DependsOn": "disk", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"})
		w.orchestrator.Add("disk", tenSeconds)
		_ = w.lead(1, func() {
			w.report()
			w.edges[0].park("shop", 1)
			w.until("shop up", time.Second, func() bool { return w.wanted("shop") == 1 })
			if got := w.orchestrator.Log(); !slices.Equal(got, []string{"wake disk 1", "wake db 1", "wake shop 1"}) {
				t.Errorf("started in the order %v", got)
			}
			w.edges[0].park("shop", -1)
			w.edges[0].call("shop", "shop-0", 1)
			w.never("a dependency asleep", 30*time.Second, func() bool { return w.wanted("db") != 1 || w.wanted("disk") != 1 })
			w.edges[0].call("shop", "shop-0", -1)
			w.until("all asleep", 12*time.Second, func() bool { return w.wanted("shop")+w.wanted("db")+w.wanted("disk") == 0 })
		})
	})
}

func TestARequestWhoseAnswerWasLostIsSettled(t *testing.T) {
	t.Parallel()
	for name, carriedOut := range map[string]bool{"carried out": true, "not carried out": false} {
		for again, comesBack := range map[string]bool{"and a call comes": true, "and nothing comes": false} {
			t.Run(name+" "+again, func(t *testing.T) {
				t.Parallel()
				play(t, twoEdges, func(w *world) {
					w.orchestrator.Add("hello", tenSeconds)
					w.up("hello", 1)
					_ = w.lead(1, func() {
						w.report()
						var failed atomic.Int32
						w.orchestrator.Fail(func(what string, done bool) error {
							if strings.HasPrefix(what, "scale") && done == carriedOut && failed.Load() < 3 {
								failed.Add(1)
								return orchestrator.ErrUnreachable
							}
							return nil
						})
						w.until("the request", 20*time.Second, func() bool { return failed.Load() > 0 })
						if comesBack {
							w.edges[0].park("hello", 1)
							w.until("a ready replica", 10*time.Second, func() bool { return w.state("hello") == "1 READY" })
							w.never("flapping", 5*time.Second, func() bool { return w.state("hello") != "1 READY" })
						} else {
							w.until("asleep", 10*time.Second, func() bool { return w.wanted("hello") == 0 })
							w.until("told", 10*time.Second, func() bool { return w.state("hello") == "0 " })
						}
					})
				})
			})
		}
	}
}

func TestABrokenFunctionHurtsOnlyItself(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("good", tenSeconds)
		w.orchestrator.Add("bad", map[string]string{"SlimFaas/ReplicasMin": "many"})
		w.up("good", 1)
		w.up("bad", 2)
		_ = w.lead(1, func() {
			w.report()
			w.until("the good one asleep", 20*time.Second, func() bool { return w.wanted("good") == 0 })
			if w.wanted("bad") != 2 {
				t.Error("the broken one was touched")
			}
			if record := w.record("bad"); len(record.GetProblems()) != 1 || !strings.Contains(record.GetProblems()[0], "ReplicasMin") {
				t.Errorf("its record says %v", record.GetProblems())
			}
			if e := w.explain("bad"); len(e.Problems) != 1 || !strings.Contains(e.Reason, "problems") {
				t.Errorf("explain: %+v", e)
			}
			w.orchestrator.Add("bad", tenSeconds)
			w.until("the mended one asleep", 20*time.Second, func() bool { return w.wanted("bad") == 0 })
		})
	})
}

func TestADeletedFunctionIsStatedGone(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", tenSeconds)
		w.orchestrator.Add("other", tenSeconds)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.orchestrator.Remove("hello")
			w.until("stated gone", 100*time.Millisecond, func() bool { return w.record("hello").GetDeleted() })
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
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", nil)
		w.up("hello", 1)
		_ = w.lead(1, func() {
			w.report()
			w.sleep(10 * time.Second)
			w.mu.Lock()
			before := len(w.records)
			w.mu.Unlock()
			for n := range 20 {
				w.edges[0].call("hello", "hello-0", n+1)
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
