//go:build bench

package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	triggeredFunctions  = 1000
	replicasPerFunction = 3  // replicas of each triggered function
	sleepingFunctions   = 40 // woken in each round
	wakeInterval        = 250 * time.Millisecond
	scrapeInterval      = 5 * time.Second
)

// TestBenchTriggers measures the CPU time that 1,000 triggers (PromQL scaling rules) over 3,000 replicas cost
// the leading scaler, and their effect on cold starts. It alternates between runs with and without triggers,
// so that background load affects both equally.
func TestBenchTriggers(t *testing.T) {
	fakes := newFakeFunctionsProxy(t)
	var functions strings.Builder
	for i := range sleepingFunctions {
		fmt.Fprintf(&functions, `  sleeper%d:
    command: [%q]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "2"}
    health: {path: /health}
`, i, filepath.Join(programDir, "reader"))
	}
	c := cluster.New(t, cluster.Options{
		Functions: functions.String(),
		Env:       []string{"LOG_LEVEL=warn"},
		Prelude:   map[string]string{"scaler": "SCALER_PROCESS_SOCKET=" + fakes.socket + "; export SCALER_PROCESS_SOCKET"},
	})
	fakes.agentSocket = filepath.Join(c.State, wire.LocalSocket)
	c.Run()
	c.Eventually(2*time.Minute, "the edge knows all functions", func() error {
		status, body, err := c.Get(0, "/status-functions")
		if n := strings.Count(string(body), `"sleeper`); err == nil && n < sleepingFunctions {
			err = fmt.Errorf("%d: %d of %d", status, n, sleepingFunctions)
		}
		return err
	})

	cpuPercents, wakeLatenciesMs := map[bool][]float64{}, map[bool][]float64{}
	for range *rounds {
		for _, withTriggers := range []bool{false, true} {
			fakes.setTriggers <- withTriggers
			c.Eventually(2*time.Minute, "the scaler has the expected series", func() error {
				return fakes.checkSeriesCount(c, withTriggers)
			})
			for i := range sleepingFunctions {
				c.Eventually(time.Minute, "all functions sleep", func() error {
					if n := c.Replicas(fmt.Sprintf("sleeper%d", i)); n > 0 {
						return fmt.Errorf("sleeper%d has %d replicas", i, n)
					}
					return nil
				})
			}
			scalerPIDs := []int{c.PID("scaler-0")}
			startedAt, cpuBefore, scrapesBefore := time.Now(), totalCPUTime(scalerPIDs), fakes.scrapes.Load()
			wakeTicker := time.NewTicker(wakeInterval)
			for i := range sleepingFunctions {
				<-wakeTicker.C
				start := time.Now()
				status, body, err := c.Get(0, fmt.Sprintf("/function/sleeper%d/stats", i))
				if err != nil || status != http.StatusOK {
					t.Fatalf("waking sleeper%d: %d %s %v", i, status, body, err)
				}
				wakeLatenciesMs[withTriggers] = append(wakeLatenciesMs[withTriggers], toMillis(time.Since(start)))
			}
			wakeTicker.Stop()
			elapsedSeconds := time.Since(startedAt).Seconds()
			cpuPercents[withTriggers] = append(cpuPercents[withTriggers],
				100*(totalCPUTime(scalerPIDs)-cpuBefore).Seconds()/elapsedSeconds)
			t.Logf("triggers %t: the scaler used %.1f %% of a core and read %.0f pages a second", withTriggers,
				cpuPercents[withTriggers][len(cpuPercents[withTriggers])-1],
				float64(fakes.scrapes.Load()-scrapesBefore)/elapsedSeconds)
		}
	}
	cpuWithTriggers, cpuWithoutTriggers := figures.Median(cpuPercents[true]), figures.Median(cpuPercents[false])
	printResultLine("triggers_percent_of_a_core", "without-triggers", cpuWithTriggers, cpuWithoutTriggers,
		cpuWithTriggers-cpuWithoutTriggers, "<=25", cpuWithTriggers-cpuWithoutTriggers <= 25)
	reportAtMost("triggers_wake_ms", "without-triggers", figures.Median(wakeLatenciesMs[true]),
		figures.Median(wakeLatenciesMs[false]), 1.1)
}

// fakeFunctionsProxy is a proxy between the scaler and the local agent (bin/local). It adds fake functions to the
// agent's watch stream and serves the metrics of their replicas.
type fakeFunctionsProxy struct {
	socket, agentSocket string // the socket that the scaler dials, and the real agent's
	port                int
	scrapes             atomic.Int64 // metrics responses served
	setTriggers         chan bool    // adds or removes the fake functions' triggers
}

