package httpserver

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"
)

// Admin describes the endpoints of a program's admin listener. If Health or Ready is nil, that endpoint
// always succeeds.
type Admin struct {
	Health  func() error // liveness; an error asks for a restart
	Ready   func() error // readiness; an error means that the program should get no traffic
	Metrics http.Handler // serves /metrics; if nil, that path returns 404
	Profile bool         // serve /debug/pprof/
}

// Handler serves /health, /ready, /metrics and, if Profile is set, /debug/pprof/.
func (a Admin) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", probeHandler(a.Health, "OK", "NOT_OK"))
	mux.HandleFunc("GET /ready", probeHandler(a.Ready, "READY", "NOT_READY"))
	if a.Metrics != nil {
		mux.Handle("GET /metrics", a.Metrics)
	}
	if a.Profile {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// probeHandler responds with okText if check succeeds, and otherwise with 503, failText and the error on a
// second line.
func probeHandler(check func() error, okText, failText string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		if check != nil {
			if err := check(); err != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprintf(w, "%s\n%v\n", failText, err)
				return
			}
		}
		fmt.Fprint(w, okText)
	}
}

// readyCheckTimeout bounds CheckReady. It is below the one second that orchestrators give a probe by default.
const readyCheckTimeout = 900 * time.Millisecond

// CheckReady requests /ready from the program on this machine whose admin listener is configured as addr. An
// empty or unspecified host means loopback. The error includes the reason that the program gave. CheckReady
// implements the `health` subcommand of every program.
func CheckReady(ctx context.Context, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("reading the admin address %q: %w", addr, err)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	ctx, cancel := context.WithTimeout(ctx, readyCheckTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, port)+"/ready", nil)
	if err != nil {
		return fmt.Errorf("checking %s: %w", addr, err)
	}
	transport := &http.Transport{DisableKeepAlives: true} // no proxy from the environment
	resp, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return fmt.Errorf("checking %s: %w", addr, err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("checking %s: %s", addr, strings.ReplaceAll(strings.TrimSpace(string(body)), "\n", ": "))
	}
	return nil
}
