//go:build timing

package timing

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestTimingIdleStack measures what three queue nodes, two scalers, an edge and their supervisor use while 20
// functions sleep. The Raft log must not grow. CPU time varies by a factor of two from hour to hour, so its
// limit catches only clear regressions; the number of thread wakeups is far more stable. SLIMFAAS_FULL=1
// measures for a minute.
func TestTimingIdleStack(t *testing.T) {
	const maxCPUPercent, maxWakeupsPerSecond = 6, 1000
	window := 10 * time.Second
	if os.Getenv("SLIMFAAS_FULL") != "" {
		window = time.Minute
	}
	var functions []harness.Function
	for i := range 20 {
		functions = append(functions, harness.Function{Name: fmt.Sprintf("idle%02d", i)})
	}
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: harness.NewRecords(t).FunctionsYAML(functions...)})
	c.ScalerLeader(0)
	for _, f := range functions {
		c.Eventually(60*time.Second, f.Name+" sleeps", harness.AsleepCondition(c, f.Name))
	}
	// A new scaler leader writes its statistics once. Reading them makes that happen before the measurement.
	harness.Sleep(8 * time.Second)
	harness.ReadStats[struct{}](c, "/savings")

	// An election on a busy machine also costs Raft entries and CPU time, so measure up to three times. A
	// real regression shows in every measurement.
	var got idleCost
	for range 3 {
		got = measureIdleCost(t, c, window)
		t.Logf("figure idle_stack percent_of_a_core=%.2f thread_runs_a_second=%.0f log_entries=%d window=%v",
			got.cpuPercent, got.wakeupsPerSecond, got.newLogEntries, window)
		if got.newLogEntries == 0 && got.cpuPercent <= maxCPUPercent && got.wakeupsPerSecond <= maxWakeupsPerSecond {
			return
		}
	}
	t.Errorf("three windows have cost too much, the last one %+v; want no entry, at most %v %% of a core and %v runs",
		got, maxCPUPercent, maxWakeupsPerSecond)
}

// idleCost is the resource usage of an idle stack during one window.
type idleCost struct {
	cpuPercent       float64 // CPU usage, in percent of one core
	wakeupsPerSecond float64 // times per second that a thread was scheduled
	newLogEntries    uint64  // new Raft log entries
}

// measureIdleCost measures the stack for one window without sending it any load.
func measureIdleCost(t *testing.T, c *cluster.Cluster, window time.Duration) (cost idleCost) {
	t.Helper()
	commitIndex := func() (index uint64) {
		c.Eventually(20*time.Second, "all queue nodes follow one leader", func() error {
			status, err := c.LeaderView()
			index = status.GetCommitIndex()
			return err
		})
		return index
	}
	pids := map[string]int{"supervisor": c.SupervisorPID()}
	for _, name := range c.Names("") {
		pids[name] = c.PID(name)
	}
	firstIndex, start, statsBefore := commitIndex(), time.Now(), map[string]schedStats{}
	for name, pid := range pids {
		statsBefore[name] = readSchedStats(t, pid)
	}
	harness.Sleep(window)
	for _, name := range slices.Sorted(maps.Keys(pids)) {
		statsAfter, elapsed := readSchedStats(t, pids[name]), time.Since(start)
		processPercent := 100 * float64(statsAfter.cpuTime-statsBefore[name].cpuTime) / float64(elapsed)
		t.Logf("%s uses %.2f %% of a core", name, processPercent)
		cost.cpuPercent += processPercent
		cost.wakeupsPerSecond += float64(statsAfter.wakeups-statsBefore[name].wakeups) / elapsed.Seconds()
	}
	cost.newLogEntries = commitIndex() - firstIndex
	return cost
}

// schedStats is how long threads have run and how many times they were scheduled.
type schedStats struct {
	cpuTime time.Duration
	wakeups int
}

// readSchedStats sums the scheduler statistics of a process's threads. testkit.CPUTime has a resolution of 10
// ms, which is too coarse here.
func readSchedStats(t *testing.T, pid int) (sum schedStats) {
	t.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, path := range threads {
		var runTime, waitTime time.Duration
		var timesScheduled int
		raw, _ := os.ReadFile(path) // a thread that has just ended counts as 0
		_, _ = fmt.Sscan(string(raw), &runTime, &waitTime, &timesScheduled)
		sum.cpuTime = sum.cpuTime + runTime
		sum.wakeups = sum.wakeups + timesScheduled
	}
	if sum.cpuTime == 0 {
		t.Fatalf("process %d has exited, or the kernel does not report its CPU time", pid)
	}
	return sum
}
