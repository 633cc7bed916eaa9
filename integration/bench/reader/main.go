// Command reader is the HTTP server to which the queue benchmarks deliver async calls. It records their
// latency. A request body starts with the time at which it was sent, in big-endian Unix nanoseconds.
//
//	POST /        records a call
//	GET  /stats   returns and clears the records: {"Reads":[{"AtNs":…,"TookNs":…}]}
//
// The environment variable TAKES is a duration, such as 10ms, by which the response to each call is delayed.
// If READY_FILE is set, the health check fails until that file exists.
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

// Delivery records the arrival of one call. AtNs is when it arrived, in Unix nanoseconds, and TookNs is its
// latency in nanoseconds, from being sent to arriving here.
type Delivery struct{ AtNs, TookNs int64 }

type deliveryRecorder struct {
	responseDelay time.Duration
	readyFile     string
	mu            sync.Mutex
	deliveries    []Delivery // guarded by mu
}

func (r *deliveryRecorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.Method == http.MethodPost {
		body, err := io.ReadAll(req.Body)
		receivedAtNs := time.Now().UnixNano()
		if err != nil || len(body) < 8 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		sentAtNs := int64(binary.BigEndian.Uint64(body))
		r.mu.Lock()
		r.deliveries = append(r.deliveries, Delivery{receivedAtNs, receivedAtNs - sentAtNs})
		r.mu.Unlock()
		select {
		case <-time.After(r.responseDelay):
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
	deliveries := r.deliveries
	r.deliveries = nil
	r.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(struct{ Reads []Delivery }{deliveries}); err != nil {
		log.Print(err)
	}
}

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	responseDelay, err := time.ParseDuration(cmp.Or(os.Getenv("TAKES"), "0s"))
	if err != nil {
		log.Fatal("TAKES: ", err)
	}
	handler := &deliveryRecorder{responseDelay: responseDelay, readyFile: os.Getenv("READY_FILE")}
	s := &http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	go func() {
		<-signals
		_ = s.Close()
	}()
	if err := s.ListenAndServe(); err != http.ErrServerClosed {
		log.Fatal(err)
	}
}
