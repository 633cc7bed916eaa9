package e2e

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testSlowHeaders checks that connections that send their header one byte per second are closed at the header timeout,
// within 6 s, and that other callers are unaffected.
func testSlowHeaders(t *testing.T, c *cluster.Cluster, chaos harness.Chaos) {
	const headerTimeout = 5 * time.Second // httpserver.HeaderTimeout
	conns := harness.OpenConnections(t, c, chaos.ChooseSize(200, 2000), "GET /function/echo/ HTTP/1.1\r\nHo")
	start := time.Now()
	var openCount atomic.Int64
	openCount.Store(int64(len(conns)))
	var closedLateCount atomic.Int64
	var wg sync.WaitGroup
	for _, conn := range conns {
		wg.Go(func() {
			_ = conn.SetReadDeadline(start.Add(headerTimeout + testkit.Deadline))
			_, err := io.Copy(io.Discard, conn)
			var timeout net.Error
			if errors.As(err, &timeout) && timeout.Timeout() {
				t.Error("a connection with an incomplete header stayed open")
			}
			if time.Since(start) > headerTimeout+time.Second {
				closedLateCount.Add(1)
			}
			openCount.Add(-1)
		})
	}
	ticker, otherCallCount := time.NewTicker(time.Second), 0
	defer ticker.Stop()
	for openCount.Load() > 0 {
		status, body, err := c.Get(0, "/function/echo/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Errorf("meanwhile: %v", err)
			break
		}
		otherCallCount++
		select {
		case <-ticker.C:
			for _, conn := range conns {
				_, _ = io.WriteString(conn, "s")
			}
		default:
			harness.Sleep(5 * time.Millisecond)
		}
	}
	wg.Wait()
	t.Logf("%d connections, %d closed later than %v; %d calls meanwhile",
		len(conns), closedLateCount.Load(), headerTimeout+time.Second, otherCallCount)
	if closedLateCount.Load() > 0 && testkit.EnforcesLimits() {
		t.Errorf("%d were closed late", closedLateCount.Load())
	}
}

// testSlowBodiesAndReaders checks that a client is disconnected if it sends its body at one byte per second
// or does not read its response, but not if it sends and reads 10 KB/s, as on a slow link.
func testSlowBodiesAndReaders(t *testing.T, c *cluster.Cluster, chaos harness.Chaos) {
	const slowBodyTimeout, stalledReaderTimeout = time.Minute, time.Minute // EDGE_CALLER_IDLE_TIMEOUT
	var wg sync.WaitGroup
	var closedLateCount, stillOpenCount atomic.Int64
	start := time.Now()
	checkClosed := func(conn net.Conn, limit time.Duration, wantResponsePrefix string) {
		_ = conn.SetReadDeadline(start.Add(limit + 20*time.Second))
		raw, err := io.ReadAll(io.LimitReader(conn, 1<<10))
		var timeout net.Error
		switch {
		case errors.As(err, &timeout) && timeout.Timeout():
			stillOpenCount.Add(1)
		case time.Since(start) > limit+15*time.Second: // the edge checks the rate only periodically
			closedLateCount.Add(1)
		case !strings.HasPrefix(string(raw), wantResponsePrefix):
			t.Errorf("disconnected with %q, want %q", raw, wantResponsePrefix)
		}
	}
	slowUploads := harness.OpenConnections(t, c, chaos.ChooseSize(50, 500),
		"POST /function/echo/ HTTP/1.1\r\nHost: e\r\nContent-Length: 100000\r\n\r\n")
	stop := make(chan struct{})
	wg.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				for _, conn := range slowUploads {
					_, _ = io.WriteString(conn, "s")
				}
			case <-stop:
				return
			}
		}
	})
	var closeChecks sync.WaitGroup
	for _, conn := range slowUploads {
		closeChecks.Go(func() { checkClosed(conn, slowBodyTimeout, "HTTP/1.1 408") })
	}
	for _, conn := range harness.OpenConnections(t, c, chaos.ChooseSize(10, 100),
		"GET /function/echo/?bytes=16777216 HTTP/1.1\r\nHost: e\r\n\r\n") {
		closeChecks.Go(func() {
			harness.Sleep(stalledReaderTimeout + 10*time.Second) // read nothing
			_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
			got, err := io.Copy(io.Discard, conn)
			if err == nil && got > 16<<20 {
				stillOpenCount.Add(1)
			}
		})
	}
	for range 4 {
		wg.Go(func() { // 600 KB at 10 KB/s up, and as much down
			r, w := io.Pipe()
			go func() {
				defer w.Close()
				for range 60 {
					if _, err := w.Write(make([]byte, 10<<10)); err != nil {
						return
					}
					harness.Sleep(time.Second)
				}
			}()
			res, err := cluster.Client.Post(c.URL(0)+"/function/echo/?bytes=614400", "application/octet-stream", r)
			if err != nil {
				t.Errorf("a slow but honest caller: %v", err)
				return
			}
			defer res.Body.Close()
			for bytesRead := 0; ; harness.Sleep(time.Second) {
				n, err := io.ReadFull(res.Body, make([]byte, 10<<10))
				bytesRead += n
				if err != nil {
					if bytesRead != 614400 || res.StatusCode != 200 {
						t.Errorf("a slow but honest caller: %d, %d bytes, %v", res.StatusCode, bytesRead, err)
					}
					return
				}
			}
		})
	}
	closeChecks.Wait()
	close(stop)
	wg.Wait()
	if closedLateCount.Load() > 0 || stillOpenCount.Load() > 0 {
		t.Errorf("%d were disconnected late, %d not at all", closedLateCount.Load(), stillOpenCount.Load())
	}
}
