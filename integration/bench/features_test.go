//go:build bench

package bench

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

var (
	featuresPage    = flag.String("page", "", "Markdown `file` whose table of features is replaced")
	featuresCommand = flag.String("command", "make bench-features", "the `command` that the table of features names")
)

// baselineContender is whatever a feature is compared with.
const baselineContender = "baseline"

// TestBenchFeatures times every feature beside a peer or a baseline, and prints the table of
// docs/reference/benchmarks.md. With -against, it also prints the figures of those programs.
func TestBenchFeatures(t *testing.T) {
	for _, program := range []string{"wrk", "h2load", "nginx", "haproxy", "redis-server", "curl"} {
		if proxies.Find(program) == "" {
			t.Fatalf("%s is not installed: apt-get install wrk nghttp2-client nginx-light haproxy redis-server curl", program)
		}
	}
	table := &featureTable{machine: describeMachine()}
	for _, group := range []struct {
		name    string
		measure func(*testing.T, *featureTable)
	}{
		{"sync", measureSyncCalls},
		{"options", measureEdgeOptions},
		{"tcp", measureTCPPorts},
		{"deliveries-1", onNodes(1, measureDeliveries)},
		{"deliveries-3", onNodes(3, measureDeliveries)},
		{"data-1", onNodes(1, measureDataAPI)},
		{"data-3", onNodes(3, measureDataAPI)},
		{"laptop", measureLaptop},
	} {
		if !t.Run(group.name, func(t *testing.T) { group.measure(t, table) }) {
			return
		}
	}
	if len(table.results) == 0 && len(table.idleMiB) == 0 {
		t.Fatalf("-row %s selects no row; use the beginning of a name in docs/reference/benchmarks.md", *onlyCase)
	}
	table.report(t)
}

func onNodes(nodes int, measure func(*testing.T, *featureTable, int)) func(*testing.T, *featureTable) {
	return func(t *testing.T, table *featureTable) { measure(t, table, nodes) }
}

// feature is one row of the table. A sample's serverCPU is the CPU time of one operation.
type feature struct {
	name, title string
	// measure gets the directory of the programs to measure, and how long it should take.
	measure         func(programs string, duration time.Duration) sample
	baselineTitle   string
	measureBaseline func(duration time.Duration) sample
	isSequential    bool // the table shows the time of one operation instead of the rate
}

type featureResult struct {
	feature
	samples samplesByProxy
}

// featureTable collects the results of TestBenchFeatures.
type featureTable struct {
	machine string
	results []featureResult
	idleMiB map[string]float64 // by contender
}

// isFeatureSelected reports whether a name begins with an entry of -row.
func isFeatureSelected(name string) bool {
	return slices.ContainsFunc(strings.Split(*onlyCase, ","), func(prefix string) bool {
		return strings.HasPrefix(name, prefix)
	})
}

// builds returns the directories of the programs to measure, by contender.
func builds() map[string]string {
	dirs := map[string]string{slimFaasContender: cluster.Bin()}
	if *baseBinDir != "" {
		dirs[baseContender] = *baseBinDir
	}
	return dirs
}

// compare measures a feature, if -row selects it. After a short warm-up, the contenders alternate for -rounds rounds.
func (table *featureTable) compare(t *testing.T, f feature) {
	t.Helper()
	if !isFeatureSelected(f.name) {
		return
	}
	measures := map[string]func(time.Duration) sample{baselineContender: f.measureBaseline}
	order := []string{baselineContender}
	for contender, programs := range builds() {
		measures[contender] = func(duration time.Duration) sample { return f.measure(programs, duration) }
		order = append(order, contender)
	}
	result, startedAt := featureResult{f, samplesByProxy{}}, time.Now()
	for _, contender := range order {
		measures[contender](*measureDuration / 4)
	}
	for range *rounds {
		for _, contender := range order {
			s := measures[contender](*measureDuration)
			if s.failedCalls == 0 && s.successfulCalls == 0 { // the machine has stalled for the whole measurement
				s = measures[contender](4 * *measureDuration)
			}
			if s.failedCalls > 0 || s.successfulCalls == 0 {
				t.Fatalf("%s of %s: %d operations succeeded and %d failed; on a slow machine, raise LENGTH",
					f.name, contender, s.successfulCalls, s.failedCalls)
			}
			result.samples[contender] = append(result.samples[contender], s)
		}
		slices.Reverse(order)
	}
	table.results = append(table.results, result)
	t.Logf("%s took %v", f.name, time.Since(startedAt).Round(100*time.Millisecond))
}

// perBuild returns a function that calls start once for each directory of programs, so that only the servers of
// selected rows are started.
func perBuild[T any](start func(programs string) T) func(programs string) T {
	started := map[string]T{}
	return func(programs string) T {
		if _, ok := started[programs]; !ok {
			started[programs] = start(programs)
		}
		return started[programs]
	}
}

// once is like sync.OnceValue, which would turn a t.Fatal in start into a panic.
func once[T any](start func() T) func() T {
	get := perBuild(func(string) T { return start() })
	return func() T { return get("") }
}

// repeatFor calls run at least once, and until duration has passed. run returns its number of operations.
func repeatFor(duration time.Duration, pids []int, run func() (operations int)) sample {
	return measureWithCPU(pids, 1, func() (s sample) {
		startedAt := time.Now()
		for s.successfulCalls == 0 || time.Since(startedAt) < duration {
			s.successfulCalls += run()
		}
		s.rate = float64(s.successfulCalls) / time.Since(startedAt).Seconds()
		return s
	})
}

// profileStack saves CPU profiles of a stack's edge and queue nodes for the next measurement, if -profiles is set.
func profileStack(t *testing.T, c *cluster.Cluster, programs string, duration time.Duration) (wait func()) {
	if programs != cluster.Bin() || duration != *measureDuration {
		return func() {}
	}
	return (&localStack{Cluster: c}).startProfiling(t)
}

func describeNodes(nodes int) string {
	if nodes == 1 {
		return "1 node"
	}
	return fmt.Sprint(nodes, " nodes")
}
