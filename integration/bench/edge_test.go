//go:build bench

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
)

// The names of the contenders, the systems that the edge benchmarks compare. All of them serve the same
// backend.
const (
	noProxy              = "direct"
	reverseProxy         = "reverseproxy"
	nginx                = "nginx"
	haproxy              = "haproxy"
	caddy                = "caddy"
	manyFunctions        = "slimfaas-10000-functions"
	withDashboardViewers = "slimfaas-5-viewers"
	baseContender        = "base"
)

// slicesPerInterval is the number of parts into which a measured interval is split. Contenders alternate on
// each part, because noise from other tenants of the machine lasts for seconds and would otherwise hit only
// one of them.
const slicesPerInterval = 6

// proxyTarget is the server that receives the load: a running proxy, or the backend itself.
type proxyTarget struct {
	addr          string // host:port
	pathPrefix    string // precedes "small" or "large" in the URL path
	pids          []int
	allPIDs       []int        // also those of the queue and the scaler
	cert          *certificate // nil without TLS
	adminAddr     string       // host:port; SlimFaas only
	dashboardAddr string       // host:port; SlimFaas only
}

// edgeCase is a benchmark case: one kind of request, sent by a number of concurrent callers.
type edgeCase struct {
	name    string
	callers int
	call    func(c *rawHTTPConn, path string) error
}

// eventCase publishes an event that has one subscriber. Only SlimFaas supports it.
var eventCase = edgeCase{"event_32", 32, func(c *rawHTTPConn, _ string) error {
	return c.roundTrip("POST", "/publish-event/bench/small", nil, 204)
}}

var edgeCases = []edgeCase{
	{"small_32", 32, func(c *rawHTTPConn, path string) error { return c.roundTrip("GET", path+"small", nil, 200) }},
	{"small_1", 1, func(c *rawHTTPConn, path string) error { return c.roundTrip("GET", path+"small", nil, 200) }},
	{"down_1MiB_8", 8, func(c *rawHTTPConn, path string) error { return c.roundTrip("GET", path+"large", nil, 200) }},
	{"small_256", 256, func(c *rawHTTPConn, path string) error { return c.roundTrip("GET", path+"small", nil, 200) }},
	{"up_1MiB_8", 8, func(c *rawHTTPConn, path string) error {
		return c.roundTrip("POST", path+"small", randomBytes, 200)
	}},
}

// edgeBench runs benchmark cases against several contenders. results is indexed by contender, then by case
// name.
type edgeBench struct {
	order      []string
	startFuncs map[string]func(t *testing.T, backend string) *proxyTarget // each returns nil if not installed
	results    map[string]map[string]samples
}

// TestBenchEdge compares warm sync calls through the edge with well-known proxies. Each contender shares the
// CPUs with the same load generator and backend.
func TestBenchEdge(t *testing.T) {
	if *baseBinDir != "" {
		compareEdges(t, append(slices.Clone(edgeCases), eventCase))
		return
	}
	startWithOneFunction := func(t *testing.T, backend string) *proxyTarget { return startEdge(t, "", backend, 1) }
	order := []string{slimFaasContender, nginx, haproxy, reverseProxy, noProxy}
	b := edgeBench{
		order: order,
		startFuncs: map[string]func(*testing.T, string) *proxyTarget{
			noProxy: func(_ *testing.T, backend string) *proxyTarget {
				return &proxyTarget{addr: backend, pathPrefix: "/"}
			},
			slimFaasContender: startWithOneFunction, reverseProxy: startReverseProxy,
			nginx: withoutTLS(startNginx), haproxy: withoutTLS(startHAProxy),
		},
	}
	if !b.runCases(t, edgeCases...) {
		return
	}
	b.reportRateAtLeast("edge_small_32", slimFaasContender, reverseProxy, "small_32", 1.6)
	reportAtMost("edge_added_p50_us", reverseProxy, b.singleCallerP50Micros(slimFaasContender)-b.singleCallerP50Micros(
		noProxy), b.singleCallerP50Micros(reverseProxy)-b.singleCallerP50Micros(noProxy), 1)
	if len(b.results[nginx]) == 0 {
		fmt.Println("nginx is not installed (apt-get install nginx-light): its figures are left out")
		return
	}
	for _, callCase := range []string{"small_1", "small_32", "small_256"} {
		b.reportRateAtLeast("edge_"+callCase, slimFaasContender, nginx, callCase, 0.95)
		b.reportCPUAtMost("edge_"+callCase+"_cpu_us", nginx, callCase)
	}
	reportAtMost("edge_small_1_p50_us", "nginx+30", b.singleCallerP50Micros(slimFaasContender),
		b.singleCallerP50Micros(nginx)+30, 1)
	b.reportRateAtLeast("edge_down_1MiB", slimFaasContender, nginx, "down_1MiB_8", 0.9)
	b.reportRateAtLeast("edge_up_1MiB", slimFaasContender, nginx, "up_1MiB_8", 0.9)
}

