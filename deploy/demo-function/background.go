package main

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// computeInBackground uses the CPU for the given time without a request, like an application that builds an index.
// The returned handler reports that work at /work, and passes other requests to next.
func computeInBackground(ctx context.Context, duration time.Duration, next http.Handler) http.Handler {
	if duration <= 0 {
		return next
	}
	var active atomic.Int32
	active.Store(1)
	go func() {
		const slice = 10 * time.Millisecond
		for end := time.Now().Add(duration); time.Now().Before(end); {
			for sliceEnd := time.Now().Add(slice); time.Now().Before(sliceEnd); {
				continue
			}
			if sleep(ctx, 3*slice) != nil { // leaves three quarters of the core to others
				return
			}
		}
		fmt.Println("background work finished")
		active.Store(0)
	}()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/work" {
			next.ServeHTTP(w, r)
			return
		}
		fmt.Fprintf(w, `{"active":%d}`, active.Load())
	})
}
