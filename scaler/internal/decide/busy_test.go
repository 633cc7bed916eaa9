package decide

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

// A function that reports being busy gets a reduced concurrency limit, which is divided among its ready
// replicas. A limit of 0 means no reduction, and the default per replica is 10.
func TestAsyncCallsPerReplicaFollowsReducedLimit(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	for _, c := range []struct{ reducedLimit, readyReplicas, wantPerReplica int }{
		{0, 3, 10}, {6, 3, 2}, {2, 3, 1}, {25, 1, 10}, {6, 0, 10},
	} {
		f := Function{Spec: &spec, ReadyReplicas: c.readyReplicas, AsyncCalls: AsyncCalls{ConcurrencyLimit: c.reducedLimit}}
		if got := f.asyncCallsPerReplica(); got != c.wantPerReplica {
			t.Errorf("%d at once by %d replicas: %d each, want %d", c.reducedLimit, c.readyReplicas, got, c.wantPerReplica)
		}
	}
}
