package faults

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestQueueStartsWithLimitedAddressSpace(t *testing.T) {
	harness.LimitedParallel(t)
	if harness.RaceEnabled() {
		t.Skip("the race detector needs terabytes of address space")
	}
	c := cluster.Start(t, cluster.Options{
		Queues:  1,
		Prelude: map[string]string{"queue": "ulimit -v 4194304"}, // 4 GiB
	})
	harness.DataClient{T: t, Cluster: c}.Expect("POST sets/greeting", "hello", http.StatusOK, harness.AnyBody)
}