func newFakeFunctionsProxy(t *testing.T) *fakeFunctionsProxy {
	t.Helper()
	//nolint:usetesting // t.TempDir is long, and a unix socket's path has at most 107 bytes
	dir, err := os.MkdirTemp("", "crowd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	fakes := &fakeFunctionsProxy{socket: filepath.Join(dir, "s"), setTriggers: make(chan bool)}
	listen := func(network, address string) net.Listener {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), network, address)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	metricsListener := listen("tcp", "0.0.0.0:0")
	t.Cleanup(func() { _ = metricsListener.Close() })
	fakes.port = metricsListener.Addr().(*net.TCPAddr).Port // a TCP listener has a TCP address
	go func() {
		for {
			conn, err := metricsListener.Accept()
			if err != nil {
				return
			}
			go fakes.serveMetrics(conn)
		}
	}()

	agentTransport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", fakes.agentSocket)
	}}
	t.Cleanup(agentTransport.CloseIdleConnections)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "local"})
	proxy.Transport = agentTransport
	proxy.FlushInterval = -1
	mux := http.NewServeMux()
	mux.Handle("/", proxy)
	mux.HandleFunc(wire.LocalPathWatch, func(w http.ResponseWriter, r *http.Request) {
		fakes.proxyWatch(w, r, agentTransport)
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	l := listen("unix", fakes.socket)
	go func() { _ = server.Serve(l) }() // ends with Close
	t.Cleanup(func() { _ = server.Close() })
	return fakes
}

// paddingMetrics pads each metrics response with series that no trigger queries.
var paddingMetrics = bytes.Repeat([]byte("go_other_metric{with=\"a label\"} 12345\n"), 200)

// serveMetrics responds to the scrapes of one fake replica. It does minimal work so that 3,000 replicas do
// not take CPU time from the scaler.
func (f *fakeFunctionsProxy) serveMetrics(conn net.Conn) {
	defer conn.Close()
	for request := bufio.NewReaderSize(conn, 512); ; {
		for line := []byte("GET"); len(line) > 2; { // skip the request header
			var err error
			if line, err = request.ReadSlice('\n'); err != nil {
				return
			}
		}
		metrics := fmt.Sprintf("requests_total{code=\"200\"} %d\nrequests_total{code=\"500\"} 2\n", 10*time.Now().Unix())
		header := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: %d\r\n\r\n",
			len(metrics)+len(paddingMetrics))
		if _, err := (&net.Buffers{[]byte(header), []byte(metrics), paddingMetrics}).WriteTo(conn); err != nil {
			return
		}
		f.scrapes.Add(1)
	}
}

// proxyWatch sends the fake functions, then forwards the agent's watch events.
func (f *fakeFunctionsProxy) proxyWatch(w http.ResponseWriter, r *http.Request, agentTransport http.RoundTripper) {
	request := r.Clone(r.Context())
	request.URL.Scheme = "http"
	request.URL.Host = "local"
	request.RequestURI = ""
	resp, err := agentTransport.RoundTrip(request)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	lines := make(chan string)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(resp.Body); scanner.Scan(); {
			select {
			case lines <- scanner.Text():
			case <-r.Context().Done():
				return
			}
		}
	}()
	w.WriteHeader(resp.StatusCode)
	f.writeWorkloads(w, false)
	for {
		select {
		case line, isOpen := <-lines:
			if !isOpen {
				return
			}
			fmt.Fprintln(w, line)
		case withTriggers := <-f.setTriggers:
			f.writeWorkloads(w, withTriggers)
		}
		_ = http.NewResponseController(w).Flush()
	}
}

// writeWorkloads writes a watch event for each fake function.
func (f *fakeFunctionsProxy) writeWorkloads(w http.ResponseWriter, withTriggers bool) {
	annotations := map[string]string{
		"SlimFaas/Function": "true", "SlimFaas/ReplicasMin": fmt.Sprint(replicasPerFunction), "prometheus.io/scrape": "true",
	}
	if withTriggers {
		annotations["SlimFaas/Scale"] = fmt.Sprintf(`{"ReplicaMax":%d,"ScrapeIntervalMilliseconds":%d,
			"Triggers":[{"Query":"sum(rate(requests_total[1m]))","Threshold":10}]}`, replicasPerFunction,
			scrapeInterval.Milliseconds())
	}
	encoder := json.NewEncoder(w)
	for i := range triggeredFunctions {
		workload := &wire.LocalWorkload{
			Name:            fmt.Sprintf("crowd%d", i),
			Namespace:       "default",
			Annotations:     annotations,
			DesiredReplicas: replicasPerFunction,
			Revision:        1,
		}
		for k := range replicasPerFunction {
			n := i*replicasPerFunction + k
			workload.Replicas = append(workload.Replicas, wire.LocalReplica{
				Name:     fmt.Sprintf("%s-%d", workload.Name, k),
				Instance: "1",
				Port:     f.port,
				State:    wire.LocalReady,
				// a distinct address forces a connection per replica, as with pods
				Host: fmt.Sprintf("127.1.%d.%d", n/250, 1+n%250),
			})
		}
		_ = encoder.Encode(wire.LocalEvent{Type: wire.LocalEventWorkload, Revision: 1, Workload: workload})
	}
}

// checkSeriesCount returns an error unless the scaler stores exactly the series that the triggers need.
func (f *fakeFunctionsProxy) checkSeriesCount(stack *cluster.Cluster, withTriggers bool) error {
	status, body, err := stack.Get(0, "/debug/store")
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("GET /debug/store: %d %s", status, body)
	}
	want := 0
	if withTriggers {
		want = 2 * triggeredFunctions * replicasPerFunction
	}
	var store struct{ SeriesCount int }
	if err := json.Unmarshal(body, &store); err != nil {
		return err
	}
	if store.SeriesCount != want {
		return fmt.Errorf("the scaler has %d series, want %d", store.SeriesCount, want)
	}
	return nil
}
