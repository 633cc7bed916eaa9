package serve

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The server shuts down while requests arrive on connections that it considers idle. Every request that
// reaches the handler must get a response, so that a caller without one can safely retry.
func TestShutdownRespondsToEveryStartedRequest(t *testing.T) {
	t.Parallel()
	const shutdowns, callers = 40, 16
	lostCount := int64(0)
	for range shutdowns {
		var startedCount, respondedCount, sentCount atomic.Int64
		s := newServer(Options{
			Name: "test", Log: slog.New(slog.DiscardHandler),
			Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { startedCount.Add(1) }),
		})
		if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		ctx, shutdown := context.WithCancel(t.Context())
		runErr := make(chan error, 1)
		go func() { runErr <- s.Run(ctx, 5*time.Second) }()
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
					resp, err := http.ReadResponse(r, nil)
					if err != nil {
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
	if lostCount > shutdowns/4 {
		t.Errorf("%d requests in %d shutdowns arrived on a connection that was being closed", lostCount, shutdowns)
	}
}
