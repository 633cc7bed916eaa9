package localapi

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Runs is the backend of the job routes. It is implemented by an agent, the process that executes jobs on one
// machine; a run is one execution. Its methods must be safe for concurrent use and, except for Output, return
// immediately. They return the same errors as Backend.
type Runs interface {
	// StartRun starts a run, or returns the existing run with the same name.
	StartRun(request wire.LocalRunStart) (wire.LocalRun, error)
	// DropRun stops a run if it is still running, and removes its record. It succeeds if the run does not
	// exist. epoch is the leadership term of the requesting scaler.
	DropRun(name string, epoch uint64) error
	// WatchRuns starts a watch of jobs and runs, and UnwatchRuns ends it.
	WatchRuns() *Watcher
	UnwatchRuns(watcher *Watcher)
	// Output writes the last lines of a run's output to w. If follow is true, it goes on streaming until the
	// run ends or ctx is done.
	Output(ctx context.Context, w io.Writer, name string, tailLines int, follow bool) error
}

// maxTailLines is the largest value of the tail parameter.
const maxTailLines = 10_000

func (s *Server) registerRunRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET "+wire.LocalPathRuns, s.watchHandler(s.opts.Runs.WatchRuns, s.opts.Runs.UnwatchRuns))
	mux.HandleFunc("POST "+wire.LocalPathRuns, func(w http.ResponseWriter, r *http.Request) {
		var request wire.LocalRunStart
		if !s.decodeRequest(w, r, &request) {
			return
		}
		run, err := s.opts.Runs.StartRun(request)
		if err != nil {
			s.writeError(w, r, err)
			return
		}
		writeJSON(w, http.StatusOK, run)
	})
	mux.HandleFunc("DELETE "+wire.LocalPathRun, func(w http.ResponseWriter, r *http.Request) {
		epoch, err := strconv.ParseUint(r.FormValue("epoch"), 10, 64)
		if err != nil {
			writeJSON(w, http.StatusBadRequest, wire.LocalScaled{Error: "epoch is missing or not a number"})
			return
		}
		if err := s.opts.Runs.DropRun(r.PathValue("name"), epoch); err != nil {
			s.writeError(w, r, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("GET "+wire.LocalPathRunOutput, s.outputHandler(func(
		r *http.Request, w io.Writer, tailLines int, follow bool,
	) error {
		return s.opts.Runs.Output(r.Context(), w, r.PathValue("name"), tailLines, follow)
	}))
}

// outputHandler returns a handler that streams the log lines that writeOutput writes.
func (s *Server) outputHandler(
	writeOutput func(r *http.Request, w io.Writer, tailLines int, follow bool) error,
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		tailLines, err := strconv.Atoi(r.FormValue("tail"))
		if err != nil || tailLines < 0 || tailLines > maxTailLines {
			writeJSON(w, http.StatusBadRequest, wire.LocalScaled{
				Error: "tail must be a number from 0 to " + strconv.Itoa(maxTailLines),
			})
			return
		}
		out := &flushWriter{w: w, controller: http.NewResponseController(w)}
		err = writeOutput(r, out, tailLines, r.FormValue("follow") == "true")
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

// writeError responds with err. The API uses wire.LocalScaled as the body of every error response.
func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	s.opts.Log.Debug("request rejected", "path", r.URL.Path, "err", err)
	writeJSON(w, statusCode(err), wire.LocalScaled{Error: err.Error()})
}
