//go:build compose

package compose

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// requestWaiter receives the time of the next Docker API request that applies one of actions, such as "start"
// or "stop", to a container.
type requestWaiter struct {
	containerID string
	actions     []string
	requestedAt chan time.Time
}

// dockerSocketProxy is a proxy between docker-driver, which starts and stops containers for SlimFaas, and the
// Docker engine. It lets tests observe when requests are made, and simulate an engine outage.
type dockerSocketProxy struct {
	path         string
	engineClient *http.Client // talks to the engine directly, bypassing the proxy

	mu             sync.Mutex
	waiters        []requestWaiter
	unreachable    bool // all connections are dropped
	conns          map[net.Conn]bool
	startDurations map[string]time.Duration // by container ID
}

func newDockerSocketProxy(t *testing.T) *dockerSocketProxy {
	t.Helper()
	host := os.Getenv("DOCKER_HOST")
	engine, found := strings.CutPrefix(host, "unix://")
	if host == "" {
		engine = "/var/run/docker.sock"
	} else if !found {
		t.Fatalf("docker-driver mounts the engine's socket, and DOCKER_HOST=%s is none", host)
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", engine)
	}}
	s := &dockerSocketProxy{
		path:           filepath.Join(t.TempDir(), "engine.sock"),
		engineClient:   &http.Client{Transport: transport, Timeout: waitTimeout},
		conns:          map[net.Conn]bool{},
		startDurations: map[string]time.Duration{},
	}
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", s.path)
	if err != nil {
		t.Fatal(err)
	}
	// docker-driver runs as root without capabilities, so the socket must be world-accessible.
	if err := errors.Join(os.Chmod(s.path, 0o666), os.Chmod(filepath.Dir(s.path), 0o755)); err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker" },
		// Flush at once, because the events endpoint streams.
		Transport:     transport,
		FlushInterval: -1,
		ErrorHandler:  func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	server := &http.Server{
		ReadHeaderTimeout: waitTimeout,
		ConnState:         s.trackConn,
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			containerID, action := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
			if r.Method == http.MethodPost {
				s.notifyWaiters(containerID, action)
			}
			requestedAt := time.Now()
			proxy.ServeHTTP(w, r)
			if action == "start" {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.startDurations[containerID] = time.Since(requestedAt)
			}
		}),
	}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return s
}

// trackConn records open connections, and closes them while the engine is unreachable.
func (s *dockerSocketProxy) trackConn(conn net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateClosed, http.StateHijacked:
		delete(s.conns, conn)
	case http.StateNew, http.StateActive, http.StateIdle:
		s.conns[conn] = true
		if s.unreachable {
			_ = conn.Close()
		}
	}
}

// setUnreachable starts or ends a simulated engine outage.
func (s *dockerSocketProxy) setUnreachable(unreachable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable = unreachable
	for conn := range s.conns {
		if unreachable {
			_ = conn.Close()
		}
	}
}

// nextRequestTime returns a channel that receives the time of the next request to apply one of actions to the
// container. The default actions are "start" and "unpause".
func (s *dockerSocketProxy) nextRequestTime(containerID string, actions ...string) <-chan time.Time {
	if len(actions) == 0 {
		actions = []string{"start", "unpause"}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := requestWaiter{containerID: containerID, actions: actions, requestedAt: make(chan time.Time, 1)}
	s.waiters = append(s.waiters, w)
	return w.requestedAt
}

// startDuration returns how long the engine took to start a container, or 0 if it has not yet responded.
func (s *dockerSocketProxy) startDuration(containerID string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startDurations[containerID]
}

func (s *dockerSocketProxy) notifyWaiters(containerID, action string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters = slices.DeleteFunc(s.waiters, func(w requestWaiter) bool {
		if w.containerID != containerID || !slices.Contains(w.actions, action) {
			return false
		}
		w.requestedAt <- time.Now()
		return true
	})
}
