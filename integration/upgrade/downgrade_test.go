package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// TestDowngradeAfterDroppingStatistics downgrades to a release without statistics, without using a backup.
// The queue runs with its default settings, then with QUEUE_STATS_BYTES=0, then with the older binary. One
// node misses the second step, refuses to start, and has to catch up with the newer binary first. Run it with
// `make upgrade BASE=175a176 BACK=1`.
func TestDowngradeAfterDroppingStatistics(t *testing.T) {
	const lagging = "queue-2"
	newer, older := filepath.Dir(baseQueueBinary(t)), filepath.Join(cluster.Bin(), "queue")
	programs, flags := harness.NewQueueBinarySelector(t), t.TempDir()
	c := cluster.Start(t, cluster.Options{
		Programs: newer, Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
		Prelude: map[string]string{"queue": fmt.Sprintf(`unset QUEUE_STATS_BYTES
[ -e '%[1]s/no-statistics' ] && export QUEUE_STATS_BYTES=0
while [ -e '%[1]s'/"hold-$QUEUE_NAME" ]; do sleep 0.1; done
%[2]s`, flags, programs.PreExecScript())},
	})
	setFlag := func(name string) { harness.Must(t, os.WriteFile(filepath.Join(flags, name), nil, 0o600)) }
	calls := []string{harness.EnqueueWork(c, "1h", "default")}
	waitForBodyContaining(c, "/history/work", `"Total"`)
	c.WaitForAgreement(30 * time.Second)

	setFlag("no-statistics")
	setFlag("hold-" + lagging)
	stop := func(nodes ...string) { // the supervisor restarts them
		for _, name := range nodes {
			before := c.PID(name)
			c.Signal(name, syscall.SIGTERM)
			c.Eventually(30*time.Second, name+" has stopped", func() error {
				if c.PID(name) == before {
					return harness.ErrConditionNotMet
				}
				return nil
			})
		}
	}
	logHas := func(text string, nodes ...string) func() error {
		return func() error {
			for _, name := range nodes {
				if strings.Contains(c.Log(name), text) {
					return nil
				}
			}
			return harness.ErrConditionNotMet
		}
	}
	stop(lagging, "queue-0", "queue-1")
	harness.EnqueueWork(c, "", "") // the next report of a call deletes the statistics
	c.Eventually(60*time.Second, "the statistics are deleted", logHas("statistics deleted", "queue-0", "queue-1"))
	calls = append(calls, harness.EnqueueWork(c, "1h", "without statistics"))

	programs.Use(older, c.Queues()...)
	stop("queue-0", "queue-1")
	calls = append(calls, harness.EnqueueWork(c, "1h", "older"))

	harness.Must(t, os.Remove(filepath.Join(flags, "hold-"+lagging)))
	refused := logHas("is not known to this program", lagging)
	c.Eventually(60*time.Second, lagging+" has refused its directory, or has joined", func() error {
		if refused() == nil {
			return nil
		}
		_, err := c.LeaderView()
		return err
	})
	if refused() == nil { // otherwise the older release supports statistics
		t.Log("the lagging node catches up with the newer program")
		programs.Use("", lagging)
		c.WaitForAgreement(60 * time.Second)
		programs.Use(older, lagging)
		harness.RestartQueueNode(c, lagging)
	}
	c.WaitForAgreement(30 * time.Second)
	for _, id := range calls {
		harness.WaitForCallState(c, id, "Waiting")
	}
	harness.WaitForCallState(c, harness.EnqueueWork(c, "", ""), "Succeeded")
}

func waitForBodyContaining(c *cluster.Cluster, path, text string) {
	c.Eventually(30*time.Second, path+" has "+text, func() error {
		_, body, err := c.Get(0, path)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("%w: %.500s", harness.ErrConditionNotMet, body)
		}
		return err
	})
}
