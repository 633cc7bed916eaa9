package replicas

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestOnly500OfEveryPathIsInconclusive(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ health, other int }{
		{500, 500}, {500, 404}, {500, 503}, {503, 503}, {502, 500}, {200, 500},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(map[string]int{"/health": c.health, madeUpPath: c.other}[r.URL.Path])
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done() // an endless body must not delay the result
		}))
		err := requestDefaultPath(t.Context(), probe.Prober{}, "127.0.0.1", server.Listener.Addr().(*net.TCPAddr).Port,
			function.Health{Path: "/health", Timeout: time.Millisecond})
		server.Close()
		if want := c.health == 500 && c.other == 500; errors.Is(err, errEveryPathFails) != want {
			t.Errorf("requestDefaultPath() with the statuses %+v = %v, want errEveryPathFails: %t", c, err, want)
		}
		if want := c.health == 200; (err == nil) != want {
			t.Errorf("requestDefaultPath() with the statuses %+v = %v, want success: %t", c, err, want)
		}
	}
}

func TestPendingProbeWaitsAndResends(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, later, want time.Duration
		wantRequests       int32
	}{
		"fast":               {time.Second, time.Second, time.Second, 1},
		"slow":               {99 * time.Second, 99 * time.Second, 99 * time.Second, 4},
		"first request lost": {time.Hour, time.Second, 3 * time.Second, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			const timeout = 2 * time.Second
			var pending pendingProbe
			var requests atomic.Int32
			start := time.Now()
			for err := errStillWaiting; err != nil; {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				err = pending.await(ctx, timeout, func(ctx context.Context) error {
					duration := c.later
					if requests.Add(1) == 1 {
						duration = c.first
					}
					notify.Sleep(ctx, duration)
					return ctx.Err()
				})
				cancel()
			}
			if got := time.Since(start); got != c.want || requests.Load() != c.wantRequests {
				t.Errorf("%s: ready after %v and %d requests", name, got, requests.Load())
			}
		})
	}
}

func TestDefaultPathDoesNotHideServer(t *testing.T) {
	t.Parallel()
	status := func(code int) error { return &probe.StatusError{Code: code} }
	errorPage := errors.Join(status(500), errEveryPathFails)
	type step struct {
		second    int
		err       error // the result of failureThreshold probes
		wantReady bool
	}
	for name, c := range map[string]struct {
		steps          []step
		wantRemembered string
	}{
		"error page, then fixed":  {steps: []step{{20, errorPage, false}, {29, errorPage, false}, {30, errorPage, true}, {70, status(404), true}}},
		"error page, then 503":    {steps: []step{{0, errorPage, false}, {10, errorPage, true}, {50, status(503), false}}},
		"only /health fails":      {steps: []step{{0, status(500), false}, {60, status(500), false}}},
		"500 while it starts":     {[]step{{0, errorPage, false}, {5, nil, true}}, healthPathPresent},
		"typo in a ready replica": {[]step{{0, nil, true}, {40, errorPage, true}, {80, status(500), false}}, healthPathPresent},
		"slow, then hung":         {[]step{{0, nil, true}, {140, errStillWaiting, true}, {151, errStillWaiting, false}}, healthPathPresent},
	} {
		fixture := newFixture(t, func(f *manifest.Function, o *Options) {
			f.Guessed = true
			f.Health = defaultHealth()
			o.DiscoveryCache = LoadDiscoveryCache(filepath.Join(t.TempDir(), "cache"), o.Log)
		})
		w := fixture.fleet.workloads[fixture.functionName]
		start := time.Now()
		m := fixture.fleet.newMonitor(w, &replica{}, start)
		m.port = 1
		for _, s := range c.steps {
			now := start.Add(time.Duration(s.second) * time.Second)
			for range failureThreshold {
				if m.health.nextCheck(now).Path != "" {
					m.recordProbe(now, m.port, s.err)
					m.handleResult(now, s.err)
				}
			}
			if m.health.ready != s.wantReady {
				t.Errorf("%s: ready is %t after %d s", name, m.health.ready, s.second)
			}
		}
		if got := fixture.fleet.opts.DiscoveryCache.get(&w.fn).HealthPathState; got != c.wantRemembered {
			t.Errorf("%s: %q is remembered", name, got)
		}
	}
}

func TestOpenProbeDoesNotPreventStartTimeout(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fixture, _ := startTestServer(t, func(f *manifest.Function) {
		f.Health.Timeout = 100 * time.Millisecond
		f.Health.StartupTimeout = 2 * time.Second
	}, "0:silent")
	fixture.waitForStatusDetail("start timed out")
}

func TestUserIsToldWhichServerWasChosen(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	first := reservePort(t)
	second := reservePort(t)
	gate := filepath.Join(t.TempDir(), "gate")
	fixture, _ := startTestServer(t, nil, fmt.Sprintf("%d:http", first), fmt.Sprintf("%d:http:%s", second, gate))
	fixture.waitFor("ready", exactlyReady("0"))
	openGate(t, gate)
	want := fmt.Sprintf("%s: calls go to its server on port %d, but it also listens on %d;", fixture.functionName, first, second)
	testkit.Eventually(t, 10*time.Second, want, func() bool {
		content, _ := os.ReadFile(filepath.Join(testDir, "logs", notice.LogName+".log"))
		return strings.Contains(string(content), want)
	})
}
