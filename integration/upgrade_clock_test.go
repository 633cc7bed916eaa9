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

func baseQueue(t *testing.T) string {
	t.Helper()
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	return filepath.Join(base, "queue")
}

// TestClockRewindWaitsForTheUpgrade lets the queue's time run ahead under the older release. While one node still runs
// that release, the time stays ahead and the states stay equal, but a new leader honours delays. The time is set back
// once the last node is upgraded: `make upgrade BASE=REF`.
func TestClockRewindWaitsForTheUpgrade(t *testing.T) {
	const old, rewound = "queue-0", "was set back"
	base, programs := baseQueue(t), newQueuePrograms(t)
	programs.use(cluster.WithShiftedClock(t, base, clockShift), old, "queue-1", "queue-2")
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: newRecords(t).yaml(fn{name: "work"}),
	})
	before := enqueueWork(c, "1h", "")
	c.Agreed(30 * time.Second)

	programs.use(base, old)
	programs.use("", "queue-1", "queue-2")
	kill(t, c, c.Queues()...)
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
		t.Skip("the other commit sets the time back, too")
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
	awaitCallState(c, before, "Waiting")
	c.Agreed(30 * time.Second)
}

// TestOldClocksCountForTheUpgrade makes a majority of an old and a new node. The other new node's clock is ahead, and
// that node must never lead: `make upgrade BASE=REF`.
func TestOldClocksCountForTheUpgrade(t *testing.T) {
	const old, skewed = "queue-0", "queue-2"
	programs := newQueuePrograms(t)
	programs.use(baseQueue(t), old)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), skewed)
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: newRecords(t).yaml(fn{name: "work"}),
	})
	for i := range 4 {
		restartNode(c, healthy(c, 30*time.Second).GetLeader())
		if call := checkDelaysWork(t, c, fmt.Sprint("key-", i)); time.Until(call.EnqueuedAt) > time.Minute {
			t.Fatalf("a call was accepted at %s", call.EnqueuedAt)
		}
		c.Agreed(30 * time.Second)
	}
	if out := newOperator(t, c).must("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
}
