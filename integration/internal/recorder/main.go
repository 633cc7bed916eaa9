// Command recorder is the function that the integration tests deploy. It appends every request to a file before it
// responds, so that a test can count deliveries even if processes are killed.
//
// It is configured by environment variables:
//
//	RECORD           file that receives one JSON line when a request starts and one when it ends
//	RECORD_END       also record the termination signal ("term") and the exit ("gone")
//	HOST             address to listen on; the default is 127.0.0.1
//	HOLD_MB          megabytes of memory to allocate and keep
//	LOCK_FILE        file to lock until the exit; records "locked", or "contended" and then fails
//	START_DELAY_MS   delay before listening
//	START_UNTIL      file to wait for before listening, like until= below
//	ROUTES_DELAY_MS  time during which /health succeeds but all other paths return 404;
//	                 the body of /health shows whether that time is over
//	TAKES            maximum number of concurrent requests
//	BUSY, AFTER      status and optional Retry-After for requests beyond TAKES
//	TCP_GREETING     serve raw TCP instead of HTTP: send this text, then echo; nothing is recorded
//
// Query parameters control the response:
//
//	ms=N        wait N ms before responding
//	fetch=URL   then read the URL, and respond with its status
//	until=FILE  first wait until the file exists, or its directory no longer does
//	status=N    respond with status N
//	first=N     respond with status N, and Retry-After from after=, to the first request with a given key=
//	bytes=N     respond with N bytes
//	stream=N    respond with N chunks, one per every= ms (default 1)
//	location=U  set the Location header
//	relay=TEXT  send TEXT, of at most 125 bytes, as a message to every open WebSocket, like a chat server
//	die=1       exit without responding
//	hash=1      record the SHA-256 and length of the body instead of the body, and a "body" line when reading
//	            starts; wait every= ms before each MiB
//
// A path that ends in /slashed is redirected to the same path with a trailing slash. After a WebSocket upgrade,
// all received bytes are echoed until the caller disconnects.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Line is one line of the record file.
//
// Phase names the event. For the process it is "listen" (URI is the address listened on), "term" (it received
// a termination signal) or "gone" (it exits). For a request it is "body" (reading of the body begins),
// "start" or "end" (Aborted means that the caller disconnected first). Seq numbers the requests of one
// process, and AtMs is the Unix time in milliseconds.
type Line struct {
	Phase   string
	AtMs    int64
	Replica string
	PID     int
	Method  string      `json:",omitempty"`
	URI     string      `json:",omitempty"`
	Header  http.Header `json:",omitempty"`
	Remote  string      `json:",omitempty"`
	Body    string      `json:",omitempty"`
	Seq     int         `json:",omitempty"`
	Aborted bool        `json:",omitempty"`
	// OpenWebSockets counts, for "term", the upgraded connections that were still open.
	OpenWebSockets int `json:",omitempty"`
}

type recorder struct {
	mu                   sync.Mutex
	file                 *os.File        // guarded by mu
	lastSeq              int             // guarded by mu
	seenKeys             map[string]bool // guarded by mu; the key= values of requests that had first=
	replicaIndex         string
	webSockets           sync.Map      // the keys are the upgraded connections
	relayMu              sync.Mutex    // keeps a relayed message from overtaking the response to an upgrade
	routesReadyAt        time.Time     // when paths other than /health start to work
	concurrencySemaphore chan struct{} // enforces the concurrency limit $TAKES; nil means no limit
}

