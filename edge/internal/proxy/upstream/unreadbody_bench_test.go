package upstream

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// BenchmarkUpload measures what the new connection after a large body costs, with the replica in the same process.
func BenchmarkUpload(b *testing.B) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
	}))
	defer server.Close()
	for _, size := range []int64{65 << 10, 1 << 20, 16 << 20} {
		for _, reuses := range []bool{true, false} {
			b.Run(fmt.Sprintf("%dKiB/reuse=%t", size>>10, reuses), func(b *testing.B) {
				pool := NewPool(Options{
					MaxIdlePerAddress:    1,
					IdleTimeout:          time.Hour,
					MaxHeaderBytes:       64 << 10,
					DiscardsUnreadBodies: reuses,
				})
				defer pool.Close()
				peer, body := Peer{Address: server.Listener.Addr().String()}, Body{Size: size, Bytes: make([]byte, size)}
				for b.Loop() {
					err := RoundTrip(b.Context(), pool, peer, ReuseAny, RequestHeader{Method: "POST", Host: "h"}, body,
						func(resp *http.Response) { io.Copy(io.Discard, resp.Body) })
					if err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
