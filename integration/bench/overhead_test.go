//go:build bench

package bench

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	overheadFunctions = 100
	// settleTime lets programs return the memory of their start, so that this does not count as their idle cost.
	settleTime = 31 * time.Second
)

// programPIDs returns the process IDs of all edges, queue nodes and scalers.
func programPIDs(c *cluster.Cluster) (pids []int) {
	for _, prefix := range []string{"edge-", "queue-", "scaler-"} {
		for _, name := range c.Names(prefix) {
			pids = append(pids, c.PID(name))
		}
	}
	return pids
}

// spread calls do n times, at even intervals over the given duration.
func spread(n int, duration time.Duration, do func(i int)) {
	ticker := time.NewTicker(duration / time.Duration(n))
	defer ticker.Stop()
	for i := range n {
		do(i)
		<-ticker.C
	}
}

// TestBenchEdgeLightTraffic measures the CPU time that 20 calls a second add to all programs of an idle installation.
func TestBenchEdgeLightTraffic(t *testing.T) {
	if !isSelected(*onlyCase, "light") || proxies.Find("nginx") == "" {
		t.Skip("-row does not select it, or nginx is not installed")
	}
	backend := startBackend(t)
	targets := map[string]*proxyTarget{
		slimFaasContender: startEdge(t, "", backend, overheadFunctions), nginx: startNginx(t, backend, nil),
	}
	targets[nginx].allPIDs = targets[nginx].pids
	if *baseBinDir != "" {
		targets[baseContender] = startEdge(t, *baseBinDir, backend, overheadFunctions)
	}
	notify.Sleep(t.Context(), settleTime)
	conns := map[string]*rawHTTPConn{}
	for name, target := range targets {
		conns[name] = dial(t, target.addr)
		defer conns[name].close()
	}
	callAll := func(int) {
		for name, target := range targets {
			harness.Must(t, getSmall(conns[name], target.pathPrefix))
		}
	}
	const period = wire.FullReportInterval // includes each kind of periodic work
	const calls = int(20 * period / time.Second)
	measure := func(do func(int)) map[string]time.Duration {
		used := map[string]time.Duration{}
		for name, target := range targets {
			used[name] = -totalCPUTime(target.allPIDs)
		}
		spread(calls, period, do)
		for name, target := range targets {
			used[name] += totalCPUTime(target.allPIDs)
		}
		return used
	}
	idle := map[string][]time.Duration{}
	for range *rounds {
		for name, used := range measure(func(int) {}) {
			idle[name] = append(idle[name], used)
		}
	}
	spread(20, time.Second, callAll)
	results := samplesByProxy{}
	for range *rounds {
		for name, used := range measure(callAll) {
			results[name] = append(results[name], sample{serverCPU: (used - figures.Median(idle[name])) / time.Duration(calls)})
		}
	}
	ours := results.median(slimFaasContender, cpuMicros)
	reportAtMost("edge_light_cpu_us", nginx, ours, results.median(nginx, cpuMicros), 6)
	if *baseBinDir != "" {
		reportAgainstBase("edge_light_cpu_us", figures.SmallerIsBetter, results[slimFaasContender], results[baseContender],
			cpuMicros)
	}
}

// TestBenchEdgeTier measures idle installations with 1, 4 and 12 edges. Each edge has served every function, and is
// scraped at the chart's interval.
func TestBenchEdgeTier(t *testing.T) {
	if *baseBinDir != "" || !isSelected(*onlyCase, "tier") {
		return
	}
	if proxies.Find("ss") == "" || proxies.Find("nginx") == "" {
		t.Skip("ss or nginx is not installed (apt-get install iproute2 nginx-light)")
	}
	const scrapeInterval = 15 * time.Second
	manifest := startManyFunctions(t)
	var clusters []*cluster.Cluster
	for _, edges := range []int{1, 4, 12} {
		c := cluster.Start(t, cluster.Options{Queues: 1, Edges: edges, Functions: manifest, Env: []string{"LOG_LEVEL=warn"}})
		for edge := range edges {
			for i := range overheadFunctions {
				mustGet(t, c, edge, fmt.Sprintf("/function/f%d/", i))
			}
		}
		clusters = append(clusters, c)
	}
	notify.Sleep(t.Context(), settleTime)
	rows := [][]string{{"edges", "% of a core", "bus KiB/s", "bus KiB/s per edge"}}
	ratePerEdge := map[int]float64{}
	for _, c := range clusters {
		edges := len(c.Names("edge-"))
		bytesBefore := busBytes(t, c)
		cpuBefore := totalCPUTime(programPIDs(c))
		startedAt := time.Now()
		spread(edges, scrapeInterval, func(edge int) { mustGet(t, c, edge, "/metrics") })
		seconds := time.Since(startedAt).Seconds()
		cpuPercent := 100 * (totalCPUTime(programPIDs(c)) - cpuBefore).Seconds() / seconds
		rate := float64(busBytes(t, c)-bytesBefore) / 1024 / seconds
		ratePerEdge[edges] = rate / float64(edges)
		rows = append(rows, strings.Fields(fmt.Sprintf("%d %.1f %.1f %.1f", edges, cpuPercent, rate, ratePerEdge[edges])))
	}
	fmt.Printf("\nScraped idle edges with %d functions, all programs\n", overheadFunctions)
	printTable(rows)
	reportAtMost("edge_12_bus_KiB_per_edge", "one-edge", ratePerEdge[12], ratePerEdge[1], 2.5)
}

