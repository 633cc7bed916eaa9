package faults

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The usage that gives each level on a small disk, even after a starting node has released some of its ballast.
var usageAtLevel = map[int]float64{1: 87.5, 2: 94, 3: 98}

// operationsAtEveryLevel are the rows of TestOperationsAtEveryDiskLevel. They run in this order, beside a backlog of
// the paused functions a and b. hold returns an error unless all disks are at the column's level.
var operationsAtEveryLevel = []struct {
	name string
	run  func(s *smallDiskStack, hold func() error)
}{
	{"refuse new work", func(s *smallDiskStack, hold func() error) {
		s.Eventually(testkit.Deadline, "all new work is refused", func() error {
			return errors.Join(hold(), s.submit("c", http.StatusTooManyRequests),
				s.post("/job/yearly", http.StatusTooManyRequests), s.post("/publish-stream/orders", http.StatusTooManyRequests),
				s.post("/data/sets/"+rand.Text(), http.StatusRequestEntityTooLarge))
		})
	}},
	{"doctor", func(s *smallDiskStack, hold func() error) {
		s.Eventually(testkit.Deadline, "doctor says that schedules wait", func() error {
			if out, _ := runSlimfaas(s.t, s.Cluster, "doctor"); !strings.Contains(out, "Scheduled runs and calls wait") {
				return errors.Join(hold(), errors.New(out))
			}
			return nil
		})
	}},
	{"wake and sync call", func(s *smallDiskStack, _ func() error) {
		harness.Must(s.t, s.post("/function/site/", http.StatusOK))
	}},
	{"event", func(s *smallDiskStack, _ func() error) {
		harness.WaitForReadyEverywhere(s.t, s.Cluster, "site", 1)
		before := len(s.records.Requests(s.t, "site"))
		harness.Must(s.t, s.post("/publish-event/news/", http.StatusNoContent))
		if got := len(s.records.Requests(s.t, "site")) - before; got != 1 {
			s.t.Errorf("the subscriber received %d events, want 1", got)
		}
	}},
	{"sleep", func(s *smallDiskStack, _ func() error) {
		s.Eventually(testkit.Deadline, "the function sleeps", func() error {
			_, _ = runSlimfaas(s.t, s.Cluster, "sleep", "site") // fails while the last call still counts
			return harness.AsleepCondition(s.Cluster, "site")()
		})
	}},
	{"backup", func(s *smallDiskStack, _ func() error) { s.backUp(filepath.Join(s.t.TempDir(), "backup")) }},
	{"delete", func(s *smallDiskStack, _ func() error) {
		s.data.Expect("DELETE sets/old", "", http.StatusNoContent, "")
		s.data.Expect("GET sets/old", "", http.StatusNotFound, harness.AnyBody)
	}},
	{"cancel", func(s *smallDiskStack, _ func() error) { s.cancelCalls("b") }},
	{"resume and deliver", func(s *smallDiskStack, _ func() error) {
		s.cli.Run("resume a", 0, "")
		s.awaitDeliveries()
	}},
}

// storeBacklog gives the operations something to work on. The backlog takes a fifth of the disk, so that the other
// files alone are below the first level.
func (s *smallDiskStack) storeBacklog() {
	s.t.Helper()
	const backlogBytes = 48 << 20
	s.data.Expect("POST sets/old", "x", http.StatusOK, harness.AnyBody)
	s.cli.Run("pause a", 0, "")
	s.cli.Run("pause b", 0, "")
	s.submitUpTo("b", 1)
	acceptedBytes := 0
	s.Eventually(time.Minute, "the backlog is stored", func() error {
		if acceptedBytes += s.submitUpTo("a", backlogBytes-acceptedBytes); acceptedBytes < backlogBytes {
			return fmt.Errorf("%d bytes are", acceptedBytes)
		}
		return nil
	})
}

func (s *smallDiskStack) logOffsets() map[string]int {
	offsets := map[string]int{}
	for _, process := range append(s.Queues(), "edge-0", "scaler-0") {
		offsets[process] = len(s.Log(process))
	}
	return offsets
}

type diskColumn struct {
	level       int
	isRestarted bool
}

