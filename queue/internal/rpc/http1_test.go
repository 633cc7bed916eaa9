package rpc

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A download keeps a deleted file from being freed, so an edge that hangs must not keep it open forever.
func TestResponseToHungHTTP1ClientEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, hungClient := net.Pipe()
		defer hungClient.Close()
		var err error
		handler := withHTTP1(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, err = w.Write(make([]byte, wire.PartSize))
		}))
		startedAt := time.Now()
		handler.ServeHTTP(http1.NewResponseWriter(conn, &atomic.Bool{}), httptest.NewRequest(http.MethodPost, "/", nil))
		if elapsed := time.Since(startedAt); !errors.Is(err, os.ErrDeadlineExceeded) || elapsed != http1WriteTimeout {
			t.Errorf("Write() = %v after %v, want a timeout after %v", err, elapsed, http1WriteTimeout)
		}
	})
}
