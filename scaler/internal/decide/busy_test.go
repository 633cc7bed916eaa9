package decide

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestAsyncCallsPerReplicaFollowsReducedLimit(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	for _, c := range []struct{ limit, ready, want int }{
		{0, 3, 10}, {6, 3, 2}, {2, 3, 1}, {25, 1, 10}, {6, 0, 10},
	} {
		f := Function{Spec: &spec, ReadyReplicas: c.ready, AsyncCalls: AsyncCalls{ConcurrencyLimit: c.limit}}
		if got := f.asyncCallsPerReplica(); got != c.want {
			t.Errorf("%d at once by %d replicas: %d each, want %d", c.limit, c.ready, got, c.want)
		}
	}
}