// A small run has one column for each size of cluster.
func TestOperationsAtEveryDiskLevel(t *testing.T) {
	run := func(nodeCount, bodyBytes int, columns ...diskColumn) {
		t.Run(fmt.Sprintf("%d nodes, %d bytes", nodeCount, bodyBytes), func(t *testing.T) {
			harness.LimitedParallel(t)
			s := startSmallDiskStack(t, nodeCount, 256, bodyBytes)
			for _, column := range columns {
				s.checkColumn(column)
			}
		})
	}
	t.Parallel()
	if os.Getenv("SLIMFAAS_FULL") != "1" {
		run(1, 3_000_000, diskColumn{3, true})
		run(3, 256<<10, diskColumn{3, true})
		return
	}
	for _, nodeCount := range []int{1, 3} {
		for _, bodyBytes := range []int{8 << 10, 3_000_000} {
			run(nodeCount, bodyBytes, diskColumn{1, false}, diskColumn{1, true}, diskColumn{2, false}, diskColumn{2, true},
				diskColumn{3, false}, diskColumn{3, true})
		}
	}
}

func (s *smallDiskStack) checkColumn(column diskColumn) {
	nodes := s.Queues()
	hold := func() error {
		s.fill(usageAtLevel[column.level], nodes...) // the nodes reclaim what they can
		return s.checkLevel(float64(column.level), nodes...)
	}
	s.fill(0, nodes...)
	s.Eventually(testkit.Deadline, "the disks have space", func() error { return s.checkLevel(0, nodes...) })
	s.awaitNewWork()
	s.storeBacklog()
	s.Eventually(testkit.Deadline, "the disks reach the level", hold)
	if column.isRestarted {
		s.Stop(syscall.SIGTERM)
		s.fill(usageAtLevel[column.level], nodes...)
		s.Run()
	}
	offsets := s.logOffsets()
	for _, operation := range operationsAtEveryLevel {
		s.t.Logf("%+v: %s", column, operation.name)
		s.Eventually(testkit.Deadline, "the disks are at the level", hold)
		operation.run(s, hold)
	}
	s.awaitNewWork()
	s.checkLogRate(offsets)
}

// Another program takes every block that becomes free, also across a restart of the nodes.
func TestReallyFullDiskLosesNothingAndResumes(t *testing.T) {
	if os.Getenv("SLIMFAAS_FULL") != "1" {
		t.Skip("TestFullDiskRejectsCallsAndLosesNothing is the small size")
	}
	t.Parallel()
	for _, c := range []struct{ nodeCount, bodyBytes int }{{1, 8 << 10}, {1, 3_000_000}, {3, 8 << 10}, {3, 3_000_000}} {
		t.Run(fmt.Sprintf("%d nodes, %d bytes", c.nodeCount, c.bodyBytes), func(t *testing.T) {
			harness.LimitedParallel(t)
			s := startSmallDiskStack(t, c.nodeCount, 256, c.bodyBytes)
			s.storeBacklog()
			takeFreeBlocks := func(duration time.Duration) {
				for startedAt := time.Now(); time.Since(startedAt) < duration; harness.Sleep(20 * time.Millisecond) {
					for _, node := range s.Queues() {
						fillDisk(t, nodeDir(s.Cluster, node), 100)
					}
				}
			}
			takeFreeBlocks(5 * time.Second)
			if _, body, _ := s.send("c"); !strings.Contains(string(body), "disk") {
				t.Errorf("a call got %s, want a response that names the disk", body)
			}
			_, _ = runSlimfaas(t, s.Cluster, "resume", "a") // may or may not be stored
			takeFreeBlocks(5 * time.Second)
			harness.KillAll(t, s.Cluster, s.Queues()...)
			takeFreeBlocks(15 * time.Second)
			for _, node := range s.Queues() {
				if log := s.Log(node); !strings.Contains(log, "used_percent=100") && !strings.Contains(log, "used_percent=99") {
					t.Errorf("the log of %s does not name the full disk:\n%s", node, log)
				}
			}
			s.fill(0, s.Queues()...)
			for _, function := range []string{"a", "b"} {
				s.Eventually(time.Minute, "the queue works again", func() error {
					if out, status := runSlimfaas(t, s.Cluster, "resume", function); status != 0 {
						return errors.New(out)
					}
					return nil
				})
			}
			s.awaitDeliveries()
			s.awaitNewWork()
		})
	}
}

