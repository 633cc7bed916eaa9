package faults

import (
	"fmt"
	"math"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
)

func TestStatistics(t *testing.T) {
	harness.TimedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges: 2,
		Functions: rec.FunctionsYAML(
			harness.Function{Name: "counted", Annotations: map[string]string{"ReplicasMin": "2"}},
			harness.Function{
				Name:        "large",
				Env:         map[string]string{"HOLD_MB": "200", "RECORD_END": "1"},
				Annotations: map[string]string{"ReplicasMin": "0", "TimeoutSecondBeforeSetReplicasMin": "2"},
			},
		),
	})
	t.Run("savings", func(t *testing.T) { testSavings(t, c.With(t), rec) })
	t.Run("totals survive restarts", func(t *testing.T) { testStatisticsSurviveRestarts(t, c.With(t), c.Run) })
}

// slimfaasOutput runs bin/slimfaas and returns its output.
func slimfaasOutput(c *cluster.Cluster, args ...string) string {
	command := exec.Command(filepath.Join(cluster.Bin(), "slimfaas"), args...)
	command.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
	out, _ := command.CombinedOutput() // an error shows in the output
	return string(out)
}

// testSavings checks the reported savings. The function counts as awake from the call until its replica gets
// SIGTERM.
func testSavings(t *testing.T, c *cluster.Cluster, rec harness.Records) {
	waitUntilAsleep := func() {
		c.Eventually(30*time.Second, "the function sleeps", func() error {
			if n := c.Replicas("large"); n > 0 {
				return fmt.Errorf("%d replicas", n)
			}
			return nil
		})
	}
	waitUntilAsleep()
	savingsBefore := harness.ReadStats[stats.Savings](c, "/savings/large")
	historyBefore := harness.ReadStats[stats.History](c, "/history/large")
	calledAt := time.Now()
	status, body, err := c.Get(0, "/function/large/?ms=4000")
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		t.Fatal(err)
	}
	waitUntilAsleep()
	harness.Sleep(9 * time.Second) // the time asleep that is measured
	var awakeSeconds float64
	for _, r := range rec.All(t, "large") {
		if r.Phase == "term" {
			awakeSeconds = float64(r.AtMs-calledAt.UnixMilli()) / 1000
		}
	}
	savingsAfter := harness.ReadStats[stats.Savings](c, "/savings/large")
	got, elapsedSeconds := savingsAfter.Total, float64(savingsAfter.Now-savingsBefore.Now)/1000
	asleepFraction := (got.Asleep*got.Seconds - savingsBefore.Total.Asleep*savingsBefore.Total.Seconds) / elapsedSeconds
	want := 1 - awakeSeconds/elapsedSeconds
	output := slimfaasOutput(c, "savings")
	t.Logf("asleep %.4f, by the test %.4f; a replica has %d bytes\n%s", asleepFraction, want, got.ReplicaMemory, output)
	// The scaler sees each change a little after the test does.
	window := float64(time.Second) * elapsedSeconds
	testkit.CheckDuration(t, "error of the time asleep", time.Duration(math.Abs(asleepFraction-want)*window),
		time.Duration(0.02*window))
	if asleepSeconds := asleepFraction * elapsedSeconds; asleepSeconds < 1 || elapsedSeconds-asleepSeconds < 4 {
		t.Errorf("asleep for %.1f of %.1f s, which include a call of 4 s", asleepSeconds, elapsedSeconds)
	}
	if math.Abs(float64(got.ReplicaMemory)/200e6-1) > 0.1 {
		t.Errorf("memory of a replica = %d bytes, want 200 MB within 10 %%", got.ReplicaMemory)
	}
	if wantMemory := got.Asleep * 200e6; math.Abs(float64(got.Memory)/wantMemory-1) > 0.1 {
		t.Errorf("saved memory = %v bytes, want %.0f within 10 %%", got.Memory, wantMemory)
	}
	if got.Source != stats.SourceMeasured {
		t.Errorf("source of the savings = %v, want %v", got.Source, stats.SourceMeasured)
	}
	if savingsAfter.Own.Memory == 0 {
		t.Error("memory of SlimFaas itself = 0, want more")
	}
	if h := harness.ReadStats[stats.History](c, "/history/large").Total; h.Wakes != historyBefore.Total.Wakes+1 ||
		h.WakeMs <= 0 || h.WakeSamples != h.Wakes || h.WakeP50Ms <= 0 || h.WakeP95Ms < h.WakeP50Ms {
		t.Errorf("after one wake: %+v", h)
	}
	if !regexp.MustCompile(`(?m)^large +\d+ % .* MB .*measured +1$`).MatchString(output) {
		t.Error("slimfaas savings lacks the function's line")
	}
	if csv := slimfaasOutput(c, "savings", "--csv"); strings.Count(csv, "\n") != 3 || !strings.Contains(csv, ",large,") {
		t.Errorf("slimfaas savings --csv:\n%s", csv)
	}
}

