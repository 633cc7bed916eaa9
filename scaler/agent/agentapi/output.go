package agentapi

import (
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (s *Server) writeReplicaOutput(r *http.Request, w io.Writer, options logquery.Options) error {
	return s.opts.Backend.CopyReplicaLog(r.Context(), w, r.FormValue("function"), r.FormValue("replica"), options)
}

func (s *Server) writeRunOutput(r *http.Request, w io.Writer, options logquery.Options) error {
	return s.opts.Runs.CopyRunLog(r.Context(), w, r.PathValue("name"), options)
}

// outputHandler returns a handler that streams the log lines that writeOutput writes.
func (s *Server) outputHandler(writeOutput func(*http.Request, io.Writer, logquery.Options) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		options, err := logquery.Parse(r.URL.Query(), time.Now())
		if err != nil {
			writeJSON(w, http.StatusBadRequest, wire.LocalScaled{Error: err.Error()})
			return
		}
		out := &flushWriter{w: w, controller: http.NewResponseController(w)}
		err = writeOutput(r, out, options)
		switch {
		case err != nil && !out.hasWritten:
			s.writeError(w, r, err)
		case err != nil:
			panic(http.ErrAbortHandler) // so the client sees that the output is incomplete
		case !out.hasWritten:
			w.WriteHeader(http.StatusOK) // there is no output
		}
	}
}

// flushWriter flushes each write to the client, and fails if the client stops reading.
type flushWriter struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	hasWritten bool
}

var _ logquery.RunStartsWriter = (*flushWriter)(nil)

func (f *flushWriter) SetRunStarts(starts *wire.RunStarts) {
	logquery.SetRunStartsHeader(f.w.Header(), starts)
}

func (f *flushWriter) Write(p []byte) (int, error) {
	if !f.hasWritten {
		f.hasWritten = true
		f.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	if err := f.controller.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	n, err := f.w.Write(p)
	if err == nil {
		err = f.controller.Flush()
	}
	return n, err
}
