package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// baseQueueBinary returns the path of the base commit's queue binary, or skips the test if there is none.
func baseQueueBinary(t *testing.T) string {
	t.Helper()
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no base commit to upgrade from: make upgrade BASE=REF")
	}
	return filepath.Join(base, "queue")
}

// TestClockRewindWaitsForUpgrade lets the queue's clock run ahead under the older release. While one node
// still runs that release, the clock stays ahead and the nodes' states stay equal, but a new leader honors
// delays. The clock is set back once the last node is upgraded.
func TestClockRewindWaitsForUpgrade(t *testing.T) {
	const old, rewound = "queue-0", "was set back"
	base, programs := baseQueueBinary(t), NewQueueBinaries(t)
	programs.use(cluster.WithShiftedClock(t, base, clockShift), old, "queue-1", "queue-2")
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: NewRecords(t).functionsYAML(Function{name: "work"}),
	})
	before := enqueueWork(c, "1h", "")
	c.Agreed(30 * time.Second)

	programs.use(base, old)
	programs.use("", "queue-1", "queue-2")
	killAll(t, c, c.Queues()...)
	c.Eventually(30*time.Second, "a new node leads", func() error {
		info, err := c.Settled()
		if err == nil && info.GetLeader() == old {
			restartNode(c, old)
			return errNotYet
		}
		return err
	})
	call := checkDelaysWork(t, c, "mixed")
	c.Agreed(30 * time.Second)
	if time.Until(call.EnqueuedAt) < time.Minute {
		if strings.Contains(c.Log(old), "encoding version") {
			t.Fatal("the time was set back although the old node cannot read that command")
		}
		t.Skip("the base commit sets the time back, too")
	}

	programs.use("", old)
	restartNode(c, old)
	c.Eventually(30*time.Second, "the time is set back", func() error {
		if !strings.Contains(c.Log(c.QueueLeader(0)), rewound) {
			return errNotYet
		}
		return nil
	})
	if call := checkDelaysWork(t, c, "upgraded"); time.Until(call.EnqueuedAt) > time.Minute {
		t.Errorf("a call was accepted at %s", call.EnqueuedAt)
	}
	waitForCallState(c, before, "Waiting")
	c.Agreed(30 * time.Second)
}

// In TestClocksOfOldNodesCountDuringUpgrade, an old and a new node form the majority with correct clocks. The
// third node's clock is ahead, and it must never lead.
func TestClocksOfOldNodesCountDuringUpgrade(t *testing.T) {
	const old, skewed = "queue-0", "queue-2"
	programs := NewQueueBinaries(t)
	programs.use(baseQueueBinary(t), old)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), skewed)
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: NewRecords(t).functionsYAML(Function{name: "work"}),
	})
	for i := range 4 {
		restartNode(c, waitForHealthyQueue(c, 30*time.Second).GetLeader())
		if call := checkDelaysWork(t, c, fmt.Sprint("key-", i)); time.Until(call.EnqueuedAt) > time.Minute {
			t.Fatalf("a call was accepted at %s", call.EnqueuedAt)
		}
		c.Agreed(30 * time.Second)
	}
	if out := NewQueueAdmin(t, c).mustRun("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
}