func (r *recorder) appendLine(line Line) {
	line.AtMs, line.PID, line.Replica = time.Now().UnixMilli(), os.Getpid(), r.replicaIndex
	raw, err := json.Marshal(line)
	if err != nil {
		log.Fatal(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.file.Write(append(raw, '\n')); err != nil {
		log.Fatal(err)
	}
}

func (r *recorder) nextSeq() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastSeq++
	return r.lastSeq
}

func (r *recorder) isFirstRequest(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasSeen := r.seenKeys[key]
	r.seenKeys[key] = true
	return !wasSeen
}

// awaitFile returns when the file exists, or at once if path is empty. It also returns when the directory has been
// removed, so that a test that ends early leaves no call to drain.
func awaitFile(ctx context.Context, path string) {
	for path != "" && ctx.Err() == nil {
		if _, err := os.Stat(path); err == nil {
			return
		}
		if _, err := os.Stat(filepath.Dir(path)); errors.Is(err, os.ErrNotExist) {
			return
		}
		<-time.After(20 * time.Millisecond)
	}
}

// statusOfCall returns the status of a request for url, or 200 if url is empty.
func statusOfCall(url string) int {
	if url == "" {
		return http.StatusOK
	}
	response, err := http.Get(url)
	if err != nil {
		return http.StatusBadGateway
	}
	_ = response.Body.Close()
	return response.StatusCode
}

func (r *recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	routesAreReady := !time.Now().Before(r.routesReadyAt)
	if req.URL.Path == "/health" {
		w.WriteHeader(http.StatusOK)
		fmt.Fprintln(w, map[bool]string{true: "routes are up", false: "starting"}[routesAreReady])
		return
	}
	if !routesAreReady {
		http.NotFound(w, req)
		return
	}
	if r.concurrencySemaphore != nil {
		select {
		case r.concurrencySemaphore <- struct{}{}:
			defer func() { <-r.concurrencySemaphore }()
		default:
			busyStatus, _ := strconv.Atoi(os.Getenv("BUSY"))
			if retryAfter := os.Getenv("AFTER"); retryAfter != "" {
				w.Header().Set("Retry-After", retryAfter)
			}
			w.WriteHeader(busyStatus)
			return
		}
	}
	if req.Header.Get("Upgrade") == "websocket" {
		r.echoWebSocket(w, req)
		return
	}
	body, err := r.readBody(req)
	line := Line{
		Phase:  "start",
		Method: req.Method,
		URI:    req.RequestURI,
		Header: req.Header,
		Remote: req.RemoteAddr,
		Body:   string(body),
		Seq:    r.nextSeq(),
	}
	r.appendLine(line)
	endLine := Line{Phase: "end", Seq: line.Seq, URI: req.RequestURI, Aborted: err != nil}
	defer func() { r.appendLine(endLine) }()
	query := req.URL.Query()
	if query.Has("relay") {
		r.relay(query.Get("relay"))
	}
	awaitFile(req.Context(), query.Get("until"))
	if query.Has("until") && req.Context().Err() != nil {
		endLine.Aborted = true
		return
	}
	delayMs, _ := strconv.Atoi(query.Get("ms"))
	select {
	case <-time.After(time.Duration(delayMs) * time.Millisecond):
	case <-req.Context().Done():
		endLine.Aborted = true
		return
	}
	if query.Get("die") != "" {
		os.Exit(3) // simulate a request that crashes the function: no response and no "end" line
	}
	status := statusOfCall(query.Get("fetch"))
	if requestedStatus, err := strconv.Atoi(query.Get("status")); err == nil {
		status = requestedStatus
	}
	if firstRequestStatus, err := strconv.Atoi(query.Get("first")); err == nil && r.isFirstRequest(query.Get("key")) {
		status = firstRequestStatus
		if retryAfter := query.Get("after"); retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
	}
	if n, err := strconv.Atoi(query.Get("bytes")); err == nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.WriteHeader(status)
		_, _ = w.Write(bytes.Repeat([]byte{'x'}, n))
		return
	}
	if n, err := strconv.Atoi(query.Get("stream")); err == nil {
		intervalMs, _ := strconv.Atoi(query.Get("every"))
		flusher := http.NewResponseController(w)
		for i := range n {
			if _, err := fmt.Fprintf(w, "data: %d\n\n", i); err != nil || flusher.Flush() != nil {
				endLine.Aborted = true
				return
			}
			select {
			case <-time.After(time.Duration(max(intervalMs, 1)) * time.Millisecond):
			case <-req.Context().Done():
				endLine.Aborted = true
				return
			}
		}
		return
	}
	if location := query.Get("location"); location != "" {
		w.Header().Set("Location", location)
	}
	if strings.HasSuffix(req.URL.Path, "/slashed") {
		w.Header().Set("Location", req.URL.Path+"/?"+req.URL.RawQuery)
		status = http.StatusPermanentRedirect
	}
	w.Header().Set("X-Replica", r.replicaIndex)
	// Behave like an application with sticky sessions: put this replica's index in the session header, unless
	// the caller's session belongs to another replica.
	if session := req.Header.Get("X-Session"); session == "" || session == r.replicaIndex {
		w.Header().Set("X-Session", r.replicaIndex)
	}
	w.WriteHeader(status)
	fmt.Fprintf(w, "%s %d\n", r.replicaIndex, line.Seq)
}

// echoWebSocket upgrades the connection and echoes all bytes. The connection breaks when the process exits.
func (r *recorder) echoWebSocket(w http.ResponseWriter, req *http.Request) {
	line := Line{Phase: "start", Method: req.Method, URI: req.RequestURI, Seq: r.nextSeq()}
	r.appendLine(line)
	defer func() { r.appendLine(Line{Phase: "end", URI: line.URI, Seq: line.Seq}) }()
	conn, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	r.relayMu.Lock()
	r.webSockets.Store(conn, nil)
	defer r.webSockets.Delete(conn)
	fmt.Fprintf(conn,
		"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nX-Replica: %s\r\n\r\n",
		r.replicaIndex)
	r.relayMu.Unlock()
	_, _ = io.Copy(conn, rw)
}

