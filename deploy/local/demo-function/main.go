// Command demo-function is the HTTP server behind the demo manifest and the tests. It is small, starts quickly, and behaves
// badly when asked.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// drain is how long running requests may take to end after SIGTERM.
const drain = 30 * time.Second

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "demo-function:", err)
		os.Exit(1)
	}
}

func run() error {
	if len(os.Args) == 3 && os.Args[1] == "health" { // the image has no curl
		return health(os.Args[2])
	}
	if len(os.Args) == 3 && os.Args[1] == "sleep" { // as an init container that takes its time
		d, err := time.ParseDuration(os.Args[2])
		time.Sleep(d)
		return err
	}
	if len(os.Args) > 1 && os.Args[1] == "--ws-mode" {
		return work(os.Args[2:])
	}
	if len(os.Args) > 1 {
		if is, err := job(os.Args[1], os.Args[2:]); is {
			return err
		}
	}
	began := time.Now()
	port := os.Getenv("PORT")
	if port == "" {
		port = "8080"
	}
	host := "" // a container listens on all interfaces
	// Under bin/local nobody but this machine shall reach it past the edge. Beside a Service called slimfaas Kubernetes sets the same
	// variable in every pod, to tcp://address:port.
	if _, err := strconv.Atoi(os.Getenv("SLIMFAAS_PORT")); err == nil {
		host = "127.0.0.1"
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := wait(ctx, milliseconds(os.Getenv("START_DELAY_MS"))); err != nil {
		return nil // told to end before it began
	}
	defer runtime.KeepAlive(hold(os.Getenv("HOLD_MB")))
	d := newDemo(ctx, os.Getenv("SLIMFAAS_URL"), os.Getenv("SLIMFAAS_FUNCTION"), os.Getenv("SLIMFAAS_REPLICA_INDEX"))
	server := &http.Server{Handler: late(d.routes(), milliseconds(os.Getenv("ROUTES_DELAY_MS"))), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute}
	var config net.ListenConfig
	listener, err := config.Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return fmt.Errorf("listening: %w", err)
	}
	fmt.Printf("listening on %s, pid %d, %d ms after main began\n", listener.Addr(), os.Getpid(), time.Since(began).Milliseconds())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	select {
	case err := <-ended:
		return fmt.Errorf("serving: %w", err)
	case <-ctx.Done():
	}
	fmt.Println("told to end: finishing what runs")
	stop() // a second signal ends at once
	grace, cancel := context.WithTimeout(context.Background(), drain)
	defer cancel()
	if err := server.Shutdown(grace); err != nil {
		return fmt.Errorf("finishing requests: %w", err)
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serving: %w", err)
	}
	d.callbacks.Wait()
	return nil
}

// hold takes some millions of bytes, as a real application does. It writes to them, or the system would not give them.
func hold(megabytes string) []byte {
	n, _ := strconv.ParseUint(megabytes, 10, 11) // no number: nothing; at most 2047
	return bytes.Repeat([]byte{1}, int(n)*1_000_000)
}

// job does one thing and ends: a number is upstream's fibonacci-batch, "echo" prints words, and "fail" prints them as an error. Otherwise
// this is no job.
func job(what string, words []string) (is bool, err error) {
	n, err := strconv.Atoi(what)
	switch {
	case err == nil:
		a, b := 0, 1
		for range n {
			a, b = b, a+b
		}
		fmt.Println("fibonacci", n, "is", a)
	case what == "echo":
		fmt.Println(strings.Join(words, " "))
	case what == "fail":
		return true, errors.New(strings.Join(words, " "))
	default:
		return false, nil
	}
	return true, nil
}

// late puts up all routes but /health later, as many applications do.
func late(routes http.Handler, after time.Duration) http.Handler {
	if after == 0 {
		return routes
	}
	up := time.Now().Add(after)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" && time.Now().Before(up) {
			http.NotFound(w, r)
			return
		}
		routes.ServeHTTP(w, r)
	})
}

// health asks a URL, for the health check of a container. Everything but 2xx is an error.
func health(url string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return fmt.Errorf("reading the URL: %w", err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s answers %s", url, response.Status)
	}
	return nil
}

// milliseconds of a text; 0 when it is none.
func milliseconds(text string) time.Duration {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0
	}
	return time.Duration(n) * time.Millisecond
}

func wait(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
