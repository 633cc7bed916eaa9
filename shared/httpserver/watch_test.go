package httpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// chanCloser is an io.Closer that closes its channel, so that a test can wait for Close.
type chanCloser chan struct{}

func (c chanCloser) Close() error { close(c); return nil }

// watchServer is a server that blocks each request until its Watch fires or the test sends on release.
type watchServer struct {
	addr         string
	startResults chan bool // the result of Watch.Start
	release      chan struct{}
	stopResults  chan bool     // the result of Watch.Stop
	disconnected chan struct{} // receives a value when the Watch reports a disconnect
}

func startWatchServer(t *testing.T) (*watchServer, context.CancelFunc) {
	t.Helper()
	w := &watchServer{
		startResults: make(chan bool, 1),
		release:      make(chan struct{}),
		stopResults:  make(chan bool, 1),
		disconnected: make(chan struct{}, 1),
	}
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			_ http.ResponseWriter, r *http.Request,
		) {
			var watch Watch
			closed := make(chanCloser)
			ok := watch.Start(r, closed)
			w.startResults <- ok
			select {
			case <-closed:
				if !watch.Disconnected() {
					t.Error("the closer was called, but Gone is false")
				}
				w.disconnected <- struct{}{}
			case <-w.release:
			}
			if ok {
				w.stopResults <- watch.Stop()
			}
		}),
	})
	stop, _ := runServer(t, s, 50*time.Millisecond)
	w.addr = s.Addr().String()
	return w, stop
}

func (w *watchServer) dialAndSend(t *testing.T, request string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", w.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	return c
}

const simpleGet = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"

func mustReceive[T any](t *testing.T, description string, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(testkit.Deadline):
		t.Fatalf("%s: timed out", description)
	}
	return v
}

func TestWatchDetectsDisconnect(t *testing.T) {
	t.Parallel()
	for name, disconnect := range map[string]func(net.Conn){
		"closed": func(c net.Conn) { _ = c.Close() },
		"half":   func(c net.Conn) { _ = c.(*net.TCPConn).CloseWrite() }, // net/http treats this as a disconnect too
		"reset":  func(c net.Conn) { _ = c.(*net.TCPConn).SetLinger(0); _ = c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, _ := startWatchServer(t)
			c := w.dialAndSend(t, simpleGet)
			if !mustReceive(t, "watched", w.startResults) {
				t.Fatal("Watch.Start() = false, want true")
			}
			disconnect(c)
			mustReceive(t, "gone", w.disconnected)
			if mustReceive(t, "stopped", w.stopResults) {
				t.Error("Stop returned true after a disconnect")
			}
		})
	}
}

func TestWatchFiresWhenShutdownAbortsRequest(t *testing.T) {
	t.Parallel()
	w, stop := startWatchServer(t)
	w.dialAndSend(t, simpleGet)
	mustReceive(t, "watched", w.startResults)
	stop()
	mustReceive(t, "gone", w.disconnected)
}

func TestStoppedWatchDoesNotAffectNextRequest(t *testing.T) {
	t.Parallel()
	w, _ := startWatchServer(t)
	c := w.dialAndSend(t, simpleGet)
	for range 3 {
		if !mustReceive(t, "watched", w.startResults) {
			t.Fatal("Watch.Start() = false, want true")
		}
		w.release <- struct{}{}
		if !mustReceive(t, "stopped", w.stopResults) {
			t.Error("something was closed")
		}
		if _, err := io.WriteString(c, simpleGet); err != nil { // the next request, on the same connection
			t.Fatal(err)
		}
	}
	mustReceive(t, "watched", w.startResults)
	_ = c.Close()
	mustReceive(t, "gone", w.disconnected)
}

func TestWatchStartRejectsUnsupportedRequests(t *testing.T) {
	t.Parallel()
	for _, header := range []string{
		"Content-Length: 5", "Transfer-Encoding: chunked", "Connection: Upgrade\r\nUpgrade: x",
	} {
		w, _ := startWatchServer(t)
		w.dialAndSend(t, fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", header))
		if mustReceive(t, header, w.startResults) {
			t.Errorf("%s: Watch.Start() = true, want false", header)
			<-w.stopResults
		}
		w.release <- struct{}{}
	}
	otherServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if new(Watch).Start(r, make(chanCloser)) {
			t.Error("another server's request is watched")
		}
	}))
	t.Cleanup(otherServer.Close)
	resp, err := http.Get(otherServer.URL)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
}

