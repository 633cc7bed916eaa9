package httpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// startServer creates a server from o, runs it with runServer, and returns its base URL.
func startServer(
	t *testing.T, o Options, drainTimeout time.Duration,
) (url string, stop context.CancelFunc, runErr chan error) {
	t.Helper()
	o.Name, o.Log = "test", slog.New(slog.DiscardHandler)
	s := newServer(o)
	stop, runErr = runServer(t, s, drainTimeout)
	return "http://" + s.Addr().String(), stop, runErr
}

// runServer runs s until stop is called or the test ends. runErr receives the result of Run.
func runServer(t *testing.T, s *Server, drainTimeout time.Duration) (stop context.CancelFunc, runErr chan error) {
	t.Helper()
	if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	runErr = make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { runErr <- s.Run(ctx, drainTimeout) })
	t.Cleanup(func() { stop(); running.Wait() })
	return stop, runErr
}

func newClient(t *testing.T, useHTTP2 bool) *http.Client {
	var p http.Protocols
	p.SetHTTP1(!useHTTP2)
	p.SetUnencryptedHTTP2(useHTTP2)
	transport := &http.Transport{Protocols: &p}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// blockingHandler signals entered for each request, and blocks it until release is closed or the request is
// canceled.
type blockingHandler struct{ entered, release chan struct{} }

func newBlockingHandler() blockingHandler {
	return blockingHandler{entered: make(chan struct{}), release: make(chan struct{})}
}

func (h blockingHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.entered <- struct{}{}
	select {
	case <-h.release:
		_, _ = io.WriteString(w, r.Proto)
	case <-r.Context().Done():
	}
}

func TestOnlyItsSizeLimitsAHeader(t *testing.T) {
	t.Parallel()
	const cookies = http.DefaultMaxHeaderValueCount + 100
	countCookies := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, len(r.Cookies())) })
	url, _, _ := startServer(t, Options{Handler: countCookies, MaxHeaderBytes: 64 << 10}, testkit.Deadline)
	for _, useHTTP2 := range []bool{false, true} {
		request, _ := http.NewRequest(http.MethodGet, url, nil)
		request.Header["Cookie"] = slices.Repeat([]string{"a=b"}, cookies)
		response, err := newClient(t, useHTTP2).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		if string(body) != strconv.Itoa(cookies) {
			t.Errorf("response over %s = %d %q, want %d cookies", response.Proto, response.StatusCode, body, cookies)
		}
	}
}

func TestDrainLetsRequestsFinish(t *testing.T) {
	t.Parallel()
	for _, useHTTP2 := range []bool{false, true} {
		blocker := newBlockingHandler()
		url, stop, runErr := startServer(t, Options{Handler: blocker}, testkit.Deadline)
		c := newClient(t, useHTTP2)
		got := make(chan string, 1)
		go func() {
			resp, err := c.Get(url)
			if err != nil {
				got <- err.Error()
				return
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			got <- string(body)
		}()
		<-blocker.entered
		stop()
		for { // the listener must close while the request is still in progress
			conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				break
			}
			conn.Close()
		}
		select {
		case err := <-runErr:
			t.Fatalf("h2 %v: ended with a request open: %v", useHTTP2, err)
		default:
		}
		close(blocker.release)
		if resp := <-got; !strings.HasPrefix(resp, "HTTP/") {
			t.Errorf("h2 %v: the open request got %q", useHTTP2, resp)
		}
		if err := <-runErr; err != nil {
			t.Errorf("h2 %v: Run() after the request finished = %v, want nil", useHTTP2, err)
		}
	}
}

func TestDrainTimeoutAbortsHandlers(t *testing.T) {
	t.Parallel()
	for _, useHTTP2 := range []bool{false, true} {
		blocker := newBlockingHandler()
		handlerDone := make(chan struct{})
		url, stop, runErr := startServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			blocker.ServeHTTP(w, r)
			close(handlerDone)
		})}, 10*time.Millisecond)
		c := newClient(t, useHTTP2)
		go func() {
			if resp, err := c.Get(url); err == nil {
				resp.Body.Close()
			}
		}()
		<-blocker.entered
		stop()
		if err := <-runErr; err == nil || !strings.Contains(err.Error(), "draining test") {
			t.Errorf("h2 %v: Run() after the drain timeout = %v, want an error with %q", useHTTP2, err, "draining test")
		}
		<-handlerDone
	}
}

