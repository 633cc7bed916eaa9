//go:build timing

package timing

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestTimingAgainstBase measures stack startup, cold calls and idle memory, alternating between our programs
// and those of another commit: `make timing BASE=REF`. Like the benchmarks, it only prints the results.
func TestTimingAgainstBase(t *testing.T) {
	const functionCount = 20
	baseBinDir := os.Getenv("SLIMFAAS_BASE_BIN")
	if baseBinDir == "" {
		t.Skip("no base commit to compare with: make timing BASE=REF")
	}
	rounds, err := strconv.Atoi(os.Getenv("ROUNDS"))
	if err != nil {
		t.Fatalf("ROUNDS is not a number: %v", err)
	}
	measuredProcesses := []string{"edge-0", "queue-0", "scaler-0"}
	samples := map[string]map[string][]float64{} // by binary directory and measurement name
	for round := range rounds {
		order := []string{cluster.Bin(), baseBinDir}
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, binDir := range order {
			if samples[binDir] == nil {
				samples[binDir] = map[string][]float64{}
			}
			record := func(name string, value float64) { samples[binDir][name] = append(samples[binDir][name], value) }

			rec := harness.NewRecords(t)
			functions := make([]harness.Function, functionCount)
			for i := range functions {
				functions[i] = harness.Function{Name: fmt.Sprintf("cold%d", i)}
			}
			c := cluster.Start(t, cluster.Options{Programs: binDir, Functions: rec.FunctionsYAML(functions...)})
			record("ready_ms", millis(c.ReadyAfter))
			for _, process := range measuredProcesses {
				record("idle_"+process+"_mib", harness.ResidentMiB(t, c.PID(process)))
			}
			var overheads []time.Duration
			for _, f := range functions {
				overhead, _ := measureColdCall(t, c, rec, f.Name)
				overheads = append(overheads, overhead)
			}
			record("cold_overhead_ms", millis(figures.Median(overheads)))
			c.Stop(syscall.SIGTERM)
		}
	}
	names := []string{"ready_ms", "cold_overhead_ms"}
	for _, process := range measuredProcesses {
		names = append(names, "idle_"+process+"_mib")
	}
	for _, name := range names {
		figures.PrintAgainstBase(os.Stdout, name, figures.SmallerIsBetter, samples[cluster.Bin()][name],
			samples[baseBinDir][name])
	}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