// The backlog itself fills the disks. A backup and a rejoin then need more space than is free.
func TestBackupAndRejoinBesideBacklogThatFillsTheDisks(t *testing.T) {
	harness.LimitedParallel(t)
	megabytes, bodyBytes := 256, 900_000
	isFullSize := os.Getenv("SLIMFAAS_FULL") == "1"
	if isFullSize {
		megabytes = 1024
	}
	s := startSmallDiskStack(t, 3, megabytes, bodyBytes)
	s.fill(30, s.Queues()...)
	for _, function := range []string{"a", "b", "c"} {
		s.cli.Run("pause "+function, 0, "")
		t.Logf("%s: %d MB are accepted", function, s.submitUpTo(function, megabytes<<20)/1e6)
	}
	s.backUp(filepath.Join(t.TempDir(), "backup"))
	leader := harness.WaitForHealthyQueue(s.Cluster, time.Minute).GetLeader()
	if s.backUp(filepath.Join(nodeDir(s.Cluster, leader), "backup")) {
		t.Error("a backup onto the leader's own disk succeeded, want it refused")
	}

	follower := map[bool]string{true: "queue-1", false: "queue-0"}[leader == "queue-0"]
	status, _ := s.runQueue(nil, "status", "--json")
	installation := regexp.MustCompile(`"Installation": *"([^"]+)"`).FindStringSubmatch(status)
	if installation == nil {
		t.Fatalf("queue status names no installation: %s", status)
	}
	dir := nodeDir(s.Cluster, follower)
	s.Pause(follower)
	harness.Must(t, os.Truncate(filepath.Join(dir, "raft.db"), 0)) // so that the node refuses to start
	s.Kill(follower)
	var out string
	s.Eventually(testkit.Deadline, "queue rejoin succeeds", func() (err error) {
		env := []string{"QUEUE_NAME=" + follower, "QUEUE_DATA_DIR=" + dir}
		if out, err = s.runQueue(env, "rejoin", installation[1]); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	s.Eventually(time.Minute, "queue status says how much space is missing", func() error {
		if out, _ = s.runQueue(nil, "status"); !missingSpace.MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
	t.Logf("queue status: %s", out)
	catchUp := func(nodesToFree ...string) {
		oldData, err := filepath.Glob(filepath.Join(dir, "before-rejoin-*"))
		harness.Must(t, err)
		for _, path := range oldData {
			harness.Must(t, os.RemoveAll(path))
		}
		s.fill(0, nodesToFree...)
		s.WaitForAgreement(2 * time.Minute)
	}
	if isFullSize { // on a smaller disk, the leader may lack the space for its part
		catchUp()
	}
	for _, function := range []string{"a", "b", "c"} {
		s.cli.Run("resume "+function, 0, "")
	}
	s.awaitDeliveries()
	s.awaitNewWork()
	catchUp(follower)
}

func TestFullFollowerKeepsItsLastBlocks(t *testing.T) {
	harness.LimitedParallel(t)
	s := startSmallDiskStack(t, 3, 256, 900_000)
	leader := harness.WaitForHealthyQueue(s.Cluster, time.Minute).GetLeader()
	follower := map[bool]string{true: "queue-1", false: "queue-0"}[leader == "queue-0"]
	s.Eventually(testkit.Deadline, "the follower's disk is full", func() error {
		s.fill(96, follower)
		return s.checkLevel(3, follower)
	})
	s.cli.Run("pause a", 0, "")
	const backlogBytes = 40 << 20
	if got := s.submitUpTo("a", backlogBytes); got < backlogBytes {
		t.Errorf("%d bytes were accepted, want %d", got, backlogBytes)
	}
	s.cli.Run("resume a", 0, "")
	s.awaitDeliveries()
	if got := s.usedPercent(follower); got > 97 {
		t.Errorf("the follower's disk is %.1f %% full, want it to stay at 96", got)
	}
	s.checkLogRate(nil)
	s.fill(0, follower)
	s.WaitForAgreement(time.Minute)
}
