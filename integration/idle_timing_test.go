//go:build timing

package integration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// TestTimingIdleStack measures what three queue nodes, two scalers, an edge and their supervisor use while 20 functions
// sleep. The Raft log must not grow. Processor time differs by a factor of two from hour to hour, so its bar only
// catches a cost that is clearly too high. How often threads run differs far less. SLIMFAAS_FULL=1 measures for a
// minute.
func TestTimingIdleStack(t *testing.T) {
	const mostPercent, mostRuns = 6, 1000
	window := 10 * time.Second
	if os.Getenv("SLIMFAAS_FULL") != "" {
		window = time.Minute
	}
	var list []fn
	for i := range 20 {
		list = append(list, fn{name: fmt.Sprintf("idle%02d", i)})
	}
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: newRecords(t).yaml(list...)})
	c.ScalerLeader(0)
	for _, f := range list {
		c.Eventually(60*time.Second, f.name+" sleeps", asleep(c, f.name))
	}
	// A new leader of the scalers has statistics to write once. Reading the statistics makes the scaler write them now.
	pace(8 * time.Second)
	readStats[struct{}](c, "/savings")

	// An election on a busy machine writes entries and costs time, too. A fault of the stack shows in every window.
	var got idleCost
	for range 3 {
		got = idleFor(t, c, window)
		t.Logf("figure idle_stack percent_of_a_core=%.2f thread_runs_a_second=%.0f log_entries=%d window=%v",
			got.percent, got.runs, got.entries, window)
		if got.entries == 0 && got.percent <= mostPercent && got.runs <= mostRuns {
			return
		}
	}
	t.Errorf("three windows have cost too much, the last one %+v; want no entry, at most %v %% of a core and %v runs",
		got, mostPercent, mostRuns)
}

// idleCost is what a stack has cost in one window.
type idleCost struct {
	percent float64 // of a core
	runs    float64 // how often in a second a thread got a processor
	entries uint64  // of the Raft log
}

// idleFor leaves the stack alone.
func idleFor(t *testing.T, c *cluster.Cluster, window time.Duration) (cost idleCost) {
	t.Helper()
	committed := func() (index uint64) {
		c.Eventually(20*time.Second, "all queue nodes follow one leader", func() error {
			seen, err := c.Settled()
			index = seen.GetCommitIndex()
			return err
		})
		return index
	}
	pids := map[string]int{"supervisor": c.SupervisorPID()}
	for _, name := range c.Names("") {
		pids[name] = c.PID(name)
	}
	first, began, before := committed(), time.Now(), map[string]scheduled{}
	for name, pid := range pids {
		before[name] = onProcessors(t, pid)
	}
	pace(window)
	for _, name := range slices.Sorted(maps.Keys(pids)) {
		now, passed := onProcessors(t, pids[name]), time.Since(began)
		share := 100 * float64(now.ran-before[name].ran) / float64(passed)
		t.Logf("%s uses %.2f %% of a core", name, share)
		cost.percent += share
		cost.runs += float64(now.runs-before[name].runs) / passed.Seconds()
	}
	cost.entries = committed() - first
	return cost
}

// scheduled says for how long threads have run, and how often.
type scheduled struct {
	ran  time.Duration
	runs int
}

// onProcessors adds up the threads of a process. /proc/PID/stat counts in steps of 10 ms, which is too coarse.
func onProcessors(t *testing.T, pid int) (sum scheduled) {
	t.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, path := range threads {
		var ran, waited time.Duration
		var runs int
		raw, _ := os.ReadFile(path) // a thread that has just ended counts as 0
		_, _ = fmt.Sscan(string(raw), &ran, &waited, &runs)
		sum.ran, sum.runs = sum.ran+ran, sum.runs+runs
	}
	if sum.ran == 0 {
		t.Fatalf("process %d has ended, or the kernel does not tell its processor time", pid)
	}
	return sum
}
