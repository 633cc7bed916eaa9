package controller_test

import (
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A busy leader pauses after each pass. With a pass for each asker, twenty askers would wait longer than an edge does.
func TestThoseWhoAskAtOnceShareAPass(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("hello", nil)
		w.stuck = make(chan struct{})
		_ = w.lead(1, func() {
			w.sleep(6 * time.Second)
			var askers sync.WaitGroup
			askers.Go(func() {
				runs := []*wire.Replica{{Name: "run"}}
				if err := w.leader.PublishJobAddresses(w.t.Context(), "report", "", runs); err != nil {
					t.Error(err)
				}
			})
			w.sleep(time.Millisecond)
			w.operator("hello", 3, time.Minute)
			w.sleep(time.Millisecond)
			for range 50 {
				askers.Go(func() {
					if e, _, err := w.leader.Explain(w.t.Context(), "hello"); err != nil || e.Decision != 3 {
						t.Errorf("explained as %+v, %v; want the operator's 3 replicas", e, err)
					}
				})
			}
			w.sleep(time.Millisecond)
			before := w.leader.Totals().Passes
			close(w.stuck)
			askers.Wait()
			if passes := w.leader.Totals().Passes - before; passes > 10 {
				t.Errorf("50 askers took %d passes", passes)
			}
		})
	})
}