// readBody reads the request body and returns what is to be recorded: the body, or with hash=1 its digest.
func (r *recorder) readBody(req *http.Request) ([]byte, error) {
	query := req.URL.Query()
	if query.Get("hash") == "" {
		return io.ReadAll(req.Body)
	}
	r.appendLine(Line{Phase: "body", URI: req.RequestURI, Header: req.Header})
	intervalMs, _ := strconv.Atoi(query.Get("every"))
	sum, size := sha256.New(), int64(0)
	for {
		select {
		case <-time.After(time.Duration(intervalMs) * time.Millisecond):
		case <-req.Context().Done():
		}
		n, err := io.CopyN(sum, req.Body, 1<<20)
		size += n
		if errors.Is(err, io.EOF) {
			return fmt.Appendf(nil, "%x %d", sum.Sum(nil), size), nil
		}
		if err != nil {
			return fmt.Appendf(nil, "broken off after %d", size), err
		}
	}
}

// allocateResidentMemory allocates memory outside the Go heap, so that neither the garbage collector nor the race
// detector adds overhead to it.
func allocateResidentMemory(megabytes string) {
	if n, _ := strconv.Atoi(megabytes); n > 0 {
		const flags = syscall.MAP_ANON | syscall.MAP_PRIVATE
		memory, err := syscall.Mmap(-1, 0, n*1e6, syscall.PROT_READ|syscall.PROT_WRITE, flags)
		if err != nil {
			log.Fatal(err)
		}
		for i := 0; i < len(memory); i += os.Getpagesize() {
			memory[i] = 1
		}
	}
}

// lockUntilExit takes an exclusive lock on a file, as a model server takes a GPU.
func (r *recorder) lockUntilExit(path string) {
	fd, err := syscall.Open(path, syscall.O_CREAT|syscall.O_RDWR, 0o600) // an os.File would be closed when collected
	if err != nil {
		log.Fatal(err)
	}
	if err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		r.appendLine(Line{Phase: "contended"})
		log.Fatalf("locking %s: %v", path, err)
	}
	r.appendLine(Line{Phase: "locked"})
}

func main() {
	allocateResidentMemory(os.Getenv("HOLD_MB"))
	file, err := os.OpenFile(os.Getenv("RECORD"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	r := &recorder{seenKeys: map[string]bool{}, file: file, replicaIndex: os.Getenv("SLIMFAAS_REPLICA_INDEX")}
	if path := os.Getenv("LOCK_FILE"); path != "" {
		r.lockUntilExit(path)
	}
	awaitFile(context.Background(), os.Getenv("START_UNTIL"))
	if delayMs, err := strconv.Atoi(os.Getenv("START_DELAY_MS")); err == nil {
		time.Sleep(time.Duration(delayMs) * time.Millisecond)
	}
	if delayMs, err := strconv.Atoi(os.Getenv("ROUTES_DELAY_MS")); err == nil {
		r.routesReadyAt = time.Now().Add(time.Duration(delayMs) * time.Millisecond)
	}
	if capacity, err := strconv.Atoi(os.Getenv("TAKES")); err == nil {
		r.concurrencySemaphore = make(chan struct{}, capacity)
	}
	server := &http.Server{
		Addr:              net.JoinHostPort(cmp.Or(os.Getenv("HOST"), "127.0.0.1"), os.Getenv("PORT")),
		Handler:           r,
		ReadHeaderTimeout: 5 * time.Second,
	}
	if greeting := os.Getenv("TCP_GREETING"); greeting != "" {
		serveTCPEcho(server.Addr, greeting)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	shutdownDone := make(chan struct{})
	go func() {
		defer close(shutdownDone)
		<-ctx.Done()
		if os.Getenv("RECORD_END") != "" {
			r.appendLine(Line{Phase: "term", OpenWebSockets: r.countOpenWebSockets()})
		}
		shutdownCtx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		_ = server.Shutdown(shutdownCtx)
	}()
	listener, err := net.Listen("tcp", server.Addr)
	if err != nil {
		log.Fatal(err)
	}
	r.appendLine(Line{Phase: "listen", URI: "http://" + server.Addr})
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
	<-shutdownDone
	if os.Getenv("RECORD_END") != "" {
		r.appendLine(Line{Phase: "gone"})
	}
}
