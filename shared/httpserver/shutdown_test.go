package httpserver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The server shuts down while requests arrive on connections that it considers idle. Every request that
// reaches the handler must get a response, so that a caller without one can safely retry.
func TestShutdownRespondsToEveryStartedRequest(t *testing.T) {
	t.Parallel()
	const callers = 16
	const maxLost = 10
	shutdowns := 40
	if testing.Short() {
		shutdowns = 8
	}
	lostCount := int64(0)
	var lostEarlyCount atomic.Int64 // of the requests that were sent before the shutdown began
	for range shutdowns {
		var startedCount, respondedCount, sentCount atomic.Int64
		s := newServer(Options{
			Name:    "test",
			Log:     slog.New(slog.DiscardHandler),
			Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { startedCount.Add(1) }),
		})
		if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		ctx, shutdown := context.WithCancel(t.Context())
		runErr := make(chan error, 1)
		go func() { runErr <- s.Run(ctx, testkit.Deadline) }()
		var conns [callers]net.Conn
		for i := range conns { // dial all before any caller can trigger the shutdown
			var err error
			conns[i], err = net.Dial("tcp", s.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
		}
		var callerGoroutines sync.WaitGroup
		for _, conn := range conns {
			callerGoroutines.Go(func() {
				defer conn.Close()
				for r := bufio.NewReader(conn); ; {
					sentCount.Add(1)
					if _, err := fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n"); err != nil {
						return
					}
					isEarly := ctx.Err() == nil
					resp, err := http.ReadResponse(r, nil)
					if err != nil {
						if isEarly {
							lostEarlyCount.Add(1)
						}
						return
					}
					_ = resp.Body.Close()
					if respondedCount.Add(1) == 20*callers {
						shutdown()
					}
					if resp.Close {
						return
					}
				}
			})
		}
		if err := <-runErr; err != nil {
			t.Error(err)
		}
		callerGoroutines.Wait()
		shutdown()
		if startedCount.Load() != respondedCount.Load() {
			t.Errorf("%d requests reached the handler, and %d got a response", startedCount.Load(), respondedCount.Load())
		}
		lostCount += sentCount.Load() - respondedCount.Load()
	}
	// A request can still arrive in the instant between the check for input and the close. Checking only
	// connection states, as net/http does, loses about ten requests per shutdown.
	if n := lostEarlyCount.Load(); n > maxLost {
		t.Errorf("%d requests that were sent before one of %d shutdowns got no response", n, shutdowns)
	}
	// A caller that stalls between two requests is idle, and rightly finds its connection closed.
	if testkit.EnforcesLimits() && lostCount > maxLost {
		t.Errorf("%d requests in %d shutdowns arrived on a connection that was being closed", lostCount, shutdowns)
	}
}

func TestShutdownWaitsForFirstRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Log: slog.New(slog.DiscardHandler)})
		newFakeConn(s.conns, true, http.StateNew)
		start := time.Now()
		s.awaitFirstRequests(t.Context())
		if waited := time.Since(start); waited < 500*time.Millisecond || waited > 520*time.Millisecond {
			t.Errorf("waited %v for a new connection, want half a second", waited)
		}
	})
}

func TestStalledShutdownWaitsForUnreadFirstRequest(t *testing.T) {
	t.Parallel()
	c, client := newConnPair(t)
	tracker := newConnTracker(0, 0, nil)
	tracker.setState(c, http.StateNew)
	c.acceptedAt = time.Now().Add(-firstRequestGracePeriod)
	if tracker.expectsFirstRequest() {
		t.Error("the shutdown waits for a silent connection")
	}
	_, _ = io.WriteString(client, getRequest)
	testkit.Eventually(t, testkit.Deadline, "the request has arrived", c.hasUnreadInput)
	if !tracker.expectsFirstRequest() {
		t.Error("the shutdown does not wait for a request that has arrived")
	}
}

func TestShutdownSparesIdleConnectionWithRequest(t *testing.T) {
	t.Parallel()
	c, client := newConnPair(t)
	tracker := newConnTracker(0, 0, nil)
	tracker.setState(c, http.StateNew)
	tracker.setState(c, http.StateIdle)
	check := func(request string, wantClosed bool) {
		t.Helper()
		tracker.closeAndCountIdleHTTP1()
		if c.closed.Load() != wantClosed {
			t.Fatalf("the request is %s: closed is %v", request, !wantClosed)
		}
	}
	_, _ = io.WriteString(client, getRequest)
	testkit.Eventually(t, testkit.Deadline, "the request has arrived", c.hasUnreadInput)
	check("unread", false)
	_, _ = io.ReadFull(c, make([]byte, len(getRequest)))
	check("read", false)
	tracker.setState(c, http.StateActive)
	tracker.closeUnlessActive(c) // like a shutdown that stalled after it had found no input
	check("started", false)
	tracker.setState(c, http.StateIdle)
	check("finished", true)
}