// testStatisticsSurviveRestarts does not read the statistics between a load and the next restart, so each
// program has to flush them when it shuts down.
func testStatisticsSurviveRestarts(t *testing.T, c *cluster.Cluster, startCluster func()) {
	var wantCalls, wantErrors uint64
	sendCalls := func() {
		for i, want := range []int{200, 200, 404, 500, 502, 200} {
			status, body, err := c.Get(i%2, fmt.Sprint("/function/counted/?ms=20&status=", want))
			if err := harness.CheckStatus(status, want, body, err); err != nil {
				t.Fatal(err)
			}
		}
		wantCalls = wantCalls + 6
		wantErrors = wantErrors + 2
	}
	waitForTotals := func(stage string) {
		c.Eventually(20*time.Second, "the totals "+stage, func() error {
			for _, period := range []string{"hour", "week"} {
				h := harness.ReadStats[stats.History](c, "/history/counted?range="+period).Total
				if h.Calls != wantCalls || h.Errors != wantErrors || h.CallMs < 20 || math.Abs(h.Replicas-2) > 0.2 {
					return fmt.Errorf("%s: %+v, want %d calls and %d errors", period, h, wantCalls, wantErrors)
				}
				if h.CallSamples != wantCalls || h.CallP50Ms < 20*(1-histogram.RelativeError) || h.CallP95Ms < h.CallP50Ms {
					return fmt.Errorf("%s: %+v, want percentiles of %d calls of at least 20 ms", period, h, wantCalls)
				}
			}
			return nil
		})
		output := slimfaasOutput(c, "history", "counted")
		if !regexp.MustCompile(fmt.Sprintf(`calls +%d .*\nerrors +%d `, wantCalls, wantErrors)).MatchString(output) {
			t.Errorf("%s, after %d calls and %d errors:\n%s", stage, wantCalls, wantErrors, output)
		}
	}
	var fromStoppedEdges [2]uint64 // calls and errors
	for _, name := range []string{"edge-1", "scaler-0", c.QueueLeader(0), "edge-0"} {
		sendCalls()
		c.Eventually(10*time.Second, "the metrics before the restart of "+name, func() error {
			a, b := edgeCallCounts(c, 0), edgeCallCounts(c, 1)
			if fromStoppedEdges[0]+a[0]+b[0] != wantCalls || fromStoppedEdges[1]+a[1]+b[1] != wantErrors {
				return fmt.Errorf("%v, %v and %v, want %d calls and %d errors", fromStoppedEdges, a, b, wantCalls, wantErrors)
			}
			if name == "edge-1" {
				fromStoppedEdges = b
			}
			return nil
		})
		pid := c.PID(name)
		c.Signal(name, syscall.SIGTERM)
		c.Eventually(30*time.Second, name+" is back", func() error {
			if currentPID := c.PID(name); currentPID == pid || currentPID == 0 {
				return fmt.Errorf("its pid is %d", currentPID)
			}
			for edge := range 2 {
				if status, body, err := c.Get(edge, "/explain/counted"); status != http.StatusOK {
					return harness.CheckStatus(status, 200, body, err)
				}
			}
			return nil
		})
		waitForTotals("after the restart of " + name)
	}
	sendCalls()
	c.Stop(syscall.SIGTERM)
	startCluster()
	waitForTotals("after the restart of everything")
	t.Log(slimfaasOutput(c, "history"))
}

// edgeCallCounts returns the numbers of calls and of errors in an edge's metrics.
func edgeCallCounts(c *cluster.Cluster, edge int) (counts [2]uint64) {
	_, body, _ := c.Get(edge, "/metrics") // an unreachable edge counts as zero
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, "slimfaas_edge_calls_total{") && strings.Contains(line, `"counted"`) {
			n, _ := strconv.ParseUint(strings.Fields(line)[1], 10, 64)
			counts[0] += n
			if strings.Contains(line, `"5xx"`) {
				counts[1] += n
			}
		}
	}
	return counts
}
