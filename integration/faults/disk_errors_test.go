package faults

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosDiskErrors injects fsync errors (fault Q8) on a single queue node, where no other node can take over. The
// node must restart and accept calls within 5 s.
func TestChaosDiskErrors(t *testing.T) {
	harness.TimedParallel(t)
	requireStrace(t)
	testFsyncErrorLosesNoCall(t, cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}),
		Env:       keepAllHistoryEnv,
	}))
}

// testFsyncErrorLosesNoCall repeatedly fails one fdatasync on the leader or a random node, under load. The
// contents of the disk are then unknown, so the node must exit and restart without losing an accepted call.
func testFsyncErrorLosesNoCall(t *testing.T, c *cluster.Cluster) {
	requireStrace(t)
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))
	var writeGaps []time.Duration
	for i := range chaos.ChooseSize(1, 50) {
		victim := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		if i%2 == 1 {
			victim = c.Queues()[chaos.IntN(len(c.Queues()))]
		}
		harness.Sleep(chaos.RandomDuration(200*time.Millisecond, time.Second)) // load before the fault
		pid, faultAt := c.PID(victim), load.recorder.Now()
		injectFsyncError(t, c, victim)
		c.Eventually(20*time.Second, victim+" has started again", func() error {
			if currentPID := c.PID(victim); currentPID == 0 || currentPID == pid {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		load.waitForAck(load.recorder.Now(), 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
	}
	chaos.CheckDuration(t, fmt.Sprintf("q8_write_gap_max_of_%d", len(c.Queues())), testkit.Percentile(writeGaps, 100),
		5*time.Second)
	load.stopAndVerify()
}

// requireStrace skips the test if strace cannot inject system call errors here. With CI=true it fails
// instead.
func requireStrace(t *testing.T) {
	t.Helper()
	reason := "strace is not installed; it is needed to inject system call errors"
	if _, err := exec.LookPath("strace"); err == nil {
		out, err := exec.Command("strace", "-e", "inject=fdatasync:error=EIO", "true").CombinedOutput()
		if err == nil {
			return
		}
		reason = fmt.Sprintf("strace may not trace here: %s", out)
	}
	if os.Getenv("CI") == "true" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

// injectFsyncError makes the next fdatasync of a process return EIO. strace detaches after the first
// injection, but it counts per thread, so occasionally a second call fails too.
func injectFsyncError(t *testing.T, c *cluster.Cluster, program string) {
	t.Helper()
	tracer := exec.Command("strace", "-f", "-p", strconv.Itoa(c.PID(program)),
		"-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=1")
	stderr, err := tracer.StderrPipe()
	harness.Must(t, err)
	harness.Must(t, tracer.Start())
	watchdog := time.AfterFunc(testkit.Deadline, func() { _ = tracer.Process.Kill() })
	defer watchdog.Stop()
	wasInjected := false
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if !wasInjected && strings.Contains(lines.Text(), "INJECTED") {
			wasInjected = true
			_ = tracer.Process.Signal(syscall.SIGTERM)
		}
	}
	_ = tracer.Wait() // it exits with our signal
	if !wasInjected {
		t.Fatalf("%s had no fdatasync that could fail", program)
	}
}
