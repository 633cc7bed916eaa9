package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// In TestClocksOfOldNodesCountDuringUpgrade, an old and a new node form the majority with correct clocks. The
// third node's clock is ahead, and it must never lead.
func TestClocksOfOldNodesCountDuringUpgrade(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	const oldNode, skewedNode = "queue-0", "queue-2"
	binaries := harness.NewQueueBinarySelector(t)
	binaries.Use(filepath.Join(baseBinDir, "queue"), oldNode)
	binaries.Use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), harness.ClockShift), skewedNode)
	c := cluster.Start(t, cluster.Options{
		Prelude:   map[string]string{"queue": binaries.PreExecScript()},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
	})
	for i := range 4 {
		harness.RestartQueueNode(c, harness.WaitForHealthyQueue(c, 30*time.Second).GetLeader())
		if call := harness.CheckDelayedCalls(t, c, fmt.Sprint("key-", i)); time.Until(call.EnqueuedAt) > time.Minute {
			t.Fatalf("a call was accepted at %s", call.EnqueuedAt)
		}
		c.WaitForAgreement(30 * time.Second)
	}
	if out := harness.NewQueueAdmin(t, c).MustRun("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
}
