//go:build timing

package timing

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestTimingReady checks that a stack of prebuilt programs is ready within 6 s.
func TestTimingReady(t *testing.T) {
	rec := harness.NewRecords(t)
	var startupTimes []time.Duration
	for range 3 {
		c := cluster.Start(t, cluster.Options{Functions: rec.FunctionsYAML(harness.Function{Name: "hello"})})
		startupTimes = append(startupTimes, c.ReadyAfter)
		c.Stop(syscall.SIGTERM)
	}
	slices.Sort(startupTimes)
	t.Logf("ready after %v", startupTimes)
	if startupTimes[len(startupTimes)-1] > 6*time.Second {
		t.Errorf("ready after %v, want under 6 s each", startupTimes)
	}
}

// TestTimingColdStart measures the overhead of a cold call: the time to the first byte, minus the function's
// own time from exec to listening. It wakes 20 functions right after the scaler leader was killed, and 5 of
// them again after they have gone back to sleep.
func TestTimingColdStart(t *testing.T) {
	const functionCount = 20
	rec := harness.NewRecords(t)
	var functions []harness.Function
	for i := range functionCount {
		functions = append(functions, harness.Function{
			Name:        fmt.Sprintf("cold%02d", i),
			Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "3"},
		})
	}
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: rec.FunctionsYAML(functions...)})
	leader := c.ScalerLeader(0)
	c.Kill(leader)
	killedAt := time.Now()
	var overheads []time.Duration
	wake := func(name string) {
		t.Helper()
		overhead, summary := measureColdCall(t, c, rec, name)
		overheads = append(overheads, overhead)
		t.Log(summary)
	}
	for _, f := range functions {
		wake(f.Name)
	}
	t.Logf("20 wakes within %v of the death of %s", time.Since(killedAt).Round(time.Millisecond), leader)
	for _, f := range functions[:5] {
		c.Eventually(60*time.Second, f.Name+" sleeps", harness.AsleepCondition(c, f.Name))
		wake(f.Name)
	}
	slices.Sort(overheads)
	median, worst := overheads[len(overheads)/2], overheads[len(overheads)-1]
	t.Logf("figure cold_overhead median=%v max=%v n=%d", median.Round(time.Millisecond), worst.Round(time.Millisecond),
		len(overheads))
	if median >= 60*time.Millisecond || worst >= 250*time.Millisecond {
		t.Errorf("cold overhead median %v (want < 60 ms), max %v (want < 250 ms)", median, worst)
	}
}

// measureColdCall wakes a sleeping function. It returns the time taken beyond the function's own startup, and
// a breakdown for the log.
func measureColdCall(
	t *testing.T, c *cluster.Cluster, rec harness.Records, name string,
) (overhead time.Duration, summary string) {
	t.Helper()
	if n := c.Replicas(name); n != 0 {
		t.Fatalf("%s has %d processes before its wake", name, n)
	}
	recordsBefore := len(rec.All(t, name))
	start := time.Now()
	res, err := cluster.Client.Get(c.URL(0) + "/function/" + name + "/")
	timeToFirstByte := time.Since(start)
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("cold call of %s: %v %v", name, res, err)
	}
	_ = res.Body.Close()
	records := rec.All(t, name)[recordsBefore:]
	if len(records) == 0 || records[0].Phase != "listen" {
		t.Fatalf("%s was not started by the call: %+v", name, records)
	}
	processStartedAt, err := cluster.StartedAt(records[0].PID)
	if err != nil {
		t.Fatal(err)
	}
	functionStartupTime := time.UnixMilli(records[0].AtMs).Sub(processStartedAt)
	overhead = timeToFirstByte - functionStartupTime
	return overhead, fmt.Sprintf("%s: first byte %v, of it the function's own start %v, ours %v; %s",
		name, timeToFirstByte.Round(time.Millisecond),
		functionStartupTime.Round(time.Millisecond), overhead.Round(time.Millisecond), res.Header.Get("Server-Timing"))
}

// TestTimingFootprint prints idle memory of each program and the sizes of the binaries.
func TestTimingFootprint(t *testing.T) {
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Functions: rec.FunctionsYAML(harness.Function{Name: "hello"})})
	harness.Sleep(5 * time.Second) // idle
	for _, name := range []string{"edge-0", "scaler-0", "queue-0", "queue-1", "queue-2"} {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.PID(name)))
		if err != nil {
			t.Fatal(err)
		}
		var out []string
		for l := range strings.SplitSeq(string(raw), "\n") {
			if strings.HasPrefix(l, "VmRSS") || strings.HasPrefix(l, "RssAnon") || strings.HasPrefix(l, "Threads") {
				out = append(out, strings.Join(strings.Fields(l), " "))
			}
		}
		t.Logf("figure idle %s %s", name, strings.Join(out, ", "))
	}
	for _, program := range []string{"edge", "queue", "scaler", "local", "demo-function"} {
		if info, err := os.Stat(filepath.Join(cluster.Bin(), program)); err == nil {
			t.Logf("figure size %s %.1f MB", program, float64(info.Size())/1e6)
		}
	}
}
