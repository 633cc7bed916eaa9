// Command demo-function is the HTTP server used by the demo manifest and the tests. It is small, starts
// quickly, and misbehaves on request.
package main

import (
	"bytes"
	"cmp"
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

// drainTimeout is how long running requests may take to finish after SIGTERM.
const drainTimeout = 30 * time.Second

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "demo-function:", err)
		os.Exit(1)
	}
}

func run() error {
	if len(os.Args) == 3 && os.Args[1] == "health" { // the image has no curl
		return checkHealth(os.Args[2])
	}
	if len(os.Args) == 3 && os.Args[1] == "sleep" { // simulates a slow init container
		d, err := time.ParseDuration(os.Args[2])
		time.Sleep(d)
		return err
	}
	// A worker receives calls over a WebSocket that it opens to SlimFaas, instead of listening on a port.
	if len(os.Args) > 1 && os.Args[1] == "--ws-mode" {
		return runWorker(os.Args[2:])
	}
	if len(os.Args) > 1 {
		if isJob, err := runJob(os.Args[1], os.Args[2:]); isJob {
			return err
		}
	}
	if path := os.Getenv("LOCK_FILE"); path != "" {
		if err := lockUntilExit(path); err != nil {
			return err
		}
	}
	startedAt := time.Now()
	port := os.Getenv("PORT")
	if port == "" {
		port = "8080"
	}
	host := "" // a container listens on all interfaces
	// When SlimFaas runs this program as a local process, it sets SLIMFAAS_PORT to a port number. Then listen
	// only on loopback, so that other machines cannot bypass SlimFaas's proxy. Kubernetes also sets
	// SLIMFAAS_PORT if a Service is named slimfaas, but to tcp://address:port.
	if _, err := strconv.Atoi(os.Getenv("SLIMFAAS_PORT")); err == nil {
		host = "127.0.0.1"
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := sleep(ctx, parseMilliseconds(os.Getenv("START_DELAY_MS"))); err != nil {
		return nil // stopped during the start delay
	}
	defer runtime.KeepAlive(allocateMemory(os.Getenv("HOLD_MB")))
	d := newDemoServer(ctx, os.Getenv("SLIMFAAS_URL"), os.Getenv("SLIMFAAS_FUNCTION"), os.Getenv("SLIMFAAS_REPLICA_INDEX"))
	routes := computeInBackground(ctx, parseMilliseconds(os.Getenv("COMPUTE_MS")), d.routes())
	server := &http.Server{
		Handler:           delayRoutes(routes, parseMilliseconds(os.Getenv("ROUTES_DELAY_MS"))),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       5 * time.Minute,
	}
	var config net.ListenConfig
	listener, err := config.Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return fmt.Errorf("listening: %w", err)
	}
	fmt.Printf("listening on %s, pid %d, %d ms after main began\n",
		listener.Addr(), os.Getpid(), time.Since(startedAt).Milliseconds())
	serveErr := make(chan error, 1)
	go func() { serveErr <- server.Serve(listener) }()
	select {
	case err := <-serveErr:
		return fmt.Errorf("serving: %w", err)
	case <-ctx.Done():
	}
	fmt.Println("shutting down: finishing in-flight requests")
	stop() // a second signal kills the process
	drainCtx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if err := server.Shutdown(drainCtx); err != nil {
		return fmt.Errorf("finishing requests: %w", err)
	}
	if err := <-serveErr; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serving: %w", err)
	}
	// Wait for the goroutines that report the results of async calls back to SlimFaas.
	d.pendingCallbacks.Wait()
	return nil
}

// allocateMemory allocates the given number of megabytes, to resemble a real application. It writes to them,
// because the system maps pages only on first use.
func allocateMemory(megabytes string) []byte {
	n, _ := strconv.ParseUint(megabytes, 10, 11) // 0 if invalid; 11 bits cap it at 2047
	return bytes.Repeat([]byte{1}, int(n)*1_000_000)
}

// runJob runs the program as a one-off job instead of a server. The job depends on command:
//   - an integer n prints the nth Fibonacci number
//   - "fibonacci" does the same for the n in args, or for 10
//   - "echo" prints args
//   - "fail" returns args as an error
//   - "work" runs until SIGTERM, takes the duration in args to save its work, and exits with 0
//
// For any other command, isJob is false.
func runJob(command string, args []string) (isJob bool, err error) {
	n, err := strconv.Atoi(command)
	switch {
	case err == nil:
		a, b := 0, 1
		for range n {
			a, b = b, a+b
		}
		fmt.Println("fibonacci", n, "is", a)
	case command == "fibonacci":
		number := cmp.Or(strings.Join(args, " "), "10")
		if _, err := strconv.Atoi(number); err != nil {
			return true, fmt.Errorf("the argument must be a whole number, not %q", number)
		}
		return runJob(number, nil)
	case command == "echo":
		fmt.Println(strings.Join(args, " "))
	case command == "fail":
		return true, errors.New(strings.Join(args, " "))
	case command == "work":
		timeToSave, err := time.ParseDuration(strings.Join(args, ""))
		if err != nil {
			return true, err
		}
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		fmt.Println("working")
		<-ctx.Done()
		time.Sleep(timeToSave)
		fmt.Println("saved")
	default:
		return false, nil
	}
	return true, nil
}

// delayRoutes responds with 404 to everything but /health for a while, like applications that register their
// routes late.
func delayRoutes(routes http.Handler, delay time.Duration) http.Handler {
	if delay == 0 {
		return routes
	}
	availableAt := time.Now().Add(delay)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" && time.Now().Before(availableAt) {
			http.NotFound(w, r)
			return
		}
		routes.ServeHTTP(w, r)
	})
}

// checkHealth requests a URL for a container's health check. Any status other than 2xx is an error.
func checkHealth(url string) error {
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
		return fmt.Errorf("%s responded with %s", url, response.Status)
	}
	return nil
}

// parseMilliseconds parses a number of milliseconds. It returns 0 for invalid text.
func parseMilliseconds(text string) time.Duration {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0
	}
	return time.Duration(n) * time.Millisecond
}

// sleep waits for d, or returns ctx's error if ctx is done first.
func sleep(ctx context.Context, d time.Duration) error {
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
