package faults

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The disk of the only queue node fails briefly and an fsync reports the error, but the kernel keeps the data in its
// cache and marks it as written. No call accepted before or after may be lost when that cache is dropped. The node must
// restart and accept calls within 5 s. This is fault Q9.
func TestChaosDiskDropsUnsyncedWrites(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	stateDir, err := os.MkdirTemp("", "slimfaas-test-")
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(stateDir) })
	disk := testkit.NewFragileDisk(t, filepath.Join(stateDir, "queue-0"))
	c := cluster.Start(t, cluster.Options{
		State:     stateDir,
		Queues:    1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}),
		Env:       keepAllHistoryEnv,
	})
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))
	var writeGaps []time.Duration
	for range chaos.ChooseSize(1, 50) {
		harness.WaitForHealthyQueue(c, 20*time.Second)
		harness.Sleep(chaos.RandomDuration(200*time.Millisecond, time.Second)) // load before the fault
		logOffset, faultAt := len(c.Log("queue-0")), load.recorder.Now()
		disk.Fail()
		// Poll often, so that the failure is short.
		err := testkit.Await(t.Context(), 10*time.Second, time.Millisecond, func() error {
			if !strings.Contains(c.Log("queue-0")[logOffset:], "queue node failed") {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		if err != nil {
			t.Fatal("the node did not notice the disk failure within 10 s")
		}
		disk.Recover()
		load.waitForAck(load.recorder.Now(), 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
		load.waitForAck(load.recorder.Now()+200*time.Millisecond, 10*time.Second) // store more calls after the failure
		c.Stop(syscall.SIGTERM)
		disk.DropCache()
		c.Run()
	}
	chaos.CheckDuration(t, "q9_write_gap_max", testkit.Percentile(writeGaps, 100), 5*time.Second)
	load.stopAndVerify()
}
