package wake

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDrainReleasesHeldCalls(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Minute
	for _, c := range []struct {
		origin, pausedBy string
		releases         bool
		wait             time.Duration
		isServed         bool
	}{
		{"app", "", false, 0, true},
		{"other", "", true, time.Second, true},
		{"other", "app", true, time.Second, true},
		{"no function", "", true, 30 * time.Second, true},
		{"no function", "", false, timeout, false},
		{"no function", "app", true, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			set := replica.NewSet(loadreport.NewTracker())
			set.Apply(&wire.FunctionRecord{Name: "other"}, &function.Specification{})
			set.Apply(&wire.FunctionRecord{
				Name:              "app",
				PausedBy:          c.pausedBy,
				ReleasesHeldCalls: c.releases,
				Replicas: []*wire.Replica{{
					Name: "app-0", Host: "127.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_DRAINING,
					NestedCalls: wire.NestedCalls_NESTED_CALLS_FROM_DRAINING,
				}},
			}, &function.Specification{})
			waker := New(Options{
				Publish:               func(*wire.Wake) error { return nil },
				Epoch:                 set.Epoch,
				MaxPendingPerFunction: 1,
				MaxPendingTotal:       1,
			})
			go waker.Run(t.Context())
			app, _ := set.Get("app")
			origin, _ := set.Get(c.origin)
			start := time.Now()
			_, _, err := waker.AcquireNested(t.Context(), app, DrainCall{Origin: origin, CallTimeout: timeout}, timeout)
			if waited := time.Since(start).Truncate(time.Second); waited != c.wait {
				t.Errorf("%+v: AcquireNested() returned after %v, want %v", c, waited, c.wait)
			}
			if (err == nil) != c.isServed {
				t.Errorf("%+v: AcquireNested() = %v, want success: %t", c, err, c.isServed)
			}
		})
	}
}
