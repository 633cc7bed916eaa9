//go:build bench

package bench

import (
	"flag"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var blockedCalls = flag.Int("blocked", 100_000, "the number of calls behind the blocked ordering key")

// TestBenchOrderingKeys compares completed calls per second with 1,000 ordering keys, and beside a blocked key, with
// those of plain calls. The blocked key has its own stack, so that it cannot slow the plain calls.
func TestBenchOrderingKeys(t *testing.T) {
	if _, err := exec.LookPath("wrk"); err != nil {
		t.Skip("wrk is not installed")
	}
	benchCase := completedCases[0]
	function := benchCase.function()
	plain := startAsyncSystem(t, slimFaasContender, completedCases[:1])
	blocked := startAsyncSystem(t, slimFaasContender, completedCases[:1])
	blocked.blockKey(t, function)
	// The blocked calls stay, so every clock stops when the function has received its calls.
	plain.checkEmpty = func(string) error { return nil }
	blocked.checkEmpty = plain.checkEmpty
	keyed := *plain
	keyed.orderingKeys = 1000

	systems := []*asyncSystem{&keyed, plain, blocked}
	rates := map[*asyncSystem]samples{}
	for round := range 1 + *rounds {
		for _, system := range systems {
			s := system.completeCalls(t, function, int(benchCase.callsPerSecond*measureDuration.Seconds()))
			if round > 0 { // the first is a warm-up
				rates[system] = append(rates[system], sample{rate: s.rate})
			}
		}
		slices.Reverse(systems)
	}
	reportRoundsAtLeast("completed_with_keys", "without_keys", rates[&keyed], rates[plain], 0.8)
	reportRoundsAtLeast("completed_beside_blocked_key", "without_keys", rates[blocked], rates[plain], 0.9)
}

// blockKey queues calls behind one that is delayed.
func (s *asyncSystem) blockKey(t *testing.T, function string) {
	send := func(delay string) {
		header := http.Header{wire.HeaderOrderingKey: {"blocked"}, "Slimfaas-Delay": {delay}}
		status, body, err := s.stack.Do(0, http.MethodPost, fmt.Sprintf("/async-function/%s/work", function), header, nil)
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
	}
	send("24h")
	const callers = 50
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range *blockedCalls / callers {
				send("0")
			}
		})
	}
	wg.Wait()
}
