package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"time"
)

// Limits, because some tests send abusive requests.
const (
	maxBodyBytes          = 16 << 20
	maxFibonacciInput     = 40 // computed recursively in about a second
	maxStoredEvents       = 1000
	maxPendingCallbacks   = 256
	defaultStreamInterval = 100 * time.Millisecond
)

// demoServer holds the state of the demo function, a sample HTTP service that runs behind SlimFaas in
// examples and tests.
type demoServer struct {
	shutdownCtx  context.Context // done after SIGTERM, which ends the streams
	slimfaasURL  string
	functionName string
	replicaIndex string

	pendingCallbacks sync.WaitGroup
	callbackSlots    chan struct{} // a semaphore that limits the pending callbacks

	mu              sync.Mutex // guards the fields below
	events          []event
	totalEventCount int
}

// event is one POST to / or /events.
type event struct {
	At      time.Time
	Path    string
	Headers http.Header
	Body    string
}

func newDemoServer(shutdown context.Context, slimfaasURL, function, replica string) *demoServer {
	return &demoServer{
		shutdownCtx:   shutdown,
		slimfaasURL:   slimfaasURL,
		functionName:  function,
		replicaIndex:  replica,
		callbackSlots: make(chan struct{}, maxPendingCallbacks),
	}
}

func (d *demoServer) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "OK") })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "Hello") })
	mux.HandleFunc("/hello/{name}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "Hello %s\n", r.PathValue("name"))
	})
	mux.HandleFunc("/fibonacci/{n}", d.serveFibonacci)
	mux.HandleFunc("/slow", d.serveSlow)
	mux.HandleFunc("/status/{code}", d.serveStatus)
	mux.HandleFunc("/stream", d.serveStream)
	mux.HandleFunc("/callback-later", d.serveCallbackLater)
	mux.HandleFunc("POST /shutdown", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Println("asked by the shutdown hook") // SIGTERM follows: nothing else to do
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("GET /events", d.listEvents)
	mux.HandleFunc("GET /events/{rest...}", d.listEvents)
	mux.HandleFunc("POST /{$}", d.recordEvent) // an event that was published without a path
	mux.HandleFunc("/events", d.recordEvent)
	mux.HandleFunc("/events/{rest...}", d.recordEvent)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Demo-Replica", d.replicaIndex)
		w.Header().Set("X-Demo-Pid", strconv.Itoa(os.Getpid()))
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		// Handle /echo before the mux, which would redirect paths with `//` or dot segments instead of
		// echoing them.
		if p := r.URL.EscapedPath(); len(p) >= 5 && p[:5] == "/echo" {
			d.serveEcho(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
	return handler
}

func (d *demoServer) serveFibonacci(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(r.PathValue("n"))
	if err != nil || n < 0 || n > maxFibonacciInput {
		http.Error(w, fmt.Sprintf("n must be 0–%d", maxFibonacciInput), http.StatusBadRequest)
		return
	}
	fmt.Fprintln(w, fibonacci(n))
}

// fibonacci is deliberately slow, to generate CPU load.
func fibonacci(n int) int {
	if n < 2 {
		return n
	}
	return fibonacci(n-1) + fibonacci(n-2)
}

// serveSlow responds after ?ms= milliseconds, unless the caller disconnects. A shutdown does not interrupt
// it. With ?early=1 it sends the headers at once.
func (d *demoServer) serveSlow(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("early") != "" && http.NewResponseController(w).Flush() != nil {
		return
	}
	delay := parseMilliseconds(r.URL.Query().Get("ms"))
	if sleep(r.Context(), delay) != nil {
		return
	}
	fmt.Fprintf(w, "waited %d ms\n", delay.Milliseconds())
}

func (d *demoServer) serveStatus(w http.ResponseWriter, r *http.Request) {
	code, err := strconv.Atoi(r.PathValue("code"))
	if err != nil || code < 200 || code > 599 {
		http.Error(w, "the code must be 200–599", http.StatusBadRequest)
		return
	}
	w.WriteHeader(code)
	if code != http.StatusNoContent && code != http.StatusNotModified {
		fmt.Fprintln(w, code)
	}
}

// serveStream sends a server-sent event every ?ms= milliseconds (default 100), until it has sent ?count=
// events (default unlimited) or the caller disconnects.
func (d *demoServer) serveStream(w http.ResponseWriter, r *http.Request) {
	interval := parseMilliseconds(r.URL.Query().Get("ms"))
	if interval == 0 {
		interval = defaultStreamInterval
	}
	count, _ := strconv.Atoi(r.URL.Query().Get("count")) // 0: endless
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	controller := http.NewResponseController(w)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for tick := 1; ; tick++ {
		if _, err := fmt.Fprintf(w, "id: %d\nevent: tick\ndata: {\"tick\":%d}\n\n", tick, tick); err != nil ||
			controller.Flush() != nil {
			return
		}
		if tick == count {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-d.shutdownCtx.Done():
			return
		case <-ticker.C:
		}
	}
}

// serveEcho responds with the request that it received, as exactly as possible.
func (d *demoServer) serveEcho(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, "the body cannot be read: "+err.Error(), http.StatusBadRequest)
		return
	}
	respondJSON(w, http.StatusOK, map[string]any{
		"Method": r.Method, "RequestURI": r.RequestURI, "Path": r.URL.EscapedPath(), "Query": r.URL.RawQuery,
		"Host": r.Host, "Proto": r.Proto,
		"RemoteAddr": r.RemoteAddr, "Headers": r.Header, "Body": string(body), "Replica": d.replicaIndex, "Pid": os.Getpid(),
	})
}

