// Command reader is the function in the queue benchmarks. It records how long each call took to reach it. A request
// body starts with the time at which it was sent, in big-endian Unix nanoseconds.
//
//	POST /        records a call
//	GET  /stats   returns and clears the records: {"Reads":[{"AtNs":…,"TookNs":…}]}
//
// The variable TAKES delays each response. If READY_FILE is set, the health check fails until that file exists.
package main

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// Read records when a call was read (Unix nanoseconds) and how long after it was sent.
type Read struct{ AtNs, TookNs int64 }

type reader struct {
	callDuration time.Duration
	readyFile    string
	mu           sync.Mutex
	reads        []Read // guarded by mu
}

func (r *reader) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.Method == http.MethodPost {
		body, err := io.ReadAll(req.Body)
		now := time.Now().UnixNano()
		if err != nil || len(body) < 8 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		sent := int64(binary.BigEndian.Uint64(body))
		r.mu.Lock()
		r.reads = append(r.reads, Read{now, now - sent})
		r.mu.Unlock()
		select {
		case <-time.After(r.callDuration):
		case <-req.Context().Done():
		}
		return
	}
	if req.URL.Path != "/stats" { // any other path is the health check
		if r.readyFile != "" {
			if _, err := os.Stat(r.readyFile); err != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}
		return
	}
	r.mu.Lock()
	reads := r.reads
	r.reads = nil
	r.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(struct{ Reads []Read }{reads}); err != nil {
		log.Print(err)
	}
}

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	callDuration, err := time.ParseDuration(cmp.Or(os.Getenv("TAKES"), "0s"))
	if err != nil {
		log.Fatal("TAKES: ", err)
	}
	handler := &reader{callDuration: callDuration, readyFile: os.Getenv("READY_FILE")}
	s := &http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	go func() {
		<-signals
		_ = s.Close()
	}()
	if err := s.ListenAndServe(); err != http.ErrServerClosed {
		log.Fatal(err)
	}
}
