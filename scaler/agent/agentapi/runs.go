package agentapi

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Runs is the backend of the job routes. It is implemented by an agent. Its methods must be safe for concurrent use
// and, except for Output, return immediately. They return the same errors as Backend.
type Runs interface {
	// StartRun starts a run, or returns the existing run with the same name.
	StartRun(request wire.LocalRunStart) (wire.LocalRun, error)
	// DropRun stops a run if it is still running, and removes its record. It succeeds if the run does not
	// exist. epoch is the leadership term of the requesting scaler.
	DropRun(name string, epoch uint64) error
	// WatchRuns starts a watch of jobs and runs, and UnwatchRuns ends it.
	WatchRuns() *Watcher
	UnwatchRuns(watcher *Watcher)
	// CopyRunLog writes a run's output to w. With options.Follow, it goes on streaming until the run ends or ctx is
	// done.
	CopyRunLog(ctx context.Context, w io.Writer, name string, options logquery.Options) error
}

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
	mux.HandleFunc("GET "+wire.LocalPathRunOutput, s.outputHandler(s.writeRunOutput))
}

// writeError responds with err. The API uses wire.LocalScaled as the body of every error response.
func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	s.opts.Log.Debug("request rejected", "path", r.URL.Path, "err", err)
	writeJSON(w, statusCode(err), wire.LocalScaled{Error: err.Error()})
}
