package faults

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// mountLargeDisk mounts a file system of 200 GiB. Its image is sparse, and leaveFree keeps it so.
func mountLargeDisk(t *testing.T) (mountPoint string) {
	t.Helper()
	testkit.NeedRoot(t, "mkfs.ext4", "mount", "umount", "fallocate")
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	mountPoint, err := os.MkdirTemp("", "slimfaas-test-")
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.Remove(mountPoint) })
	image := filepath.Join(t.TempDir(), "disk")
	mustRun(t, "truncate", "-s", "200G", image)
	mustRun(t, "mkfs.ext4", "-q", "-m", "0", "-N", "4096", "-O", "^has_journal,^resize_inode", image)
	if out, err := exec.Command("mount", "-o", "loop,noinit_itable", image, mountPoint).CombinedOutput(); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("mounting: %v\n%s", err, out)
		}
		t.Skipf("cannot mount a loop device: %s", out)
	}
	t.Cleanup(func() { mustRun(t, "umount", "--lazy", mountPoint) })
	harness.Must(t, os.Mkdir(filepath.Join(mountPoint, "state"), 0o700))
	return mountPoint
}

func freeBytesOf(t *testing.T, disk string) int64 {
	t.Helper()
	var s syscall.Statfs_t
	harness.Must(t, syscall.Statfs(disk, &s))
	return int64(s.Bavail * uint64(s.Bsize))
}

// leaveFree resizes a filler file so that the disk has the given free space.
func leaveFree(t *testing.T, disk string, bytes int64) {
	t.Helper()
	filler := filepath.Join(disk, "foreign")
	growth := freeBytesOf(t, disk) - bytes
	size := growth
	if info, err := os.Stat(filler); err == nil {
		size += info.Size()
	}
	if growth <= 0 {
		harness.Must(t, os.Truncate(filler, size))
		return
	}
	// The file's own metadata may not fit when nothing is to remain.
	out, err := exec.Command("fallocate", "-l", strconv.FormatInt(size, 10), filler).CombinedOutput()
	if err != nil && bytes > 0 {
		t.Fatalf("filling the disk: %v\n%s", err, out)
	}
}

// A large disk that is nearly full must accept calls while a few GiB are free. When space is short, the refusal must
// name the remedy.
func TestLargeDiskRejectsCallsOnlyWhenSpaceIsShort(t *testing.T) {
	harness.LimitedParallel(t)
	disk := mountLargeDisk(t)
	leaveFree(t, disk, 8<<30) // 96 % full
	c := cluster.Start(t, cluster.Options{
		State:     filepath.Join(disk, "state"),
		Queues:    1,
		Functions: workFunctionYAML(harness.NewRecords(t)),
	})
	cli := harness.NewCLI(t, c)
	submit := func(wantStatus int, wantText string) {
		t.Helper()
		for _, size := range []int{1, 1<<20 + 1} { // the larger body is uploaded in parts
			status, body, err := c.Do(0, http.MethodPost, "/async-function/work/async", nil, make([]byte, size))
			harness.Must(t, harness.CheckStatus(status, wantStatus, body, err))
			if !strings.Contains(string(body), wantText) || strings.Contains(string(body), disk) {
				t.Errorf("body of %d bytes: got %s, want %q and no path", size, body, wantText)
			}
		}
	}
	const refusal = "disk is nearly full. Free or add disk space"
	if harness.QueueNodeMetric(t, c, "queue-0", "slimfaas_queue_disk_ballast_bytes") == 0 {
		t.Error("the node has no ballast")
	}
	// The stack has no API keys, so doctor fails in any case.
	if out := cli.Run("doctor", 1, "at most 96% used"); strings.Contains(out, "[disk-") {
		t.Errorf("doctor reports the disk:\n%s", out)
	}
	cli.Run("pause work", 0, "")
	submit(http.StatusAccepted, "")

	leaveFree(t, disk, 2500<<20)
	waitForDiskLevel(t, c, "queue-0", 1)
	submit(http.StatusTooManyRequests, refusal)
	cli.Run("doctor", 1, "98.5%")
	harness.DataClient{T: t, Cluster: c}.Expect("POST sets/a", "1", http.StatusRequestEntityTooLarge, "Free or add disk space")
	cli.Run("resume work", 0, "")
	harness.WaitForEmptyQueue(c, "work", testkit.Deadline)

	leaveFree(t, disk, 500<<20)
	waitForDiskLevel(t, c, "queue-0", 3)
	submit(http.StatusTooManyRequests, refusal)
	cli.Run("calls work --cancel", 0, "")
	if log := c.Log("queue-0"); !strings.Contains(log, "bytes_to_free=") || !strings.Contains(log, "dir=") {
		t.Errorf("the node's log lacks the directory or the amount that doctor refers to:\n%s", log)
	}

	leaveFree(t, disk, 4<<30)
	waitForDiskLevel(t, c, "queue-0", 0)
	c.Eventually(testkit.Deadline, "a call is accepted", func() error {
		status, body, err := c.Do(0, http.MethodPost, "/async-function/work/async", nil, nil)
		return harness.CheckStatus(status, http.StatusAccepted, body, err)
	})
}

func TestUpNamesFullDiskAndRemedy(t *testing.T) {
	t.Run("one node", func(t *testing.T) { testUpNamesFullDiskAndRemedy(t, 1) })
	t.Run("three nodes", func(t *testing.T) { testUpNamesFullDiskAndRemedy(t, 3) })
}

func testUpNamesFullDiskAndRemedy(t *testing.T, nodeCount int) {
	harness.LimitedParallel(t)
	disk := mountLargeDisk(t)
	project := t.TempDir()
	port := cluster.ReservePortRange(t, 20)
	harness.Must(t, os.WriteFile(filepath.Join(project, "slimfaas.local.yaml"), fmt.Appendf(nil, `schemaVersion: 1
name: disk
cluster: {nodes: %d, entrypointPort: %d}
processPorts: {from: %d, to: %d}
functions:
  site: {command: [%q]}
`, nodeCount, port, port+15, port+19, filepath.Join(cluster.Bin(), "demo-function")), 0o600))
	run := func(args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), testkit.Deadline)
		defer cancel()
		command := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "slimfaas"), args...)
		command.Dir = project
		command.Env = append(os.Environ(), "XDG_STATE_HOME="+disk)
		out, err := command.CombinedOutput()
		return string(out), err
	}
	t.Cleanup(func() { _, _ = run("down") })
	up := func(freeBytes int64, wantStarted, wantShortage bool) string {
		t.Helper()
		leaveFree(t, disk, freeBytes)
		out, err := run("up", "-d")
		t.Logf("with %d MiB free: %s", freeBytes>>20, out)
		if (err == nil) != wantStarted || strings.Contains(out, "disk that holds "+disk) != wantShortage ||
			strings.Contains(out, "rejoin") {
			t.Fatalf("got %v, want started %t and shortage %t", err, wantStarted, wantShortage)
		}
		_, _ = run("down") // fails if nothing runs
		return out
	}
	up(0, false, true)
	// A log segment takes 16 MiB, so this is too little for a single node, and enough for one of three.
	up(int64(nodeCount)*8<<20, true, true)
	remedy := regexp.MustCompile(`Free at least ([\d.]+) GiB`).FindStringSubmatch(up(500<<20, true, true))
	if remedy == nil {
		t.Fatal("the output does not say how much to free")
	}
	gibToFree, err := strconv.ParseFloat(remedy[1], 64)
	harness.Must(t, err)
	up(freeBytesOf(t, disk)+int64(gibToFree*(1<<30)), true, false)
	up(2500<<20, true, true)
	up(500<<20, true, true)
}
