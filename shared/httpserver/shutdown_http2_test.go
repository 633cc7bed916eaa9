package httpserver

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// An idle HTTP/2 connection must not delay the shutdown, whereas one with a request in progress counts as
// active. This also holds with TLS, which wraps the connection in another type.
func TestIdleHTTP2ConnectionsDoNotDelayShutdown(t *testing.T) {
	t.Parallel()
	certSource := httptest.NewTLSServer(http.NotFoundHandler())
	defer certSource.Close()
	for _, useTLS := range []bool{false, true} {
		// net/http alone would wait one second after GOAWAY.
		testkit.CheckDuration(t, fmt.Sprint("shutdown with an idle connection, TLS ", useTLS),
			timeShutdownWithIdleConn(t, certSource, useTLS), 900*time.Millisecond)
	}
}

// timeShutdownWithIdleConn measures how long a shutdown takes while a client keeps an HTTP/2 connection open.
func timeShutdownWithIdleConn(t *testing.T, certSource *httptest.Server, useTLS bool) (shutdownDuration time.Duration) {
	t.Helper()
	blocker := newBlockingHandler()
	options := Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			if r.URL.Path == "/held" {
				blocker.ServeHTTP(w, r)
			}
		}),
	}
	scheme, c := "http://", newClient(t, true)
	if useTLS {
		options.TLS, scheme = certSource.TLS, "https://"
		c.Transport.(*http.Transport).TLSClientConfig = certSource.Client().Transport.(*http.Transport).TLSClientConfig
		c.Transport.(*http.Transport).Protocols.SetHTTP2(true)
	}
	s := New(options)
	if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(ctx, testkit.Deadline) }()

	get := func(ctx context.Context, path string) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+s.Addr().String()+path, nil)
		if err != nil {
			return err
		}
		res, err := c.Do(req)
		if err == nil {
			_, err = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
		return err
	}
	if err := get(t.Context(), "/"); err != nil {
		t.Fatalf("TLS %v: GET / before the shutdown: %v", useTLS, err)
	}
	blockedErr := make(chan error, 1)
	blockedCtx, cancelBlocked := context.WithCancel(t.Context())
	go func() { blockedErr <- get(blockedCtx, "/held") }()
	<-blocker.entered
	if s.conns.hasNoRequests() {
		t.Errorf("TLS %v: the request in progress is not counted", useTLS)
	}
	cancelBlocked()
	<-blockedErr
	testkit.Eventually(t, 5*time.Second, "no request is in progress", s.conns.hasNoRequests)

	startedAt := time.Now()
	stop()
	if err := <-runErr; err != nil {
		t.Errorf("TLS %v: Run() with an idle connection = %v, want nil", useTLS, err)
	}
	shutdownDuration = time.Since(startedAt)
	c.CloseIdleConnections()
	testkit.Eventually(t, 5*time.Second, "no connection is remembered", func() bool {
		open, _ := s.Conns()
		return open == 0 && s.conns.hasNoRequests()
	})
	return shutdownDuration
}
