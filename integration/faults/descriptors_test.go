package faults

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// keepAliveConn is a caller's keep-alive connection.
type keepAliveConn struct {
	net.Conn
	responses *bufio.Reader
}

func dialKeepAlive(t *testing.T, c *cluster.Cluster) keepAliveConn {
	t.Helper()
	conn := harness.DialRaw(t, strings.TrimPrefix(c.URL(0), "http://"), "")
	harness.Must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	return keepAliveConn{conn, bufio.NewReader(conn)}
}

// post calls the function shop, and returns an error unless it responds with 200.
func (k keepAliveConn) post(path string) error {
	_, err := fmt.Fprintf(k, "POST /function/shop/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx", path)
	if err != nil {
		return err
	}
	response, err := http.ReadResponse(k.responses, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// startWithFewDescriptors starts a stack whose edge may open 128 files, with the function shop.
func startWithFewDescriptors(t *testing.T, shopHandler http.HandlerFunc, env ...string) *cluster.Cluster {
	t.Helper()
	server := httptest.NewServer(shopHandler)
	t.Cleanup(server.Close)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     1,
		Env:       env,
		Prelude:   map[string]string{"edge": "ulimit -n 128"},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop", DebugURL: server.URL}),
	})
	harness.Must(t, dialKeepAlive(t, c).post(""))
	return c
}

func TestIdleConnectionsAreClosedWhenDescriptorsRunOut(t *testing.T) {
	harness.LimitedParallel(t)
	for maxConnections, wantWarning := range map[string]string{
		"10000": "the open file limit is too low", "0": "out of file descriptors",
	} {
		t.Run("EDGE_MAX_CONNECTIONS="+maxConnections, func(t *testing.T) {
			c := startWithFewDescriptors(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Connection", "close") // each call needs a new descriptor for the function, too
			}, "EDGE_MAX_CONNECTIONS="+maxConnections)
			for i := range 160 {
				if err := dialKeepAlive(t, c).post(""); err != nil {
					t.Fatalf("caller %d: %v", i, err)
				}
			}
			waitForLog(c, "edge-0", wantWarning)
		})
	}
}

// The edge serves short calls on an event loop and moves a slow call to a goroutine, which briefly needs an
// extra file descriptor. The call must succeed even if none is free.
func TestRunningCallsSurviveWithoutFreeDescriptors(t *testing.T) {
	harness.LimitedParallel(t)
	const callers = 8
	slowCallStarted, release := make(chan struct{}, callers), make(chan struct{})
	releaseSlowCalls := sync.OnceFunc(func() { close(release) })
	defer releaseSlowCalls()
	var warmupCalls sync.WaitGroup
	warmupCalls.Add(callers)
	c := startWithFewDescriptors(t, func(_ http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/warm": // leaves a connection to the function for each caller
			warmupCalls.Done()
			warmupCalls.Wait()
		case "/slow":
			slowCallStarted <- struct{}{}
			<-release
		}
	}, "EDGE_MAX_CONNECTIONS=0")
	results := make(chan error, callers)
	for range callers {
		conn := dialKeepAlive(t, c)
		go func() {
			err := conn.post("warm")
			for i := 0; i < 20 && err == nil; i++ {
				err = conn.post("")
			}
			if err == nil {
				err = conn.post("slow")
			}
			results <- err
		}()
	}
	for range callers {
		harness.Receive(t, slowCallStarted)
	}
	for range 150 { // partial requests, whose connections the edge cannot close as idle
		harness.DialRaw(t, strings.TrimPrefix(c.URL(0), "http://"), "POST /function/shop/ HTTP/1.1\r\n")
	}
	c.Eventually(time.Minute, "the edge has no free descriptor", func() error {
		openFDs, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.PID("edge-0")))
		if len(openFDs) < 128 {
			return fmt.Errorf("%d are open: %w", len(openFDs), err)
		}
		return nil
	})
	harness.Sleep(time.Second) // longer than a call stays on the event loop
	releaseSlowCalls()
	for range callers {
		if err := harness.Receive(t, results); err != nil {
			t.Errorf("a running call was interrupted: %v", err)
		}
	}
}
