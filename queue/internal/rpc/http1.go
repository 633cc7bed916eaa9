package rpc

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// http1WriteTimeout ends a response over HTTP/1.1 whose client has hung, which HTTP/2 notices by its pings. It is long
// because an edge reads a file only as fast as its caller does. An edge that is still alive resumes the download.
const http1WriteTimeout = 5 * time.Minute

// withHTTP1 adapts the RPCs that arrive over HTTP/1.1, as the short ones of edges do.
func withHTTP1(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 {
			if r.Header["Connect-Timeout-Ms"] != nil { // the RPC's context ends when its client stops waiting
				httpserver.IgnoreDisconnect(r)
			}
			w = http1Writer{w}
		}
		next.ServeHTTP(w, r)
	})
}

// http1Writer is a response writer whose writes have a timeout.
type http1Writer struct{ http.ResponseWriter }

func (w http1Writer) Write(p []byte) (int, error) {
	// The write reports a closed connection.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(http1WriteTimeout))
	return w.ResponseWriter.Write(p)
}

// Flush implements http.Flusher, which the RPC library requires and the server's fast path lacks.
func (w http1Writer) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write repeats the error
}

// Unwrap is for http.ResponseController.
func (w http1Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }
