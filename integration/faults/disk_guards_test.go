package faults

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func mustRun(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("command %s %v failed: %v\n%s", name, args, err, out)
	}
}

// mountNodeDisks is mountDisks for three queue nodes.
func mountNodeDisks(t *testing.T, megabytes int) (stateDir string) {
	t.Helper()
	return mountDisks(t, 3, megabytes)
}

// mountDisks mounts a separate file system for each queue node under a new state directory, which it
// returns. The file systems are unmounted after the stack has stopped.
func mountDisks(t *testing.T, nodeCount, megabytes int) (stateDir string) {
	t.Helper()
	testkit.NeedRoot(t, "mkfs.ext4", "mount", "umount", "fsfreeze")
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	stateDir, err := os.MkdirTemp("", "slimfaas-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(stateDir) })
	for n := range nodeCount {
		image := filepath.Join(stateDir, fmt.Sprintf("disk-%d", n))
		mountPoint := filepath.Join(stateDir, fmt.Sprintf("queue-%d", n))
		if err := os.MkdirAll(mountPoint, 0o700); err != nil {
			t.Fatal(err)
		}
		mustRun(t, "truncate", "-s", fmt.Sprintf("%dM", megabytes), image)
		mustRun(t, "mkfs.ext4", "-q", "-m", "0", "-F", image)
		if out, err := exec.Command("mount", "-o", "loop", image, mountPoint).CombinedOutput(); err != nil {
			if os.Getenv("CI") == "true" {
				t.Fatalf("mounting: %v\n%s", err, out)
			}
			t.Skipf("this machine mounts no loop devices: %s", out)
		}
		t.Cleanup(func() {
			_ = exec.Command("fsfreeze", "-u", mountPoint).Run() // in case the test ended while it was frozen
			if out, err := exec.Command("umount", mountPoint).CombinedOutput(); err != nil {
				t.Errorf("unmounting %s: %v\n%s", mountPoint, err, out)
			}
		})
	}
	return stateDir
}

// fillDisk resizes a filler file so that the given percentage of the disk is in use.
func fillDisk(t *testing.T, disk string, percent int) {
	t.Helper()
	filler := filepath.Join(disk, "foreign")
	if percent == 100 { // fill every block
		f, err := os.OpenFile(filler, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		for chunk := make([]byte, 1<<20); err == nil; {
			_, err = f.Write(chunk)
			if err != nil && len(chunk) > 4096 {
				chunk = chunk[:4096]
				err = nil
			}
		}
		harness.Must(t, f.Close())
		return
	}
	_ = os.Remove(filler)
	var s syscall.Statfs_t
	if err := syscall.Statfs(disk, &s); err != nil {
		t.Fatal(err)
	}
	usedBlocks := s.Blocks - s.Bfree
	if want := (usedBlocks + s.Bavail) * uint64(percent) / 100; want > usedBlocks {
		mustRun(t, "fallocate", "-l", strconv.FormatUint((want-usedBlocks)*uint64(s.Bsize), 10), filler)
	}
}

// asyncLoad submits async calls until it is stopped. Its ledger records the outcome of each, including those
// that the test makes with submitCall.
type asyncLoad struct {
	history.Ledger
	cluster        *cluster.Cluster
	lastCallNumber atomic.Int64
	acceptedCount  atomic.Int64
	stopped        chan struct{}
	once           sync.Once
	clients        sync.WaitGroup
}

// startAsyncLoad starts clients that each pause for interval between two calls.
func startAsyncLoad(c *cluster.Cluster, clients int, interval time.Duration) *asyncLoad {
	load := &asyncLoad{cluster: c, stopped: make(chan struct{})}
	for range clients {
		load.clients.Go(func() {
			for {
				select {
				case <-load.stopped:
					return
				default:
				}
				if a := load.submitCall(); a.Outcome != history.OK {
					harness.Sleep(50 * time.Millisecond) // back off after a rejection
				}
				harness.Sleep(interval)
			}
		})
	}
	return load
}

// submitCall submits one call with a unique key.
func (l *asyncLoad) submitCall() history.Attempt {
	a := harness.Enqueue(l.cluster, 0, "work", fmt.Sprintf("%d-0", l.lastCallNumber.Add(1)), "&ms=1")
	l.Add(a)
	if a.Outcome == history.OK {
		l.acceptedCount.Add(1)
	}
	return a
}

// waitForAccepted waits until count calls have been accepted in total.
func (l *asyncLoad) waitForAccepted(count int64) {
	l.cluster.Eventually(testkit.Deadline, fmt.Sprint(count, " calls are accepted"), func() error {
		if got := l.acceptedCount.Load(); got < count {
			return fmt.Errorf("%d are", got)
		}
		return nil
	})
}

func (l *asyncLoad) stop() {
	l.once.Do(func() { close(l.stopped) })
	l.clients.Wait()
}

func workFunctionYAML(rec harness.Records) string {
	return rec.FunctionsYAML(harness.Function{
		Name: "work",
		Annotations: map[string]string{
			"ReplicasMin": "1", "NumberParallelRequest": "32", "NumberParallelRequestPerPod": "32",
		},
	})
}

// waitForDiskLevel waits until a node reports the given level of disk pressure, where 0 is normal.
func waitForDiskLevel(t *testing.T, c *cluster.Cluster, node string, want float64) {
	t.Helper()
	c.Eventually(30*time.Second, fmt.Sprintf("disk level %g on %s", want, node), func() error {
		if got := harness.QueueNodeMetric(t, c, node, "slimfaas_queue_disk_level"); got != want {
			return fmt.Errorf("level %g", got)
		}
		return nil
	})
}

func nodeDir(c *cluster.Cluster, node string) string { return filepath.Join(c.State, node) }

// The disk fills up on the leader, then on a follower, then on all nodes. This is fault Q6. With the disk 87, 92 and
// 100 % full, calls must get 429 with the outcome "none", and no process may exit. Calls must be accepted again within
// 30 s of freeing space.
func TestFullDiskRejectsCallsAndLosesNothing(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{State: mountNodeDisks(t, 256), Functions: workFunctionYAML(rec)})
	names := []string{"queue-0", "queue-1", "queue-2"}
	pids := map[string]int{}
	for _, name := range names {
		pids[name] = c.PID(name)
	}
	load := startAsyncLoad(c, 4, 0)
	defer load.stop()
	load.waitForAccepted(100)

	leader := harness.WaitForHealthyQueue(c, time.Minute).GetLeader()
	fillDisk(t, nodeDir(c, leader), 87)
	waitForDiskLevel(t, c, leader, 1)
	p := harness.ExpectProblem(t, c, http.MethodPost, "/async-function/work/full", nil, nil, http.StatusTooManyRequests)
	if p.Outcome != "none" {
		t.Errorf("a call refused for the disk reports outcome %q", p.Outcome)
	}
	fillDisk(t, nodeDir(c, leader), 92)
	c.Eventually(10*time.Second, "another node leads", func() error {
		if got := c.QueueLeader(0); got == leader {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	c.Eventually(10*time.Second, "the new leader accepts calls", func() error {
		if a := load.submitCall(); a.Outcome != history.OK {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	waitForLog(c, leader, "ballast released")

	// Fill the disk completely, now that the node is a follower, and force an election.
	fillDisk(t, nodeDir(c, leader), 100)
	waitForDiskLevel(t, c, leader, 3)
	secondLeader := c.QueueLeader(0)
	c.Kill(secondLeader)
	c.Eventually(20*time.Second, "calls are accepted after the election", func() error {
		if a := load.submitCall(); a.Outcome != history.OK {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	fillDisk(t, nodeDir(c, leader), 0)
	waitForDiskLevel(t, c, leader, 0)
	pids[secondLeader] = c.PID(secondLeader)

	for _, name := range names {
		fillDisk(t, nodeDir(c, name), 87)
	}
	for _, name := range names {
		waitForDiskLevel(t, c, name, 1)
	}
	harness.ExpectProblem(t, c, http.MethodPost, "/async-function/work/full", nil, nil, http.StatusTooManyRequests)
	for _, name := range names {
		fillDisk(t, nodeDir(c, name), 0)
	}
	freedAt := time.Now()
	c.Eventually(30*time.Second, "calls are accepted after space is freed", func() error {
		if a := load.submitCall(); a.Outcome != history.OK {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	t.Logf("normal %v after freeing", time.Since(freedAt).Round(time.Millisecond))
	for _, name := range names {
		if pid := c.PID(name); pid != pids[name] {
			t.Errorf("%s was restarted: pid %d was %d\n%s", name, pid, pids[name], c.Log(name))
		}
	}
	load.stop()
	harness.CheckLedger(t, c, rec, "work", &load.Ledger)
}

// This is fault Q7: the leader's disk hangs. Another node must lead within 10 s, callers must get responses,
// and the old leader must follow once its disk recovers.
func TestHungDiskTransfersLeadership(t *testing.T) {
	harness.TimedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{State: mountNodeDisks(t, 256), Functions: workFunctionYAML(rec)})
	load := startAsyncLoad(c, 4, 0)
	defer load.stop()
	load.waitForAccepted(100)
	leader := harness.WaitForHealthyQueue(c, time.Minute).GetLeader()
	// Always unfreeze the disk before the stack is stopped.
	t.Cleanup(func() { _ = exec.Command("fsfreeze", "-u", nodeDir(c, leader)).Run() })
	mustRun(t, "fsfreeze", "-f", nodeDir(c, leader))
	frozenAt := time.Now()
	var longestWait time.Duration
	c.Eventually(10*time.Second, "a call is accepted without it", func() error {
		start := time.Now()
		a := load.submitCall()
		longestWait = max(longestWait, time.Since(start))
		if a.Outcome != history.OK {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	testkit.CheckDuration(t, "from a hung disk to an accepted call", time.Since(frozenAt), 10*time.Second)
	testkit.CheckDuration(t, "longest wait of a caller", longestWait, 8*time.Second)
	if currentLeader := c.QueueLeader(0); currentLeader == leader {
		t.Errorf("%s still leads", leader)
	}
	status, _, err := adminGet(c, leader, "/health")
	if err != nil || status == http.StatusOK {
		t.Errorf("/health of the hung node: %d, %v", status, err)
	}
	mustRun(t, "fsfreeze", "-u", nodeDir(c, leader))
	c.Eventually(20*time.Second, "the old leader follows", func() error {
		if got := harness.QueueNodeMetric(t, c, leader, "slimfaas_queue_write_hanging_seconds"); got != 0 {
			return fmt.Errorf("stalled for %g s", got)
		}
		status, body, err := adminGet(c, leader, "/ready")
		return harness.CheckStatus(status, http.StatusOK, body, err)
	})
	load.stop()
	harness.CheckLedger(t, c, rec, "work", &load.Ledger)
}

// These are faults Q11 and Q12: a node's data directory is empty, missing, an older copy, another node's, or corrupt.
// The node must refuse to start and explain how to rejoin. It must rejoin within 60 s, and no call may be lost.
func TestInvalidDataDirectoryIsRefusedAndNodeRejoins(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Functions: workFunctionYAML(rec)})
	load := startAsyncLoad(c, 2, 100*time.Millisecond) // keeps new data flowing to the victim
	defer load.stop()
	var installation string
	c.Eventually(10*time.Second, "the installation has an id", func() error {
		_, body, err := c.Get(0, "/cluster")
		var info struct{ Installation string }
		if err == nil {
			err = json.Unmarshal(body, &info)
		}
		installation = info.Installation
		if err == nil && installation == "" {
			err = fmt.Errorf("%s", body)
		}
		return err
	})
	const victim = "queue-1"
	dir := nodeDir(c, victim)
	olderCopyDir, otherNodeCopyDir := filepath.Join(t.TempDir(), "older"), filepath.Join(t.TempDir(), "foreign")
	// The node is paused so that the copy is consistent.
	copyDisk := func(destination, node string) {
		defer c.Pause(node)()
		harness.Must(t, os.CopyFS(destination, os.DirFS(nodeDir(c, node))))
	}
	copyDisk(otherNodeCopyDir, "queue-2")
	copyDisk(olderCopyDir, victim)
	waitForRecordedProgress(c, victim)

	seed := uint64(time.Now().UnixNano())
	if s, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seed = s
	}
	t.Logf("SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 11))
	emptyDataDir := func() { harness.Must(t, os.RemoveAll(dir)); harness.Must(t, os.MkdirAll(dir, 0o700)) }
	for _, fault := range []struct {
		name, wantLog string
		inject        func()
	}{
		{"older copy", "older copy", func() {
			harness.Must(t, os.RemoveAll(dir))
			harness.Must(t, os.CopyFS(dir, os.DirFS(olderCopyDir)))
		}},
		{"missing", "has lost its raft log", func() { harness.Must(t, os.RemoveAll(dir)) }},
		{"emptied", "has lost its raft log", emptyDataDir},
		{"log emptied", "has lost its raft log", func() { harness.Must(t, os.Truncate(filepath.Join(dir, "raft.db"), 0)) }},
		{"flipped bits", "damaged", func() {
			segments, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
			harness.Must(t, err)
			path := segments[0]
			raw, err := os.ReadFile(path)
			harness.Must(t, err)
			for range 1 + random.IntN(16) {
				offset := bytes.Index(raw[random.IntN(len(raw)/2):], []byte("work")) // in an entry, not in free space
				raw[max(offset, 0)] ^= 1 << random.IntN(8)
			}
			for offset := 0; offset < len(raw)-8; offset++ { // and in every remaining copy of the function's name
				if bytes.HasPrefix(raw[offset:], []byte("work")) {
					raw[offset] ^= 1
				}
			}
			harness.Must(t, os.WriteFile(path, raw, 0o600))
		}},
		{"another's", "belongs to", func() {
			harness.Must(t, os.RemoveAll(dir))
			harness.Must(t, os.CopyFS(dir, os.DirFS(otherNodeCopyDir)))
		}},
	} {
		if os.Getenv("SLIMFAAS_FULL") == "" && slices.Contains([]string{"missing", "emptied", "log emptied"}, fault.name) {
			continue // covered by the unit tests of raftnode
		}
		logOffset := len(c.Log(victim))
		c.Pause(victim)
		fault.inject()
		c.Kill(victim)
		c.Eventually(20*time.Second, fault.name+": refused with an explanation", func() error {
			if log := c.Log(victim); !strings.Contains(log[min(logOffset, len(log)):], fault.wantLog) {
				return errors.New(log[min(logOffset, len(log)):])
			}
			return nil
		})
		if fault.name == "another's" {
			emptyDataDir()
		}
		start := time.Now()
		c.Eventually(20*time.Second, fault.name+": the rejoin command succeeds", func() error {
			rejoin := exec.Command(filepath.Join(cluster.Bin(), "queue"), "rejoin", installation)
			rejoin.Env = append(c.Env(), "QUEUE_NAME="+victim, "QUEUE_DATA_DIR="+dir, "QUEUE_INSECURE=true")
			out, err := rejoin.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		c.Eventually(60*time.Second, fault.name+": rejoined", func() error {
			if harness.QueueNodeMetric(t, c, victim, "slimfaas_queue_votes") != 1 {
				return harness.ErrConditionNotMet
			}
			status, body, err := adminGet(c, victim, "/ready")
			return harness.CheckStatus(status, http.StatusOK, body, err)
		})
		t.Logf("%s: rejoined %v after the rejoin command", fault.name, time.Since(start).Round(time.Millisecond))
	}
	load.stop()
	harness.CheckLedger(t, c, rec, "work", &load.Ledger)
}

// waitForRecordedProgress waits until the peers of a node have recorded that its log is longer than it is now.
func waitForRecordedProgress(c *cluster.Cluster, node string) {
	const maxUncommitted = 10 // entries that the node's log may have beyond the commit index
	index := harness.WaitForHealthyQueue(c, testkit.Deadline).GetCommitIndex() + maxUncommitted
	for _, peer := range c.Queues() {
		if peer == node {
			continue
		}
		c.Eventually(testkit.Deadline, peer+" has recorded the progress of "+node, func() error {
			raw, err := os.ReadFile(filepath.Join(nodeDir(c, peer), "peers"))
			if err != nil {
				return err
			}
			var records map[string]struct{ Now struct{ Commit uint64 } }
			if json.Unmarshal(raw, &records) != nil || records[node].Now.Commit <= index {
				return fmt.Errorf("want an index above %d in %s", index, raw)
			}
			return nil
		})
	}
}

// waitForLog waits until a process has logged text. The supervisor copies the line to the file, so it may appear
// after the response that followed it.
func waitForLog(c *cluster.Cluster, process, text string) {
	c.Eventually(10*time.Second, fmt.Sprintf("%s logs %q", process, text), func() error {
		if !strings.Contains(c.Log(process), text) {
			return harness.ErrConditionNotMet
		}
		return nil
	})
}

// adminGet sends a GET request to the admin listener of a process.
func adminGet(c *cluster.Cluster, name, path string) (int, []byte, error) {
	res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d%s", c.Ports()[name]["admin"], path))
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, body, err
}
