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
	prepare := func(fx *fixture) {
		fx.orchestrator.Add("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		fx.queue.history["hello"] = time.Now().Add(-time.Hour)
	}
	asleep := func(fx *fixture) func() bool { return func() bool { return fx.wanted("hello") == 0 } }
	tests := map[string]struct {
		before   func(*fixture)
		during   func(*fixture)
		wantHold string
		after    func(*fixture)
	}{
		"the queue cannot be read": {
			before: func(fx *fixture) { fx.queue.setDown(true) }, wantHold: "history",
			after: func(fx *fixture) { fx.queue.setDown(false) },
		},
		"a live edge does not report": {
			before: func(fx *fixture) { fx.edges[1].setMuted(true) }, wantHold: "edge-1 has not reported",
			after: func(fx *fixture) { fx.edges[1].setMuted(false); fx.sendFullReports() },
		},
		"a live edge has not applied the new table": {
			before: func(fx *fixture) { fx.edges[1].setIgnoreRecords(true) }, wantHold: "under epoch",
			after: func(fx *fixture) {
				fx.edges[1].setIgnoreRecords(false)
				fx.edges[1].applyRecord(fx.lastRecord("hello"))
				fx.sendFullReports()
			},
		},
		"an edge vanished a moment ago": {
			before: func(fx *fixture) { fx.expireEdge("edge-1") }, wantHold: "edge-1 vanished",
			after: func(fx *fixture) { fx.orchestrator.SetComponent("edge-1", false) },
		},
		"the orchestrator is unreachable": {
			during:   func(fx *fixture) { fx.workloads.Lost(errors.New("gone")) },
			wantHold: "orchestrator is not being watched",
			after:    func(fx *fixture) { fx.orchestrator.Interrupt() },
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				prepare(fx)
				if test.before != nil {
					test.before(fx)
				}
				_ = fx.lead(1, func() {
					fx.sendFullReports()
					if test.during != nil {
						test.during(fx)
					}
					fx.assertNever("asleep", idle, asleep(fx))
					if e := fx.explain("hello"); !strings.Contains(strings.Join(e.WaitingFor, " "), test.wantHold) {
						t.Errorf("explain awaits %q, want … %s …", e.WaitingFor, test.wantHold)
					}
					test.after(fx)
					fx.waitUntil("asleep", 10*time.Second, asleep(fx))
				})
			})
		})
	}
}

func TestFailoverKeepsActiveFunctionAwake(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.Add("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.lead(1, func() {
			fx.sendFullReports()
			fx.sleep(8 * time.Second)
			fx.edges[0].addCalls("hello", "hello-0", 1)
			fx.edges[0].addCalls("hello", "hello-0", -1)
			fx.sleep(6 * time.Second) // the activity was persisted meanwhile
		})
		fx.edges[0].forgetActivity() // as if the edge had restarted
		fx.resetScaler()
		_ = fx.lead(2, func() {
			fx.sendFullReports()
			took := fx.waitUntil("asleep", 10*time.Second, func() bool { return fx.wanted("hello") == 0 })
			if took < 3*time.Second {
				t.Errorf("it slept %s after the takeover: 6 s + that is less than its 10 s", took)
			}
		})
	})
}

func TestFailoverDuringDrainRepublishesTable(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.Add("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 2)
		_ = fx.lead(1, func() {
			fx.sleep(time.Second)
			fx.sendFullReports()
			fx.edges[1].setMuted(true)
			fx.waitUntil("draining", 20*time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING DRAINING" })
		})
		fx.mu.Lock()
		fx.peerDigests = []*wire.TableDigest{{Version: &wire.Version{Epoch: 17}}, {Version: &wire.Version{Epoch: 3}}}
		fx.mu.Unlock()
		fx.resetScaler()
		_ = fx.lead(5, func() {
			fx.waitUntil("republished under the new epoch", time.Second, func() bool {
				return fx.lastRecord("hello").GetVersion().GetEpoch() == 18
			})
			if got := fx.recordSummary("hello"); got != "2 READY READY" {
				t.Errorf("the new leader published %q", got)
			}
			if fx.leader.Epoch() != 18 {
				t.Errorf("epoch %d, want one more than anybody has seen", fx.leader.Epoch())
			}
		})
	})
}

func TestNewerEpochEndsTerm(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.Add("hello", idleTimeout10s)
		f := fx.orchestrator.Get("hello")
		if _, err := fx.orchestrator.Scale(t.Context(),
			orchestrator.Request{Function: "hello", Replicas: 1, Epoch: 99, IfRevision: f.Revision}); err != nil {
			t.Fatal(err)
		}
		err := fx.lead(1, func() {
			fx.sendFullReports()
			fx.sleep(20 * time.Second)
			if fx.leader.Epoch() != 0 {
				t.Error("it still leads")
			}
		})
		if !errors.Is(err, orchestrator.ErrStaleEpoch) {
			t.Errorf("the term ended with %v", err)
		}
		if fx.wanted("hello") != 1 {
			t.Error("a stale leader scaled")
		}
	})
}

func TestDigestIsPublishedEverySecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		_ = fx.lead(41, func() {
			fx.sleep(10*time.Second + 500*time.Millisecond)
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

// Otherwise an older function could take another's host name at the next change of leader.
func TestNewLeaderKeepsHostNameOwners(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		wants := map[string]string{"SlimFaas/Host": "shop.example.com"}
		fx.orchestrator.Add("shop", wants)
		fx.orchestrator.Edit("shop", func(o *orchestrator.Workload) { o.Created = time.Now() })
		_ = fx.lead(1, func() { fx.sleep(time.Second) })

		fx.orchestrator.Add("older", wants)
		fx.orchestrator.Edit("older", func(o *orchestrator.Workload) { o.Created = time.Now().Add(-time.Hour) })
		fx.mu.Lock()
		fx.peerDigests = []*wire.TableDigest{{Version: fx.records[len(fx.records)-1].GetVersion()}}
		fx.mu.Unlock()
		fx.resetScaler()
		_ = fx.lead(2, func() { fx.sleep(time.Second) })
		for name, has := range map[string]bool{"shop": true, "older": false} {
			record := fx.lastRecord(name)
			if got := strings.Contains(string(record.GetSpecification()), "shop.example.com"); got != has ||
				len(record.GetProblems()) > 0 {
				t.Errorf("%s has the name: %v, want %v; problems %q", name, got, has, record.GetProblems())
			}
		}
	})
}
