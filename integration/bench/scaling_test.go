//go:build bench

package bench

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

// scalingCase is a row of TestBenchEdgeScaling.
type scalingCase struct {
	name, title, path string
	requests          int // per edge and round
	callsPerRequest   int
	connections       int     // per edge
	hasBody           bool    // the requests are POSTs of 1 KiB
	usesOneEdge       bool    // the first edge gets the requests of all
	minRatio          float64 // of the rate with four edges to the rate with one
}

var scalingCases = []scalingCase{
	{
		name: "sync", title: "Sync calls", path: "/function/f0/x",
		requests: 6400, callsPerRequest: 1, connections: 32, minRatio: 3.2,
	},
	{
		name: "async", title: "Completed async calls", path: "/async-function/f0/x",
		requests: 1280, callsPerRequest: 1, connections: 32, hasBody: true, minRatio: 3.2,
	},
	{
		name: "events10", title: "Deliveries of events to 10 replicas", path: "/publish-event/fanout10/x",
		requests: 320, callsPerRequest: 10, connections: 32, hasBody: true, minRatio: 3.2,
	},
	{
		name: "events100", title: "Deliveries of events to 100 replicas", path: "/publish-event/fanout100/x",
		requests: 48, callsPerRequest: 100, connections: 4, hasBody: true, minRatio: 3.2,
	},
	{
		name: "events100one", title: "The same, with all events sent to one edge", path: "/publish-event/fanout100/x",
		requests: 48, callsPerRequest: 100, connections: 4, hasBody: true, usesOneEdge: true, minRatio: 2,
	},
}

// TestBenchEdgeScaling measures the rates of 1, 2 and 4 edges. Each edge may use a tenth of a core, which stands in
// for separate machines. The queue and the functions have no limit.
func TestBenchEdgeScaling(t *testing.T) {
	cases := slices.DeleteFunc(slices.Clone(scalingCases), func(c scalingCase) bool {
		return !isSelected(*onlyCase, c.name)
	})
	if *baseBinDir != "" || len(cases) == 0 {
		return
	}
	if proxies.Find("h2load") == "" || proxies.Find("nginx") == "" || os.Getuid() != 0 {
		t.Skip("it needs root, h2load and nginx (apt-get install nghttp2-client nginx-light)")
	}
	manifest := startManyFunctions(t)
	edgeCounts := []int{1, 2, 4}
	clusters := map[int]*cluster.Cluster{}
	for _, edges := range edgeCounts {
		group := newCPUGroup(t) // first, so that it is removed after the edges have exited
		c := cluster.Start(t, cluster.Options{Edges: edges, Functions: manifest, Env: []string{"LOG_LEVEL=warn"}})
		for edge, name := range c.Names("edge-") {
			for i := range overheadFunctions {
				mustGet(t, c, edge, fmt.Sprintf("/function/f%d/", i))
			}
			limitToTenthOfCore(t, filepath.Join(group, name), c.PID(name))
		}
		clusters[edges] = c
	}
	table := "| Work per second | 1 edge | 2 edges, to one | 4 edges, to one |\n|---|---|---|---|\n"
	for _, c := range cases {
		results := map[int]samples{}
		for range *rounds {
			for _, edges := range edgeCounts {
				results[edges] = append(results[edges], c.measure(t, clusters[edges]))
			}
			slices.Reverse(edgeCounts)
		}
		ratio := func(edges int) float64 {
			var ratios []float64
			for round, s := range results[edges] {
				ratios = append(ratios, s.rate/results[1][round].rate)
			}
			return figures.Median(ratios)
		}
		reportRoundsAtLeast("edge_scaling_"+c.name, "one-edge", results[4], results[1], c.minRatio)
		table += fmt.Sprintf("| %s | %.0f | %.1f | %.1f |\n", c.title, results[1].medianByRate().rate, ratio(2), ratio(4))
	}
	fmt.Printf("\nEdges with a tenth of a core each, medians of %d alternating rounds\n\n%s\n", *rounds, table)
}

// measure sends the requests of one round, and returns the rate of the calls that they cause.
func (c scalingCase) measure(t *testing.T, stack *cluster.Cluster) sample {
	t.Helper()
	args := []string{"--h1", fmt.Sprint("-n", c.requests), fmt.Sprint("-c", c.connections)}
	if c.hasBody {
		args = append(args, "-d", writeTempFile(t, "body", string(payloadFor(0))))
	}
	edges := len(stack.Names("edge-"))
	var senders sync.WaitGroup
	startedAt := time.Now()
	for edge := range edges {
		url := stack.URL(edge) + c.path
		if c.usesOneEdge {
			url = stack.URL(0) + c.path
		}
		senders.Go(func() {
			output, err := exec.CommandContext(t.Context(), "h2load", slices.Concat(args, []string{url})...).CombinedOutput()
			if err != nil || !bytes.Contains(output, fmt.Appendf(nil, "status codes: %d 2xx", c.requests)) {
				t.Errorf("requests to %s failed (%v):\n%s", url, err, output)
			}
		})
	}
	senders.Wait()
	pollUntilNil(t, "the queue is empty", 20*time.Millisecond, func() error { return checkQueueEmpty(stack, "f0") })
	return sample{rate: float64(edges*c.requests*c.callsPerRequest) / time.Since(startedAt).Seconds()}
}

// cgroupV1CPU is the hierarchy of the CPU controller on a machine with cgroup v1.
const cgroupV1CPU = "/sys/fs/cgroup/cpu"

func hasCgroupV1() bool {
	_, err := os.Stat(cgroupV1CPU)
	return err == nil
}

// newCPUGroup returns the directory of a new cgroup, whose children can have CPU limits. It is removed with them at
// the end of the test.
func newCPUGroup(t *testing.T) string {
	t.Helper()
	root := filepath.Dir(cgroupV1CPU)
	if hasCgroupV1() {
		root = cgroupV1CPU
	}
	group := filepath.Join(root, "slimfaas-bench-"+rand.Text())
	if err := os.Mkdir(group, 0o700); err != nil {
		t.Skipf("it needs to create a cgroup: %v", err)
	}
	t.Cleanup(func() {
		children, _ := filepath.Glob(filepath.Join(group, "edge-*")) // the pattern is valid
		for _, dir := range append(children, group) {
			harness.Must(t, os.Remove(dir))
		}
	})
	if !hasCgroupV1() {
		harness.Must(t, os.WriteFile(filepath.Join(group, "cgroup.subtree_control"), []byte("+cpu"), 0o600))
	}
	return group
}

// limitToTenthOfCore moves a process into a new cgroup that gets 5 ms of CPU time in every 50 ms.
func limitToTenthOfCore(t *testing.T, dir string, pid int) {
	t.Helper()
	harness.Must(t, os.Mkdir(dir, 0o700))
	write := func(file, value string) {
		harness.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(value), 0o600))
	}
	if hasCgroupV1() {
		write("cpu.cfs_period_us", "50000")
		write("cpu.cfs_quota_us", "5000")
	} else {
		write("cpu.max", "5000 50000")
	}
	write("cgroup.procs", fmt.Sprint(pid))
}
