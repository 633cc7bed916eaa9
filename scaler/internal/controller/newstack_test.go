package controller_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyFirstLeaderOfNewStackScalesDownWithoutDelay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		newStackEdges int
		followsLeader bool
		wantDelay     bool
	}{
		"new stack": {newStackEdges: 2},
		"an edge has no session yet": {
			newStackEdges: 3,
			wantDelay:     true,
		},
		"change of leader": {
			newStackEdges: 2,
			followsLeader: true,
			wantDelay:     true,
		},
		"any other scaler": {wantDelay: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				fx.scalerController.NewStackEdges = c.newStackEdges
				if c.followsLeader {
					fx.peerDigests = []*wire.TableDigest{{Version: &wire.Version{Epoch: 1}}}
				}
				fx.onLoadRequest = fx.sendFullReports // the reports that the edges sent by themselves were lost
				fx.orchestrator.AddFunction("hello", nil)
				startedAt := time.Now()
				_ = fx.runAsLeader(1, func() {
					fx.scaleDirectly("hello", 1)
					fx.waitUntil("ready", time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
					fx.setOverride("hello", 0, time.Minute)
					fx.waitUntil("asleep", 6*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
					took := time.Since(startedAt)
					if c.wantDelay && took < 5*time.Second {
						t.Errorf("scaled down after %v, want at least 5s", took)
					}
					if !c.wantDelay && took > 600*time.Millisecond {
						t.Errorf("scaled down after %v, want at most 600ms", took)
					}
				})
			})
		})
	}
}

func TestMissingLoadReportIsRequestedOncePerSecond(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.scalerController.NewStackEdges = 2
		var requests atomic.Int32
		fx.onLoadRequest = func() { requests.Add(1) }
		fx.orchestrator.AddFunction("hello", nil)
		_ = fx.runAsLeader(1, func() {
			fx.scaleDirectly("hello", 1)
			fx.waitUntil("ready", time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
			if got := requests.Load(); got != 0 {
				t.Errorf("%d requests while nothing is to scale down, want 0", got)
			}
			fx.setOverride("hello", 0, time.Minute)
			synctest.Sleep(2900 * time.Millisecond)
			if got := requests.Load(); got != 3 {
				t.Errorf("%d requests in 2.9 s, want 3", got)
			}
			if got := fx.requestedReplicas("hello"); got != 1 {
				t.Errorf("replicas without any load report = %d, want 1", got)
			}
		})
	})
}
