package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// resourceUsage is a process's goroutines, open files and resident memory at one moment.
type resourceUsage struct{ goroutines, openFiles, residentMiB float64 }

func measureUsage(t *testing.T, c *cluster.Cluster, name string) (s resourceUsage) {
	t.Helper()
	res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[name]["admin"]))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), "go_goroutines "); ok {
			s.goroutines, _ = strconv.ParseFloat(value, 64)
		}
	}
	if s.goroutines == 0 {
		t.Fatalf("%s does not export go_goroutines", name)
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.PID(name)))
	if err != nil {
		t.Fatal(err)
	}
	s.openFiles, s.residentMiB = float64(len(files)), harness.ResidentMiB(t, c.PID(name))
	return s
}

// medianUsage returns the median of each field.
func medianUsage(samples []resourceUsage) resourceUsage {
	medianOf := func(field func(resourceUsage) float64) float64 {
		values := make([]float64, 0, len(samples))
		for _, s := range samples {
			values = append(values, field(s))
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	return resourceUsage{
		medianOf(func(s resourceUsage) float64 { return s.goroutines }),
		medianOf(func(s resourceUsage) float64 { return s.openFiles }),
		medianOf(func(s resourceUsage) float64 { return s.residentMiB }),
	}
}

// TestChaosSoak runs a steady mixed load for ten minutes, with a function that keeps scaling to zero and
// waking. Between the second and the last minute, the goroutines and open files of each process may grow by
// at most 10 % plus 10. Memory is only logged. A short run would reveal no leak, so the test runs only under
// `make chaos`, which selects the full-size workloads.
func TestChaosSoak(t *testing.T) {
	chaos := harness.NewChaos(t)
	if !chaos.IsFullSize {
		t.Skip("ten minutes long: make chaos RUN='^TestChaosSoak$'")
	}
	parallelAfterSharedCluster(t)
	minutes := chaos.ChooseSize(0, 10) // 10; the value for quick runs is unused
	records := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:   2,
		Scalers: 2,
		Env:     []string{"QUEUE_HISTORY_COUNT=2000"},
		Functions: records.FunctionsYAML(
			harness.Function{
				Name:        "busy",
				Annotations: map[string]string{"ReplicasMin": "2", "SubscribeEvents": "soaked", "NumberParallelRequest": "20"},
			},
			harness.Function{Name: "sleepy", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "3"}},
		),
	})
	harness.WaitForReadyEverywhere(t, c, "busy", 2)
	var load sync.WaitGroup
	stop := make(chan struct{})
	callsByPath := map[string]int{}
	var mu sync.Mutex // guards callsByPath
	callEvery := func(interval time.Duration, method, path string, wantStatus int) {
		load.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(interval):
				}
				status, body, err := c.Do(i%2, method, path, nil, bytes.Repeat([]byte("x"), 200))
				if err != nil || status != wantStatus {
					t.Errorf("%s %s = %d %s, %v, want %d", method, path, status, body, err, wantStatus)
				}
				mu.Lock()
				callsByPath[path]++
				mu.Unlock()
			}
		})
	}
	for range 4 {
		callEvery(20*time.Millisecond, http.MethodPost, "/function/busy/", http.StatusOK)
		callEvery(20*time.Millisecond, http.MethodPost, "/async-function/busy/", http.StatusAccepted)
	}
	callEvery(200*time.Millisecond, http.MethodPost, "/publish-event/soaked/", http.StatusNoContent)
	callEvery(8*time.Second, http.MethodGet, "/function/sleepy/", http.StatusOK)
	names := append(c.Queues(), "edge-0", "edge-1", "scaler-0", "scaler-1")
	pids := map[string]int{}
	for _, name := range names {
		pids[name] = c.PID(name)
	}
	measureMinute := func() map[string]resourceUsage {
		samplesByProcess := map[string][]resourceUsage{}
		for range 12 {
			harness.Sleep(5 * time.Second)
			for _, name := range names {
				samplesByProcess[name] = append(samplesByProcess[name], measureUsage(t, c, name))
			}
		}
		medians := map[string]resourceUsage{}
		for name, samples := range samplesByProcess {
			medians[name] = medianUsage(samples)
		}
		return medians
	}
	measureMinute() // warm up connections and pools
	initialUsage := measureMinute()
	var finalUsage map[string]resourceUsage
	for range max(1, minutes-2) {
		finalUsage = measureMinute()
	}
	close(stop)
	load.Wait()
	for _, name := range names {
		initial, final := initialUsage[name], finalUsage[name]
		t.Logf("figure soak %s: goroutines %.0f → %.0f, files %.0f → %.0f, resident %.0f → %.0f MiB",
			name, initial.goroutines, final.goroutines, initial.openFiles, final.openFiles, initial.residentMiB,
			final.residentMiB)
		if final.goroutines > initial.goroutines*1.1+10 || final.openFiles > initial.openFiles*1.1+10 {
			t.Errorf("%s uses more resources than %d minutes before", name, minutes-2)
		}
		if pids[name] != c.PID(name) {
			t.Errorf("%s was restarted", name)
		}
	}
	t.Logf("calls made: %v", callsByPath)
	for _, counters := range c.WaitForAgreement(30 * time.Second) {
		for function, callCounts := range counters.Functions {
			// Every accepted call must have finished or still be in the queue.
			if !callCounts.IsConserved() {
				t.Errorf("%s: counters of %s = %+v, want them to balance", counters.Node, function, callCounts)
			}
		}
	}
}
