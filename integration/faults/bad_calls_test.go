package faults

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Healthy calls and stream messages all succeed on a Node.js server, among others that crash it, get no response or
// always get 429. When only the refused ones are left, the queue is reported as stalled until it is paused. A full run
// has 10,000 healthy ones, and ten of each bad kind.
func TestChaosBadCallsHarmNoOthers(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("Node.js is not installed")
	}
	chaos := harness.NewChaos(t)
	healthyCount := chaos.ChooseSize(100, 10_000)
	fatalCount := chaos.ChooseSize(1, 10)
	settings := `"HttpTimeout": 2, "TimeoutRetries": [0]`
	if chaos.IsFullSize {
		settings = `"HttpTimeout": 5`
	}
	server, err := filepath.Abs(filepath.Join(serverAppsDir, "badcalls.js"))
	harness.Must(t, err)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  shop:
    command: [node, %q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/SubscribeStream: orders
      SlimFaas/Configuration: '{"DefaultAsync": {%s}}'
`, server, settings),
	})
	harness.StreamClient{T: t, Cluster: c, Stream: "orders"}.WaitForSubscribers("shop")

	paths := slices.Concat(slices.Repeat([]string{"/fine"}, healthyCount),
		slices.Repeat([]string{"/crash", "/hang"}, fatalCount),
		slices.Repeat([]string{"/busy"}, max(3, chaos.ChooseSize(3, 10))))
	start := time.Now()
	for _, i := range chaos.Perm(len(paths)) {
		route := []string{"GET /async-function/shop", "POST /async-function/shop", "POST /publish-stream/orders"}[chaos.IntN(3)]
		method, prefix, _ := strings.Cut(route, " ")
		status, body, err := c.Do(0, method, prefix+paths[i], nil, nil)
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
	}
	calls := harness.AsyncClient{T: t, Cluster: c}
	c.Eventually(time.Duration(1+3*fatalCount)*time.Minute, "all but the refused calls finish", func() error {
		if n := calls.Counts("shop"); int(n.Succeeded+n.Dead) < healthyCount+2*fatalCount {
			return fmt.Errorf("%w: %+v", harness.ErrConditionNotMet, n)
		}
		return nil
	})
	counts := calls.Counts("shop")
	t.Logf("after %s: %+v", time.Since(start).Round(time.Second), counts)
	if int(counts.Succeeded) != healthyCount {
		_, deadLetters, _ := c.Get(0, "/dead-letters/shop")
		t.Fatalf("%v of %d healthy calls succeeded; dead letters: %s", counts.Succeeded, healthyCount, deadLetters)
	}

	waitForStall := func(want bool) {
		c.Eventually(time.Minute, fmt.Sprintf("stall reported: %t", want), func() error {
			_, metrics, err := c.Get(0, "/metrics")
			if strings.Contains(string(metrics), `slimfaas_edge_queue_stalled{cause="busy",function="shop"} 1`) != want {
				return harness.ErrConditionNotMet
			}
			return err
		})
	}
	waitForStall(true)
	// The metric may still have shown an earlier stall, which the last dead letter has ended.
	c.Eventually(time.Minute, "doctor reports the stall", func() error {
		if out, status := runSlimfaas(t, c, "doctor"); status != 1 || !strings.Contains(out, "responds that it is busy") {
			return fmt.Errorf("exit status %d:\n%s", status, out)
		}
		return nil
	})
	harness.NewCLI(t, c).Run("pause shop", 0, "")
	waitForStall(false)
}
