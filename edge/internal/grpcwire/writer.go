package grpcwire

import (
	"net/http"

	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// Writer is the http.ResponseWriter of a gRPC call. It sends a problem as a Trailers-Only response. The protocol
// requires the HTTP status 200 for that, and many clients ignore grpc-status otherwise. Other responses pass unchanged.
type Writer struct {
	http.ResponseWriter
	hasProblem bool
}

var _ problem.Renderer = (*Writer)(nil)

// RenderProblem implements problem.Renderer.
func (w *Writer) RenderProblem(p problem.Problem, header http.Header) (body []byte, ok bool) {
	w.hasProblem = true
	header.Set("Content-Type", ContentType)
	SetStatus(header, "", p)
	return nil, true
}

// WriteHeader implements http.ResponseWriter.
func (w *Writer) WriteHeader(status int) {
	if w.hasProblem {
		status = http.StatusOK
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w *Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }
