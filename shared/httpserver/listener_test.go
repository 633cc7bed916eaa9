package httpserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Connections that were established but not yet accepted when the shutdown began must get a response.
func TestShutdownServesBacklog(t *testing.T) {
	s := newServer(Options{
		Name:    "test",
		Log:     slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "served") }),
	})
	if err := s.Listen(t.Context(), testkit.FreeAddresses(t, 1)[0]); err != nil {
		t.Fatal(err)
	}
	var conns []net.Conn
	for range 20 {
		conn, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := fmt.Fprint(conn, getRequest); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(ctx, testkit.Deadline) }()
	for i, conn := range conns {
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		_ = resp.Body.Close()
	}
	if err := <-runErr; err != nil {
		t.Error(err)
	}
	if conn, err := net.Dial("tcp", s.Addr().String()); err == nil {
		_ = conn.Close()
		t.Error("it still listens")
	}
}

// newListenerWithBacklog returns a listener, and the clients of count connections that it has not accepted.
func newListenerWithBacklog(t *testing.T, count int) (l *drainingListener, clients []net.Conn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	for range count {
		client, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })
		clients = append(clients, client)
	}
	return &drainingListener{TCPListener: listener}, clients
}

// newConnPair returns both ends of a connection that no server reads.
func newConnPair(t *testing.T) (server *conn, client net.Conn) {
	t.Helper()
	l, clients := newListenerWithBacklog(t, 1)
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = accepted.Close() })
	return accepted.(*conn), clients[0]
}

func TestStalledDrainAcceptsOneFullBacklog(t *testing.T) {
	t.Parallel()
	for lateAccepts, want := range map[int]int{0: 5, maxBacklog: 0} {
		l, _ := newListenerWithBacklog(t, 5)
		l.startDrain()
		l.drainDeadline = time.Now().Add(-time.Second)
		l.lateAccepts = lateAccepts
		got := 0
		c, err := l.Accept()
		for ; err == nil; c, err = l.Accept() {
			_ = c.Close()
			got++
		}
		if got != want || !errors.Is(err, errListenerClosed) {
			t.Errorf("after %d late accepts: %d connections and %v, want %d", lateAccepts, got, err, want)
		}
	}
}