// recordEvent stores the request for listEvents, after a delay of ?ms= milliseconds.
func (d *demoServer) recordEvent(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, "the body cannot be read: "+err.Error(), http.StatusBadRequest)
		return
	}
	if sleep(r.Context(), parseMilliseconds(r.URL.Query().Get("ms"))) != nil {
		return
	}
	d.mu.Lock()
	d.totalEventCount++
	if len(d.events) == maxStoredEvents {
		d.events = d.events[1:]
	}
	d.events = append(d.events, event{
		At:      time.Now().UTC(),
		Path:    r.URL.EscapedPath(),
		Headers: r.Header,
		Body:    string(body),
	})
	d.mu.Unlock()
	w.WriteHeader(http.StatusNoContent)
}

func (d *demoServer) listEvents(w http.ResponseWriter, _ *http.Request) {
	d.mu.Lock()
	body := map[string]any{"Total": d.totalEventCount, "Replica": d.replicaIndex, "Events": append([]event{}, d.events...)}
	d.mu.Unlock()
	respondJSON(w, http.StatusOK, body)
}

// serveCallbackLater responds with 202 to an async call, a request that SlimFaas delivers from its queue, and
// reports the result to SlimFaas after ?ms= milliseconds. ?result=error reports a failure. The header
// SlimFaas-Element-Id identifies the queued call.
func (d *demoServer) serveCallbackLater(w http.ResponseWriter, r *http.Request) {
	id := r.Header.Get("SlimFaas-Element-Id")
	if id == "" || d.slimfaasURL == "" {
		http.Error(w, "this needs the SlimFaas-Element-Id header and SLIMFAAS_URL", http.StatusBadRequest)
		return
	}
	result := "success"
	if r.URL.Query().Get("result") == "error" {
		result = "error"
	}
	function := r.URL.Query().Get("function")
	if function == "" {
		function = d.functionName
	}
	select {
	case d.callbackSlots <- struct{}{}:
	default:
		http.Error(w, "too many callbacks in progress", http.StatusServiceUnavailable)
		return
	}
	delay := parseMilliseconds(r.URL.Query().Get("ms"))
	target := d.slimfaasURL + "/async-function-callback/" + url.PathEscape(function) + "/" +
		url.PathEscape(id) + "/" + result
	d.pendingCallbacks.Go(func() {
		defer func() { <-d.callbackSlots }()
		if sleep(d.shutdownCtx, delay) != nil {
			return // without a callback, SlimFaas fails the call after its timeout
		}
		if err := postCallback(d.shutdownCtx, target); err != nil {
			fmt.Println("callback:", err)
		}
	})
	w.WriteHeader(http.StatusAccepted)
}

// callbackClient has its own transport, so that no other code closes its connections.
var callbackClient = &http.Client{
	Transport: &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		MaxIdleConnsPerHost: 4,
		IdleConnTimeout:     30 * time.Second,
	},
}

func postCallback(ctx context.Context, target string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err != nil {
		return fmt.Errorf("making the request: %w", err)
	}
	res, err := callbackClient.Do(req)
	if err != nil {
		return fmt.Errorf("calling back: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("calling back: unexpected response %s", res.Status)
	}
	return nil
}

func respondJSON(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // fails only if the caller has disconnected
}
