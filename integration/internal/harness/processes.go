package harness

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ClustersRunInParallel reports whether tests with their own clusters may run beside each other.
func ClustersRunInParallel() bool { return cap(clusterSemaphore) > 1 && !testkit.EnforcesLimits() }

// RaceEnabled reports whether the programs were built with the race detector, which makes them slower and
// larger.
func RaceEnabled() bool { return strings.Contains(cluster.Bin(), "race") }

// RestartEdge sends SIGTERM to an edge and waits until the process that the supervisor starts in its place is ready.
func RestartEdge(c *cluster.Cluster, edgeIndex int) {
	oldPID := c.PID(fmt.Sprintf("edge-%d", edgeIndex))
	c.Signal(fmt.Sprintf("edge-%d", edgeIndex), syscall.SIGTERM)
	WaitForEdgeRestart(c, edgeIndex, oldPID)
}

// WaitForEdgeRestart waits until an edge is ready and runs with a pid other than oldPID.
func WaitForEdgeRestart(c *cluster.Cluster, edgeIndex, oldPID int) {
	name := fmt.Sprintf("edge-%d", edgeIndex)
	c.Eventually(45*time.Second, name+" is back and ready", func() error {
		if currentPID := c.PID(name); currentPID == 0 || currentPID == oldPID {
			return ErrConditionNotMet
		}
		status, body, err := c.Get(edgeIndex, "/ready")
		return CheckStatus(status, http.StatusOK, body, err)
	})
}

// WaitForHealthyQueue waits until all queue nodes are running and follow one Raft leader. It returns the
// cluster status that the leader reports.
func WaitForHealthyQueue(c *cluster.Cluster, timeout time.Duration) *wire.ClusterResponse {
	var clusterStatus *wire.ClusterResponse
	c.Eventually(timeout, "all queue nodes run and follow one leader", func() (err error) {
		clusterStatus, err = c.LeaderView()
		return err
	})
	return clusterStatus
}

// KillAll sends SIGKILL to the named processes without waiting in between.
func KillAll(t *testing.T, c *cluster.Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		c.Signal(name, syscall.SIGKILL) // Signal rejects pid 0, which would kill our own process group
	}
}

// RestartQueueNode restarts a queue node with SIGTERM and waits until all nodes follow one leader again.
func RestartQueueNode(c *cluster.Cluster, name string) {
	oldPID := c.PID(name)
	c.Signal(name, syscall.SIGTERM)
	c.Eventually(30*time.Second, name+" has restarted", func() error {
		if pid := c.PID(name); pid == 0 || pid == oldPID {
			return ErrConditionNotMet
		}
		return nil
	})
	WaitForHealthyQueue(c, 30*time.Second)
}

// MustCPUTime is like testkit.CPUTime but fails the test if a process cannot be read.
func MustCPUTime(t *testing.T, pids []int) time.Duration {
	t.Helper()
	cpuTime, err := testkit.CPUTime(pids...)
	Must(t, err)
	return cpuTime
}

// ResidentMiB returns the resident memory of a process.
func ResidentMiB(t *testing.T, pid int) float64 {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if value, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, err := strconv.ParseFloat(strings.Fields(value)[0], 64)
			if err != nil {
				t.Fatal(err)
			}
			return kib / 1024
		}
	}
	t.Fatal("no VmRSS")
	return 0
}
