package httpserver

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// rawClient is a client connection on which the test sends and reads each message explicitly.
type rawClient struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

func (c rawClient) sendGet(path string) {
	c.t.Helper()
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\n\r\n", path); err != nil {
		c.t.Fatal(err)
	}
}

// readResponse reads one response. It returns false if the connection was closed instead.
func (c rawClient) readResponse() bool {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(testkit.Deadline))
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return false
	}
	_ = res.Body.Close()
	return true
}

func TestMaxConnsEvictsLongestIdleOrRejectsNewConnection(t *testing.T) {
	t.Parallel()
	blocker := newBlockingHandler()
	s := newServer(Options{
		Name:     "test",
		MaxConns: 2,
		Log:      slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			if r.URL.Path == "/held" {
				blocker.ServeHTTP(w, r)
			}
		}),
	}) // a request blocks until its connection is closed
	runServer(t, s, 0)
	dial := func() rawClient {
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return rawClient{t, c, bufio.NewReader(c)}
	}
	waitForIdle := func(n int) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, fmt.Sprintf("%d are idle", n), func() bool {
			return len(s.conns.filter(func(c *conn) bool { return c.state == http.StateIdle })) == n
		})
	}
	first, second := dial(), dial()
	for i, client := range []rawClient{first, second} {
		client.sendGet("/")
		if !client.readResponse() {
			t.Fatalf("connection %d got no response", i)
		}
		waitForIdle(i + 1)
	}
	third := dial()
	if first.readResponse() {
		t.Error("the connection that was idle for longest is open")
	}
	third.sendGet("/held")
	if !second.isOpen() {
		t.Error("another was closed too")
	}
	<-blocker.entered
	second.sendGet("/held")
	<-blocker.entered
	if fourth := dial(); fourth.readResponse() {
		t.Error("a connection over the limit was served although none was idle")
	}
	if open, evicted := s.Conns(); open != 2 || evicted != 2 {
		t.Errorf("%d open, %d turned away", open, evicted)
	}
	_ = second.Close()
	testkit.Eventually(t, 20*time.Second, "the closed connection is no longer counted", func() bool {
		open, _ := s.Conns()
		return open == 1
	})
	fifth := dial()
	fifth.sendGet("/")
	if !fifth.readResponse() {
		t.Error("a connection within the limit was not served")
	}
}

// A connection with an incomplete request must be evictable. Otherwise a client could hold a
// connection slot by sending a single byte.
func TestConnectionWithPartialRequestIsEvictable(t *testing.T) {
	t.Parallel()
	s := newServer(Options{
		Name:     "test",
		MaxConns: 1,
		Log:      slog.New(slog.DiscardHandler),
		Handler:  http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	})
	runServer(t, s, 0)
	for _, partial := range []string{"GE", "", ""} {
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		client := rawClient{t, c, bufio.NewReader(c)}
		client.sendGet("/")
		if !client.readResponse() {
			t.Fatal("a new connection got no response")
		}
		testkit.Eventually(t, 20*time.Second, "it is idle", func() bool {
			return len(s.conns.filter(func(c *conn) bool { return c.state == http.StateIdle })) == 1
		})
		if _, err := client.Write([]byte(partial)); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 20*time.Second, "the beginning is read", func() bool {
			return partial == "" || len(s.conns.filter(func(c *conn) bool {
				return c.bytesRead.Load() > c.bytesReadAtIdle.Load()
			})) == 1
		})
	}
}

// isOpen reports whether the server has neither sent anything nor closed the connection.
func (c rawClient) isOpen() bool {
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	_, err := c.in.Peek(1)
	return errors.Is(err, os.ErrDeadlineExceeded)
}