// TestBenchEdgeManyFunctions compares an edge that has 10,000 functions with an edge that has only one.
func TestBenchEdgeManyFunctions(t *testing.T) {
	if *baseBinDir != "" {
		return
	}
	b := edgeBench{
		order: []string{slimFaasContender, manyFunctions},
		startFuncs: map[string]func(
			*testing.T, string,
		) *proxyTarget{
			slimFaasContender: func(t *testing.T, backend string) *proxyTarget { return startEdge(t, "", backend, 1) },
			manyFunctions: func(t *testing.T, backend string) *proxyTarget {
				return startEdge(t, "", backend, *manyFunctionsCount)
			},
		},
	}
	if b.runCases(t, edgeCases[:2]...) {
		b.reportRateAtLeast("edge_10000_functions", manyFunctions, slimFaasContender, "small_32", 0.9)
		reportAtMost("edge_10000_functions_p50_us", "one-function", b.singleCallerP50Micros(manyFunctions),
			b.singleCallerP50Micros(slimFaasContender), 1.1)
	}
}

// TestBenchEdgeWithDashboardViewers compares an edge that serves five open dashboards with one that serves
// none.
func TestBenchEdgeWithDashboardViewers(t *testing.T) {
	if *baseBinDir != "" {
		return
	}
	b := edgeBench{
		order: []string{slimFaasContender, withDashboardViewers},
		startFuncs: map[string]func(
			*testing.T, string,
		) *proxyTarget{
			slimFaasContender: func(t *testing.T, backend string) *proxyTarget { return startEdge(t, "", backend, 1) },
			withDashboardViewers: func(t *testing.T, backend string) *proxyTarget {
				target := startEdge(t, "", backend, 1)
				for range 5 {
					target.openDashboardStream(t)
				}
				return target
			},
		},
	}
	if b.runCases(t, edgeCases[0]) {
		b.reportRateAtLeast("edge_5_viewers", withDashboardViewers, slimFaasContender, "small_32", 0.95)
	}
}

// openDashboardStream reads the dashboard's update stream until the test ends.
func (p *proxyTarget) openDashboardStream(t *testing.T) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.dashboardAddr+"/live", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("GET /live: %s", resp.Status)
	}
	go func() {
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
	}()
}

func startBackend(t *testing.T) string {
	t.Helper()
	backend := "127.0.0.1:" + freePorts(t, 1)[0]
	_, wait := startProgram(t, "backend", backend)
	wait()
	return backend
}