func TestListenFailsIfPortIsInUse(t *testing.T) {
	t.Parallel()
	url, _, _ := startServer(t, Options{Handler: http.NotFoundHandler()}, 0)
	s := newServer(Options{Name: "second", Log: slog.New(slog.DiscardHandler)})
	if err := s.Listen(t.Context(), strings.TrimPrefix(url, "http://")); err == nil ||
		!strings.Contains(err.Error(), "second") {
		t.Errorf("Listen() on a port in use = %v, want an error that names the server %q", err, "second")
	}
	s.Close()
}

func TestHeadersOverTheLimitGet431(t *testing.T) {
	t.Parallel()
	url, _, _ := startServer(t, Options{Handler: http.NotFoundHandler()}, 0)
	request, _ := http.NewRequest("GET", url, nil)
	request.Header.Set("X-Big", strings.Repeat("x", 24<<10))
	resp, err := newClient(t, false).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("status of an oversized header = %d, want 431", resp.StatusCode)
	}
}

func TestRequireTokenIdentifiesRole(t *testing.T) {
	t.Parallel()
	h := RequireToken(map[string]string{"edge": "e-token", "scaler": "s-token", "nobody": ""},
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, CallerRole(r.Context()))
		}))
	url, _, _ := startServer(t, Options{Handler: h}, 0)
	c := newClient(t, true)
	for _, x := range []struct {
		header, role string
		status       int
	}{
		{"Bearer e-token", "edge", 200},
		{"bearer s-token", "scaler", 200},
		{"Bearer ", "", 401},
		{"", "", 401},
		{"Basic e-token", "", 401},
		{"Bearer e-toke", "", 401},
	} {
		request, _ := http.NewRequest("GET", url, nil)
		request.Header.Set("Authorization", x.header)
		resp, err := c.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != x.status || (x.role != "" && string(body) != x.role) {
			t.Errorf("%q: status %d, body %q", x.header, resp.StatusCode, body)
		}
	}
}

func TestAdminEndpointsAndCheckReady(t *testing.T) {
	t.Parallel()
	var readyErr error
	url, _, _ := startServer(t, Options{Handler: Admin{Ready: func() error { return readyErr }}.Handler()}, 0)
	addr := strings.TrimPrefix(url, "http://")
	_, port, _ := net.SplitHostPort(addr)
	for _, a := range []string{addr, ":" + port, "0.0.0.0:" + port} {
		if err := CheckReady(t.Context(), a); err != nil {
			t.Error(err)
		}
	}
	readyErr = errors.New("the table has not been read")
	const wantErr = "NOT_READY: the table has not been read"
	if err := CheckReady(t.Context(), addr); err == nil || !strings.Contains(err.Error(), wantErr) {
		t.Errorf("CheckReady() = %v, want an error with %q", err, wantErr)
	}
	for path, status := range map[string]int{"/health": 200, "/metrics": 404, "/debug/pprof/": 404} {
		resp, err := newClient(t, false).Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != status {
			t.Errorf("status of GET %s = %d, want %d", path, resp.StatusCode, status)
		}
	}
}

func TestUnencryptedLinksRequireLoopback(t *testing.T) {
	t.Parallel()
	for addr, loopback := range map[string]bool{
		"127.0.0.1:3263": true, "127.8.0.1:1": true, "[::1]:3263": true, "localhost:3263": true,
		":3263": false, "0.0.0.0:3263": false, "[::]:1": false, "10.0.0.1:1": false, "localhost.example.com:1": false,
		"127.0.0.1": false,
	} {
		if IsLoopbackAddr(addr) != loopback {
			t.Errorf("Loopback(%q) = %v", addr, !loopback)
		}
		if err := RefuseInsecure(addr, false); (err == nil) != loopback {
			t.Errorf("RefuseInsecure(%q, false) = %v", addr, err)
		}
		if err := RefuseInsecure(addr, true); err != nil {
			t.Errorf("RefuseInsecure(%q, true) = %v", addr, err)
		}
	}
}
