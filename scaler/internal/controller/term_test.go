package controller_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNewLeaderDoesNotScaleDownWithIncompleteState(t *testing.T) {
	t.Parallel()
	const idle = 20 * time.Second
	prepare := func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		w.queue.history["hello"] = time.Now().Add(-time.Hour)
	}
	asleep := func(w *fixture) func() bool { return func() bool { return w.wanted("hello") == 0 } }
	tests := map[string]struct {
		before   func(*fixture)
		during   func(*fixture)
		wantHold string
		after    func(*fixture)
	}{
		"the queue cannot be read": {
			before: func(w *fixture) { w.queue.setDown(true) }, wantHold: "history",
			after: func(w *fixture) { w.queue.setDown(false) },
		},
		"a live edge does not report": {
			before: func(w *fixture) { w.edges[1].setMuted(true) }, wantHold: "edge-1 has not reported",
			after: func(w *fixture) { w.edges[1].setMuted(false); w.sendFullReports() },
		},
		"a live edge has not applied the new table": {
			before: func(w *fixture) { w.edges[1].setIgnoreRecords(true) }, wantHold: "under epoch",
			after: func(w *fixture) {
				w.edges[1].setIgnoreRecords(false)
				w.edges[1].applyRecord(w.lastRecord("hello"))
				w.sendFullReports()
			},
		},
		"an edge vanished a moment ago": {
			before: func(w *fixture) { w.expireEdge("edge-1") }, wantHold: "edge-1 vanished",
			after: func(w *fixture) { w.orchestrator.SetComponent("edge-1", false) },
		},
		"the orchestrator is unreachable": {
			during:   func(w *fixture) { w.workloads.Lost(errors.New("gone")) },
			wantHold: "orchestrator is not being watched",
			after:    func(w *fixture) { w.orchestrator.Interrupt() },
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(w *fixture) {
				prepare(w)
				if test.before != nil {
					test.before(w)
				}
				_ = w.lead(1, func() {
					w.sendFullReports()
					if test.during != nil {
						test.during(w)
					}
					w.assertNever("asleep", idle, asleep(w))
					if e := w.explain("hello"); !strings.Contains(strings.Join(e.Awaited, " "), test.wantHold) {
						t.Errorf("explain awaits %q, want … %s …", e.Awaited, test.wantHold)
					}
					test.after(w)
					w.waitUntil("asleep", 10*time.Second, asleep(w))
				})
			})
		})
	}
}

func TestFailoverKeepsActiveFunctionAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(8 * time.Second)
			w.edges[0].addCalls("hello", "hello-0", 1)
			w.edges[0].addCalls("hello", "hello-0", -1)
			w.sleep(6 * time.Second) // the activity was persisted meanwhile
		})
		w.edges[0].forgetActivity() // as if the edge had restarted
		w.resetScaler()
		_ = w.lead(2, func() {
			w.sendFullReports()
			took := w.waitUntil("asleep", 10*time.Second, func() bool { return w.wanted("hello") == 0 })
			if took < 3*time.Second {
				t.Errorf("it slept %s after the takeover: 6 s + that is less than its 10 s", took)
			}
		})
	})
}

func TestFailoverDuringDrainRepublishesTable(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		w.scaleDirectly("hello", 2)
		_ = w.lead(1, func() {
			w.sleep(time.Second)
			w.sendFullReports()
			w.edges[1].setMuted(true)
			w.waitUntil("draining", 20*time.Second, func() bool { return w.recordSummary("hello") == "0 DRAINING DRAINING" })
		})
		w.mu.Lock()
		w.peerDigests = []*wire.TableDigest{{Version: &wire.Version{Epoch: 17}}, {Version: &wire.Version{Epoch: 3}}}
		w.mu.Unlock()
		w.resetScaler()
		_ = w.lead(5, func() {
			w.waitUntil("republished under the new epoch", time.Second, func() bool { return w.lastRecord("hello").GetVersion().GetEpoch() == 18 })
			if got := w.recordSummary("hello"); got != "2 READY READY" {
				t.Errorf("the new leader published %q", got)
			}
			if w.leader.Epoch() != 18 {
				t.Errorf("epoch %d, want one more than anybody has seen", w.leader.Epoch())
			}
		})
	})
}

func TestNewerEpochEndsTerm(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", idleTimeout10s)
		f := w.orchestrator.Get("hello")
		if _, err := w.orchestrator.Scale(t.Context(), orchestrator.Request{Function: "hello", Replicas: 1, Epoch: 99, IfRevision: f.Revision}); err != nil {
			t.Fatal(err)
		}
		err := w.lead(1, func() {
			w.sendFullReports()
			w.sleep(20 * time.Second)
			if w.leader.Epoch() != 0 {
				t.Error("it still leads")
			}
		})
		if !errors.Is(err, orchestrator.ErrStaleEpoch) {
			t.Errorf("the term ended with %v", err)
		}
		if w.wanted("hello") != 1 {
			t.Error("a stale leader scaled")
		}
	})
}

func TestDigestIsPublishedEverySecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(w *fixture) {
		_ = w.lead(41, func() {
			w.sleep(10*time.Second + 500*time.Millisecond)
			w.mu.Lock()
			defer w.mu.Unlock()
			if n := len(w.digests); n < 10 || n > 12 {
				t.Errorf("%d digests in 10 s", n)
			}
			for _, digest := range w.digests {
				if digest.GetVersion().GetEpoch() != 42 || digest.GetLeader() != "scaler-0" || digest.GetLeaderApi() != "here:1" {
					t.Errorf("digest %v", digest)
				}
			}
		})
	})
}

// Otherwise an older function could take another's host name at the next change of leader.
func TestNewLeaderKeepsHostNameOwners(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(w *fixture) {
		wants := map[string]string{"SlimFaas/Host": "shop.example.com"}
		w.orchestrator.Add("shop", wants)
		w.orchestrator.Edit("shop", func(o *orchestrator.Workload) { o.Created = time.Now() })
		_ = w.lead(1, func() { w.sleep(time.Second) })

		w.orchestrator.Add("older", wants)
		w.orchestrator.Edit("older", func(o *orchestrator.Workload) { o.Created = time.Now().Add(-time.Hour) })
		w.mu.Lock()
		w.peerDigests = []*wire.TableDigest{{Version: w.records[len(w.records)-1].GetVersion()}}
		w.mu.Unlock()
		w.resetScaler()
		_ = w.lead(2, func() { w.sleep(time.Second) })
		for name, has := range map[string]bool{"shop": true, "older": false} {
			record := w.lastRecord(name)
			if got := strings.Contains(string(record.GetSpecification()), "shop.example.com"); got != has || len(record.GetProblems()) > 0 {
				t.Errorf("%s has the name: %v, want %v; problems %q", name, got, has, record.GetProblems())
			}
		}
	})
}