func TestWatchPreservesPipelinedRequest(t *testing.T) {
	t.Parallel()
	w, _ := startWatchServer(t)
	c := w.dialAndSend(t, simpleGet+simpleGet)
	mustReceive(t, "watched", w.startResults)
	<-time.After(5 * monitorInterval) // by now the watch has polled and seen the second request
	w.release <- struct{}{}
	if !mustReceive(t, "stopped", w.stopResults) {
		t.Error("something was closed")
	}
	mustReceive(t, "the second is watched", w.startResults)
	_ = c.Close()
	mustReceive(t, "gone", w.disconnected)
}

func TestWatchDetectsDisconnectWhileNetHTTPReads(t *testing.T) {
	t.Parallel()
	handlerStarted, disconnectSeen := make(chan struct{}), make(chan struct{})
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			_ http.ResponseWriter, r *http.Request,
		) {
			<-time.After(5 * monitorInterval) // lets net/http start its background read
			var watch Watch
			closed := make(chanCloser)
			if !watch.Start(r, closed) {
				t.Error("Watch.Start() = false, want true")
			}
			close(handlerStarted)
			<-closed
			<-r.Context().Done() // net/http must notice the disconnect too
			if watch.backgroundReadSkipped.Load() || watch.Stop() {
				t.Error("net/http does not read")
			}
			close(disconnectSeen)
		}),
	})
	runServer(t, s, 0)
	c := (&watchServer{addr: s.Addr().String()}).dialAndSend(t, simpleGet)
	mustReceive(t, "begun", handlerStarted)
	_ = c.Close()
	mustReceive(t, "gone", disconnectSeen)
}

func TestIgnoreDisconnectAppliesToOneRequest(t *testing.T) {
	t.Parallel()
	handlerStarted, release, cancelled := make(chan struct{}), make(chan struct{}), make(chan bool)
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			_ http.ResponseWriter, r *http.Request,
		) {
			if r.URL.Path == "/ignore" {
				IgnoreDisconnect(r)
			}
			_, _ = io.Copy(io.Discard, r.Body)
			handlerStarted <- struct{}{}
			select {
			case <-r.Context().Done():
				cancelled <- true
			case <-release:
				cancelled <- false
			}
		}),
	})
	runServer(t, s, 0)
	const ignoringPost = "POST /ignore HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
	server := &watchServer{addr: s.Addr().String()}
	c := server.dialAndSend(t, ignoringPost)
	mustReceive(t, "begun", handlerStarted)
	_ = c.Close()
	select {
	case <-cancelled:
		t.Error("the request was cancelled, want it to go on")
	case <-time.After(3 * monitorInterval):
		release <- struct{}{}
		<-cancelled
	}
	c = server.dialAndSend(t, ignoringPost+simpleGet)
	mustReceive(t, "begun", handlerStarted)
	release <- struct{}{}
	<-cancelled
	mustReceive(t, "the next one", handlerStarted)
	_ = c.Close()
	if !mustReceive(t, "its caller gone", cancelled) {
		t.Error("the request goes on after its caller has gone, want it cancelled")
	}
}

// Watch, IgnoreDisconnect and DiscardBody recognize net/http's background read by its length of one byte. If
// a Go release changed that length, the read would run alongside the Watch: every call would cost more, or a
// byte of the next request would be lost, without any other test failing.
func TestNetHTTPReadsOneByteDuringARequest(t *testing.T) {
	t.Parallel()
	backgroundReadSkipped := make(chan bool, 1)
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			_ http.ResponseWriter, r *http.Request,
		) {
			var watch Watch
			if !watch.Start(r, make(chanCloser)) {
				t.Error("Watch.Start() = false, want true")
			}
			// The error is ignored because the caller retries with a new request.
			_ = testkit.Poll(t.Context(), 250*time.Millisecond, 5*time.Millisecond, func() error {
				if !watch.backgroundReadSkipped.Load() {
					return errors.New("no background read yet")
				}
				return nil
			})
			backgroundReadSkipped <- watch.backgroundReadSkipped.Load()
			watch.Stop()
		}),
	})
	runServer(t, s, 0)
	for range 20 { // net/http may start its read before the handler starts the Watch
		(&watchServer{addr: s.Addr().String()}).dialAndSend(t, simpleGet)
		if mustReceive(t, "the background read was checked", backgroundReadSkipped) {
			return
		}
	}
	t.Error("this Go release has a different background read: " +
		"see conn.Read, and net/http's connReader.backgroundRead")
}
