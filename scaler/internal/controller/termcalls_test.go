package controller_test

import (
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A busy leader pauses after each pass. With one pass per call, twenty callers would exceed an edge's
// timeout.
func TestConcurrentCallsShareReconcilePass(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.blockJobRecords = make(chan struct{})
		_ = w.lead(1, func() {
			w.sleep(6 * time.Second)
			var callers sync.WaitGroup
			callers.Go(func() {
				runs := []*wire.Replica{{Name: "run"}}
				if err := w.leader.PublishJobAddresses(w.t.Context(), "report", "", runs); err != nil {
					t.Error(err)
				}
			})
			w.sleep(time.Millisecond)
			w.setOverride("hello", 3, time.Minute)
			w.sleep(time.Millisecond)
			for range 50 {
				callers.Go(func() {
					if e, _, err := w.leader.Explain(w.t.Context(), "hello"); err != nil || e.Decision != 3 {
						t.Errorf("explained as %+v, %v; want the operator's 3 replicas", e, err)
					}
				})
			}
			w.sleep(time.Millisecond)
			before := w.leader.Totals().Passes
			close(w.blockJobRecords)
			callers.Wait()
			if passes := w.leader.Totals().Passes - before; passes > 10 {
				t.Errorf("50 calls took %d passes", passes)
			}
		})
	})
}
