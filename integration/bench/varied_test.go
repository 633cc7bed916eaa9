//go:build bench

package bench

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const benchAPIKey = "a-key-for-the-benchmark-0123456789"

// proxiedHeaders holds the headers that a load balancer would forward for each of 100 browsers.
var proxiedHeaders = func() (headers [100]string) {
	for i := range headers {
		headers[i] = fmt.Sprintf("X-Forwarded-For: 203.0.113.%d\r\nX-Forwarded-Proto: https\r\n"+
			"User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/%d.0.0.0\r\n"+
			"Accept: application/json\r\nAccept-Encoding: gzip, br\r\nCookie: session=%x; theme=dark\r\n",
			i+1, 100+i, payloadFor(i)[:16])
	}
	return headers
}()

var requestNumber atomic.Uint64

// variedCases are realistic requests, each with the minimum ratio of the edge's rate to nginx's.
var variedCases = []struct {
	edgeCase
	minRatio float64
}{
	{edgeCase{"paths_32", 32, func(c *rawHTTPConn, path string) error {
		n := strconv.FormatUint(requestNumber.Add(1), 10)
		return c.roundTrip("GET", path+"items/"+n+"?page="+n[len(n)-1:], nil, 200)
	}}, 0.9},
	{edgeCase{"key_32", 32, func(c *rawHTTPConn, path string) error {
		c.extraHeaders += "Authorization: Bearer " + benchAPIKey + "\r\n"
		return c.roundTrip("GET", path+"small", nil, 200)
	}}, 0.9},
	{edgeCase{"post_1KiB_32", 32, func(c *rawHTTPConn, path string) error {
		return c.roundTrip("POST", path+"small", payloadFor(0), 200)
	}}, 0.9},
	{edgeCase{"proxied_32", 32, func(c *rawHTTPConn, path string) error {
		c.extraHeaders += proxiedHeaders[requestNumber.Add(1)%uint64(len(proxiedHeaders))]
		return c.roundTrip("GET", path+"small", nil, 200)
	}}, 0.8},
}

// TestBenchEdgeVariedCalls compares an edge that checks API keys and trusts a proxy with nginx and HAProxy.
func TestBenchEdgeVariedCalls(t *testing.T) {
	keysFile := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keysFile, []byte("bench "+benchAPIKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	settings := []string{"EDGE_API_KEYS_FILE=" + keysFile, "EDGE_TRUSTED_PROXIES=127.0.0.1"}
	var cases []edgeCase
	for _, callCase := range variedCases {
		cases = append(cases, callCase.edgeCase)
	}
	if *baseBinDir != "" {
		compareEdges(t, cases, settings...)
		return
	}
	b := edgeBench{
		order: []string{slimFaasContender, nginx, haproxy},
		startFuncs: map[string]func(
			*testing.T, string,
		) *proxyTarget{
			nginx: withoutTLS(startNginx), haproxy: withoutTLS(startHAProxy),
			slimFaasContender: func(t *testing.T, backend string) *proxyTarget {
				return startEdge(t, "", backend, 1, settings...)
			},
		},
	}
	if !b.runCases(t, cases...) || len(b.results[nginx]) == 0 {
		return
	}
	for _, callCase := range variedCases {
		b.reportRateAtLeast("edge_"+callCase.name, slimFaasContender, nginx, callCase.name, callCase.minRatio)
	}
}

// TestBenchEdgeIdleConnections measures the memory of 10,000 idle keep-alive connections with and without the
// event loop.
func TestBenchEdgeIdleConnections(t *testing.T) {
	if *baseBinDir != "" {
		return
	}
	const connections, minSavingMiB = 10_000, 60
	backend := startBackend(t)
	addedMiBByEventLoop := map[bool]float64{}
	for _, useEventLoop := range []bool{false, true} {
		t.Run(fmt.Sprint("loop ", useEventLoop), func(t *testing.T) {
			edge := startEdge(t, "", backend, 1, fmt.Sprint("EDGE_EVENT_LOOP=", useEventLoop), "EDGE_MAX_CONNECTIONS=0")
			mibBefore := privateMemoryMiB(t, edge.pids[0])
			for range connections {
				c := dial(t, edge.addr)
				defer c.close()
				if err := c.roundTrip("GET", edge.pathPrefix+"small", nil, 200); err != nil {
					t.Fatal(err)
				}
			}
			addedMiBByEventLoop[useEventLoop] = privateMemoryMiB(t, edge.pids[0]) - mibBefore
		})
	}
	reportAtMost("edge_10000_idle_mib", "goroutines-60", addedMiBByEventLoop[true],
		addedMiBByEventLoop[false]-minSavingMiB, 1)
}

// TestBenchEdgeSlowReaders measures the p99 latency of 900 callers with and without 1,000 others that read
// large responses slowly.
func TestBenchEdgeSlowReaders(t *testing.T) {
	if *baseBinDir != "" {
		return
	}
	const slowReaders = 1000
	edge := startEdge(t, "", startBackend(t), 1)
	var ratios []float64
	var p99 [2][]float64 // in µs; index 0 without slow readers, 1 with them
	for round := range *rounds {
		for i := range 2 {
			withSlowReaders := (round + i) % 2
			t.Run(fmt.Sprint("round ", round+1, " slow ", slowReaders*withSlowReaders), func(t *testing.T) {
				for range slowReaders * withSlowReaders {
					edge.readSlowly(t)
				}
				s := edge.measureLoad(t, 900, *measureDuration, edgeCases[0].call)
				if s.failedCalls > 0 {
					t.Errorf("%d calls failed", s.failedCalls)
				}
				p99[withSlowReaders] = append(p99[withSlowReaders], float64(s.p99)/1e3)
			})
		}
		ratios = append(ratios, p99[1][round]/p99[0][round])
	}
	ratio := figures.Median(ratios)
	printResultLine("edge_slow_readers_p99_us", "without", figures.Median(p99[1]), figures.Median(p99[0]),
		ratio, "<=1.20", ratio <= 1.2)
}

// readSlowly requests a large response and waits for its start. It then reads 4 KiB per second until the test
// ends. Its segments have the size of Ethernet's, because on loopback the socket buffers would hold the whole
// response.
func (p *proxyTarget) readSlowly(t *testing.T) {
	t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460)
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10)
		})
	}}
	c, err := dialer.DialContext(t.Context(), "tcp", p.addr)
	harness.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = fmt.Fprintf(c, "GET %slarge HTTP/1.1\r\nHost: %s\r\n\r\n", p.pathPrefix, p.addr)
	harness.Must(t, err)
	buf := make([]byte, 4<<10)
	_, err = c.Read(buf)
	harness.Must(t, err)
	if string(buf[:len("HTTP/1.1 200")]) != "HTTP/1.1 200" {
		t.Fatalf("a slow reader gets %.40q", buf)
	}
	go func() {
		for range time.Tick(time.Second) {
			if _, err := c.Read(buf); err != nil {
				return
			}
		}
	}()
}