// TestBenchEdgeFanOut compares the CPU time that all programs need for one delivery of an event with the base commit.
func TestBenchEdgeFanOut(t *testing.T) {
	if *baseBinDir == "" || !isSelected(*onlyCase, "fanout") || proxies.Find("nginx") == "" {
		t.Skip("it needs -against and nginx, and -row must select it")
	}
	manifest := startManyFunctions(t)
	b := edgeBench{
		order:      []string{slimFaasContender, baseContender},
		startFuncs: map[string]func(*testing.T, string) *proxyTarget{},
	}
	for contender, dir := range binDirsByContender() {
		b.startFuncs[contender] = func(t *testing.T, _ string) *proxyTarget {
			c := cluster.Start(t, cluster.Options{
				Programs:  dir,
				Queues:    1,
				Functions: manifest,
				Env:       []string{"LOG_LEVEL=warn"},
			})
			for i := range overheadFunctions {
				mustGet(t, c, 0, fmt.Sprintf("/function/f%d/", i))
			}
			return &proxyTarget{addr: strings.TrimPrefix(c.URL(0), "http://"), pids: programPIDs(c)}
		}
	}
	for _, subscribers := range []int{10, overheadFunctions} {
		event := fmt.Sprint("fanout", subscribers)
		if b.runCases(t, edgeCase{event, 4, func(c *rawHTTPConn, _ string) error {
			return c.roundTrip("POST", "/publish-event/"+event+"/x", payloadFor(0), http.StatusNoContent)
		}}) {
			reportAgainstBase("edge_"+event+"_cpu_us", figures.SmallerIsBetter, b.results[slimFaasContender][event],
				b.results[baseContender][event], func(s sample) float64 { return cpuMicros(s) / float64(subscribers) })
		}
	}
}

// startManyFunctions starts an nginx that serves overheadFunctions functions, and returns their manifest. All of them
// subscribe to the event fanout100, and ten also to fanout10.
func startManyFunctions(t *testing.T) string {
	t.Helper()
	var manifest, listeners strings.Builder
	ports := freePorts(t, overheadFunctions)
	for i, port := range ports {
		events := fmt.Sprint("Public:fanout", overheadFunctions)
		if i < 10 {
			events += ",Public:fanout10"
		}
		fmt.Fprintf(&listeners, "listen 127.0.0.1:%s;\n", port)
		fmt.Fprintf(&manifest, `  f%d:
    debugUrl: http://127.0.0.1:%s
    health: {none: true}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/SubscribeEvents: %q
      SlimFaas/NumberParallelRequest: "256"
      SlimFaas/NumberParallelRequestPerPod: "256"
`, i, port, events)
	}
	runNginx(t, 1, "server { "+listeners.String()+" return 200 ok; }\n")
	(&proxyTarget{addr: "127.0.0.1:" + ports[0], pathPrefix: "/"}).waitUntilServing(t)
	return manifest.String()
}

func mustGet(t *testing.T, c *cluster.Cluster, edge int, path string) {
	t.Helper()
	if status, _, err := c.Get(edge, path); err != nil || status != http.StatusOK {
		t.Fatalf("GET %s at edge-%d: %d, %v", path, edge, status, err)
	}
}

// busBytes returns the kernel's count of the bytes that the bus has sent and received on its open connections.
func busBytes(t *testing.T, c *cluster.Cluster) (total int) {
	t.Helper()
	filter := fmt.Sprint("sport = :", c.Ports()["queue-0"]["bus"])
	output, err := exec.CommandContext(t.Context(), proxies.Find("ss"), "-tin", filter).Output()
	harness.Must(t, err)
	for _, match := range regexp.MustCompile(`bytes_(?:sent|received):(\d+)`).FindAllSubmatch(output, -1) {
		n, err := strconv.Atoi(string(match[1]))
		harness.Must(t, err)
		total += n
	}
	return total
}
