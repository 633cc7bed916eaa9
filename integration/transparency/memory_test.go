package transparency

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// stalledReadersScenario has an edge of its own, so that no other scenario counts towards its memory.
var stalledReadersScenario = scenario{
	name:      "memory",
	setting:   setting{byHost, http2, crowd, concurrent, warm},
	crowdSize: 150,
	edgeEnv:   "MEASURED=1",
	member:    request{grpc: true, plan: plan{Up: oneMessage, Down: flow{Count: 96, Size: bulkBytes / 96, ReadPause: time.Hour}}},
}

// checkMemory checks that back-pressure reaches the application before the edge has taken much of each response.
func (st *stack) checkMemory(t *testing.T) {
	const maxMiBPerStream = 1.0
	s := stalledReadersScenario
	pid := st.PID(fmt.Sprint("edge-", st.edgeIndex(s)))
	before := harness.ResidentMiB(t, pid)
	c := newClient(t.Context(), st.route(s))
	var readers sync.WaitGroup
	defer readers.Wait()
	defer c.close()
	r := s.member
	r.ID = newID()
	for range s.crowdSize {
		readers.Go(func() { c.do(r) })
	}
	st.With(t).Eventually(hangMargin, "all streams reach the application", func() error {
		if runs, _ := readRecord(st.dir, r.ID); runs < s.crowdSize {
			return fmt.Errorf("%d have", runs)
		}
		return nil
	})
	harness.Sleep(callerIdleTimeout / 4) // for the windows to fill, which neither end can observe
	perStream := (harness.ResidentMiB(t, pid) - before) / float64(s.crowdSize)
	t.Logf("the edge took %.2f MiB for each stalled stream", perStream)
	if perStream > maxMiBPerStream {
		t.Errorf("that is more than %.0f MiB", maxMiBPerStream)
	}
}