// runCases runs the cases in alternating rounds and prints a table. It returns false if -only selected
// contenders, because the caller's comparisons need all of them.
func (b *edgeBench) runCases(t *testing.T, cases ...edgeCase) bool {
	t.Helper()
	b.results = map[string]map[string]samples{}
	for round := range *rounds {
		t.Run(fmt.Sprint("round ", round+1), func(t *testing.T) { b.runRound(t, round, cases) })
	}
	if *onlyContender != "" {
		return false
	}
	fmt.Printf("\nWarm sync calls, %d alternating rounds of %v, medians; one backend, two processors for everything\n",
		*rounds, *measureDuration)
	rows := [][]string{{"calls", "who", "calls/s", "p50 µs", "p99 µs", "proxy µs/call"}}
	for _, callCase := range cases {
		for _, contender := range b.order {
			if roundSamples := b.results[contender][callCase.name]; len(roundSamples) > 0 {
				median := roundSamples.medianByRate()
				rows = append(rows, []string{
					callCase.name, contender, fmt.Sprintf("%.0f", median.rate), formatMicros(median.p50), formatMicros(median.p99),
					formatMicros(median.serverCPU),
				})
			}
		}
	}
	printTable(rows)
	return true
}

// runRound measures every contender once, in new processes. The memory layout of a process changes its speed
// by a few percent for its whole lifetime, so reusing processes would bias all rounds.
func (b *edgeBench) runRound(t *testing.T, round int, cases []edgeCase) {
	t.Helper()
	backend := startBackend(t)
	targets := map[string]*proxyTarget{}
	startOrder := slices.Clone(b.order)
	if round%2 == 1 {
		slices.Reverse(startOrder) // the last one to start may still be initializing
	}
	for _, contender := range startOrder {
		if isSelected(*onlyContender, contender) {
			targets[contender] = b.startFuncs[contender](t, backend)
		}
	}
	sliceCount := slicesPerInterval
	if *profileDir != "" {
		sliceCount = 1
	}
	for _, callCase := range cases {
		sliceSamples := map[string]samples{}
		for slice := range sliceCount {
			for i := range b.order {
				contender := b.order[i]
				if (round+slice)%2 == 1 {
					contender = b.order[len(b.order)-1-i]
				}
				target := targets[contender]
				if target == nil {
					continue
				}
				waitForProfile := profileEdge(t, target, contender, callCase.name)
				sliceSamples[contender] = append(sliceSamples[contender],
					target.measureLoad(t, callCase.callers, *measureDuration/time.Duration(sliceCount), callCase.call))
				waitForProfile()
			}
		}
		for _, contender := range b.order {
			if len(sliceSamples[contender]) == 0 {
				continue
			}
			s := sliceSamples[contender].mergeIntervalParts()
			if b.results[contender] == nil {
				b.results[contender] = map[string]samples{}
			}
			b.results[contender][callCase.name] = append(b.results[contender][callCase.name], s)
			t.Logf("round %d %-12s %-24s %6.0f/s p50 %v p99 %v servers %v client %v failed %d",
				round+1, callCase.name, contender, s.rate, s.p50, s.p99, s.serverCPU, s.clientCPU, s.failedCalls)
			if s.failedCalls > 0 {
				t.Errorf("%s: %d calls failed", contender, s.failedCalls)
			}
		}
	}
}

// measureLoad loads the target from concurrent callers for the given duration, after a short warm-up.
// Each request has its own request ID, so that no two are identical.
func (p *proxyTarget) measureLoad(
	t *testing.T, callers int, duration time.Duration, call func(*rawHTTPConn, string) error,
) sample {
	t.Helper()
	warm := min(warmUp, duration/4)
	return measureWithCPU(p.pids, measuredFraction(warm, duration), func() sample {
		return generateLoad(t, callers, warm, duration, func(int) (callFunc, func()) {
			c := dial(t, p.addr)
			return func(_ context.Context, n int) error {
				c.extraHeaders = "X-Request-Id: 5f9f1c3e-5f2b-4a7e-" + strconv.Itoa(n) + "\r\n"
				return call(c, p.pathPrefix)
			}, c.close
		})
	})
}

// reportRateAtLeast prints a result line that compares the request rates of two contenders.
func (b *edgeBench) reportRateAtLeast(name, ours, peer, callCase string, minRatio float64) {
	reportRoundsAtLeast(name, peer, b.results[ours][callCase], b.results[peer][callCase], minRatio)
}

