package controller_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A busy leader sleeps for up to 100 ms after each reconcile pass. If each Explain request needed its own
// pass, twenty concurrent requests would exceed the two seconds that an edge waits for a response.
func TestConcurrentExplainRequestsShareReconcilePass(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.blockJobRecords = make(chan struct{})
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(6 * time.Second)
			var callers sync.WaitGroup
			callers.Go(func() {
				runs := []*wire.Replica{{Name: "run"}}
				if err := fx.scalerController.PublishJobAddresses(fx.t.Context(), "report", "", runs); err != nil {
					t.Error(err)
				}
			})
			synctest.Sleep(time.Millisecond)
			fx.setOverride("hello", 3, time.Minute)
			synctest.Sleep(time.Millisecond)
			for range 50 {
				callers.Go(func() {
					if e, _, err := fx.scalerController.Explain(fx.t.Context(), "hello"); err != nil || e.DecidedReplicas != 3 {
						t.Errorf("explained as %+v, %v; want the operator's 3 replicas", e, err)
					}
				})
			}
			synctest.Sleep(time.Millisecond)
			passesBefore := fx.scalerController.Totals().Passes
			close(fx.blockJobRecords)
			callers.Wait()
			if passes := fx.scalerController.Totals().Passes - passesBefore; passes > 10 {
				t.Errorf("50 calls took %d passes", passes)
			}
		})
	})
}
