package controller_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNewLeaderDoesNotScaleDownWithIncompleteState(t *testing.T) {
	t.Parallel()
	const idleFor = 20 * time.Second
	prepare := func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		fx.queue.lastActiveAt["hello"] = time.Now().Add(-time.Hour)
	}
	isAsleep := func(fx *fixture) func() bool { return func() bool { return fx.requestedReplicas("hello") == 0 } }
	tests := map[string]struct {
		beforeTerm  func(*fixture)
		duringTerm  func(*fixture)
		wantBlocker string
		unblock     func(*fixture)
	}{
		"the queue is unreachable": {
			beforeTerm: func(fx *fixture) { fx.queue.setUnavailable(true) }, wantBlocker: "history",
			unblock: func(fx *fixture) { fx.queue.setUnavailable(false) },
		},
		"a live edge does not report": {
			beforeTerm: func(fx *fixture) { fx.edges[1].setMuted(true) }, wantBlocker: "edge-1 has not reported",
			unblock: func(fx *fixture) { fx.edges[1].setMuted(false); fx.sendFullReports() },
		},
		"a live edge has not applied the new table": {
			beforeTerm: func(fx *fixture) { fx.edges[1].setIgnoreRecords(true) }, wantBlocker: "under epoch",
			unblock: func(fx *fixture) {
				fx.edges[1].setIgnoreRecords(false)
				fx.edges[1].applyRecord(fx.lastRecord("hello"))
				fx.sendFullReports()
			},
		},
		"an edge vanished a moment ago": {
			beforeTerm: func(fx *fixture) { fx.expireEdge("edge-1") }, wantBlocker: "edge-1 disappeared",
			unblock: func(fx *fixture) { fx.orchestrator.SetComponent("edge-1", false) },
		},
		"the orchestrator is unreachable": {
			duringTerm:  func(fx *fixture) { fx.workloads.WatchLost(errors.New("gone")) },
			wantBlocker: "orchestrator is not being watched",
			unblock:     func(fx *fixture) { fx.orchestrator.InterruptWatches() },
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				prepare(fx)
				if test.beforeTerm != nil {
					test.beforeTerm(fx)
				}
				_ = fx.runAsLeader(1, func() {
					fx.sendFullReports()
					if test.duringTerm != nil {
						test.duringTerm(fx)
					}
					fx.assertNever("asleep", idleFor, isAsleep(fx))
					if e := fx.explain("hello"); !strings.Contains(strings.Join(e.WaitingFor, " "), test.wantBlocker) {
						t.Errorf("explain awaits %q, want … %s …", e.WaitingFor, test.wantBlocker)
					}
					test.unblock(fx)
					fx.waitUntil("asleep", 10*time.Second, isAsleep(fx))
				})
			})
		})
	}
}

func TestFailoverKeepsActiveFunctionAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(8 * time.Second)
			fx.edges[0].addCalls("hello", "hello-0", 1)
			fx.edges[0].addCalls("hello", "hello-0", -1)
			synctest.Sleep(6 * time.Second) // the activity was persisted meanwhile
		})
		fx.edges[0].clearActivity() // as if the edge had restarted
		fx.resetScaler()
		_ = fx.runAsLeader(2, func() {
			fx.sendFullReports()
			elapsed := fx.waitUntil("asleep", 10*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
			if elapsed < 3*time.Second {
				t.Errorf("it slept %s after the takeover: 6 s + that is less than its 10 s", elapsed)
			}
		})
	})
}

func TestFailoverDuringDrainRepublishesTable(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 2)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.sendFullReports()
			fx.edges[1].setMuted(true)
			fx.waitUntil("draining", 20*time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING DRAINING" })
		})
		fx.mu.Lock()
		fx.peerDigests = []*wire.TableDigest{{Version: &wire.Version{Epoch: 17}}, {Version: &wire.Version{Epoch: 3}}}
		fx.mu.Unlock()
		fx.resetScaler()
		_ = fx.runAsLeader(5, func() {
			fx.waitUntil("republished under the new epoch", time.Second, func() bool {
				return fx.lastRecord("hello").GetVersion().GetEpoch() == 18
			})
			if got := fx.recordSummary("hello"); got != "2 READY READY" {
				t.Errorf("the new leader published %q", got)
			}
			if fx.scalerController.Epoch() != 18 {
				t.Errorf("epoch %d, want one more than anybody has seen", fx.scalerController.Epoch())
			}
		})
	})
}

func TestNewerEpochEndsTerm(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		f := fx.orchestrator.Get("hello")
		if _, err := fx.orchestrator.Scale(t.Context(),
			orchestrator.ScaleRequest{Function: "hello", Replicas: 1, Epoch: 99, IfRevision: f.Revision}); err != nil {
			t.Fatal(err)
		}
		err := fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(20 * time.Second)
			if fx.scalerController.Epoch() != 0 {
				t.Error("it still leads")
			}
		})
		if !errors.Is(err, orchestrator.ErrStaleEpoch) {
			t.Errorf("the term ended with %v", err)
		}
		if fx.requestedReplicas("hello") != 1 {
			t.Error("a stale leader scaled")
		}
	})
}

func TestDigestIsPublishedEverySecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		_ = fx.runAsLeader(41, func() {
			synctest.Sleep(10*time.Second + 500*time.Millisecond)
			fx.mu.Lock()
			defer fx.mu.Unlock()
			if n := len(fx.digests); n < 10 || n > 12 {
				t.Errorf("%d digests in 10 s", n)
			}
			for _, digest := range fx.digests {
				if digest.GetVersion().GetEpoch() != 42 || digest.GetLeader() != "scaler-0" || digest.GetLeaderApi() != "here:1" {
					t.Errorf("digest %v", digest)
				}
			}
		})
	})
}

// A new leader keeps each host name with its owner. Otherwise an older function that declares the same name
// would take it at every change of leader.
func TestNewLeaderKeepsHostNameOwners(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		hostAnnotation := map[string]string{"SlimFaas/Host": "shop.example.com"}
		fx.orchestrator.AddFunction("shop", hostAnnotation)
		fx.orchestrator.EditWorkload("shop", func(o *orchestrator.Workload) { o.CreatedAt = time.Now() })
		_ = fx.runAsLeader(1, func() { synctest.Sleep(time.Second) })

		fx.orchestrator.AddFunction("older", hostAnnotation)
		fx.orchestrator.EditWorkload("older", func(o *orchestrator.Workload) { o.CreatedAt = time.Now().Add(-time.Hour) })
		fx.mu.Lock()
		fx.peerDigests = []*wire.TableDigest{{Version: fx.records[len(fx.records)-1].GetVersion()}}
		fx.mu.Unlock()
		fx.resetScaler()
		_ = fx.runAsLeader(2, func() { synctest.Sleep(time.Second) })
		for name, wantHost := range map[string]bool{"shop": true, "older": false} {
			record := fx.lastRecord(name)
			if got := strings.Contains(string(record.GetSpecification()), "shop.example.com"); got != wantHost ||
				len(record.GetProblems()) > 0 {
				t.Errorf("%s has the name: %v, want %v; problems %q", name, got, wantHost, record.GetProblems())
			}
		}
	})
}