// reportCPUAtMost prints a result line that requires SlimFaas to use at most 5 % more CPU time per call than
// peer, another proxy. The ratio is the median of the per-round ratios.
func (b *edgeBench) reportCPUAtMost(name, peer, callCase string) {
	var ours, peers, ratios []float64
	for i, s := range b.results[slimFaasContender][callCase] {
		ours, peers = append(ours, float64(s.serverCPU)/1e3), append(peers,
			float64(b.results[peer][callCase][i].serverCPU)/1e3)
		ratios = append(ratios, ours[i]/peers[i])
	}
	ratio := figures.Median(ratios)
	printResultLine(name, peer, figures.Median(ours), figures.Median(peers), ratio, "<=1.05", ratio <= 1.05)
}

// singleCallerP50Micros returns the contender's median latency with one caller.
func (b *edgeBench) singleCallerP50Micros(contender string) float64 {
	return float64(b.results[contender]["small_1"].medianByRate().p50) / 1e3
}

// startEdge starts a local stack with the given number of functions, the first of which is backend. It runs
// the binaries in dir, or those under test if dir is empty.
func startEdge(t *testing.T, dir, backend string, functionCount int, settings ...string) *proxyTarget {
	t.Helper()
	return startEdgeWithTLS(t, dir, backend, functionCount, nil, settings...)
}

// startEdgeWithTLS is like startEdge. The edge terminates TLS unless cert is nil.
func startEdgeWithTLS(
	t *testing.T, dir, backend string, functionCount int, cert *certificate, settings ...string,
) *proxyTarget {
	t.Helper()
	if cert != nil {
		settings = append(settings, "EDGE_TLS_CERT_FILE="+cert.certFile, "EDGE_TLS_KEY_FILE="+cert.keyFile)
	}
	var manifest strings.Builder
	fmt.Fprintf(&manifest, `  bench:
    debugUrl: http://%s
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "3600", SlimFaas/SubscribeEvents: "Public:bench"}
`, backend)
	for i := range functionCount - 1 {
		fmt.Fprintf(&manifest,
			"  other-%d:\n    command: [\"sleep\", \"1000000\"]\n    annotations: {SlimFaas/Function: \"true\"}\n", i)
	}
	c := cluster.Start(t, cluster.Options{
		Programs:  dir,
		Queues:    1,
		Ports:     max(200, functionCount),
		Functions: manifest.String(),
		Env:       append([]string{"LOG_LEVEL=warn", "EDGE_PROFILE=true"}, settings...),
	})
	target := &proxyTarget{
		addr:       strings.TrimPrefix(c.URL(0), "http://"),
		pathPrefix: "/function/bench/",
		pids:       []int{c.PID("edge-0")},
		allPIDs:    programPIDs(c),
		cert:       cert,
	}
	target.adminAddr = fmt.Sprintf("127.0.0.1:%d", c.Ports()["edge-0"]["admin"])
	target.dashboardAddr = fmt.Sprintf("127.0.0.1:%d", c.Ports()["edge-0"]["internal"])
	target.waitUntilServing(t) // wakes the function
	return target
}

// profileEdge collects CPU and allocation profiles of the edge in the background if -profiles is set.
func profileEdge(t *testing.T, target *proxyTarget, contender, callCase string) (wait func()) {
	t.Helper()
	if *profileDir == "" || contender != slimFaasContender || target.adminAddr == "" {
		return func() {}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		seconds := int((*measureDuration + warmUp) / time.Second)
		file := filepath.Join(*profileDir, "edge-"+callCase+".pprof")
		err := errors.Join(downloadFile(t.Context(),
			fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", target.adminAddr, seconds), file),
			downloadFile(t.Context(), fmt.Sprintf("http://%s/debug/pprof/allocs", target.adminAddr), file+".allocs"))
		if err != nil {
			t.Errorf("profiling: %v", err)
		}
	}()
	return func() { <-done }
}

// isSelected reports whether name is in list, the comma-separated value of a flag. An empty list selects everything.
func isSelected(list, name string) bool {
	return list == "" || slices.Contains(strings.Split(list, ","), name)
}
