// Package localapi is both ends of the API in shared/wire/local.go: watch, scale, wake and status over a unix socket. Whoever
// owns the functions of one machine serves it: bin/local for processes, `scaler docker-driver` for containers.
package localapi

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits of one request and of a watch.
const (
	maxBody    = 512 << 10 // a run with its arguments
	readWithin = 5 * time.Second
	sendWithin = 5 * time.Second // one event to one watcher
	pingEvery  = 2 * time.Second
)

// Reasons why a Backend changes nothing. Each has a status of its own.
var (
	ErrUnknown  = errors.New("no such function")                  // 404
	ErrEpoch    = errors.New("an epoch above this one was seen")  // 412
	ErrConflict = errors.New("the workload has another revision") // 409
	ErrRuns     = errors.New("runs already")                      // 409
	ErrInvalid  = errors.New("cannot be asked for")               // 400
	ErrStopping = errors.New("the supervisor is stopping")        // 503
)

// Backend runs the functions. Its methods are called from many goroutines, and all but Output do not wait for what they set off.
type Backend interface {
	// Scale sets a number of replicas under an epoch and a revision. The state there is now goes with an error, too.
	Scale(request wire.LocalScale) (wire.LocalScaled, error)
	// Wake raises 0 to ReplicasAtStart, at least 1. A function that has replicas already is a success.
	Wake(request wire.LocalWake) (wire.LocalScaled, error)
	// Status lists everything there is.
	Status() ([]wire.LocalComponent, []wire.LocalWorkload)
	// Watch begins a watch, Unwatch ends it.
	Watch() *Watcher
	Unwatch(watcher *Watcher)
	// Revision is that of the last event.
	Revision() uint64
	// Output is as that of Runs, of a replica. An empty name means the newest replica that there is or was.
	Output(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error
}

// Watcher receives events as lines of JSON. Package ledger makes watchers.
type Watcher struct {
	// First is the state at the start of the watch, ending with `synced`.
	First [][]byte
	// Next carries the later changes. The channel is closed when the watcher was too slow, or the watch has ended.
	Next chan []byte
}

// Options of a Server. All are required but Runs, Joins, Consumers, Restart and URL.
type Options struct {
	Backend Backend
	Runs    Runs   // nil: jobs are not run here
	Joins   Joins  // nil: nobody can bring anything
	Token   string // what callers must present
	Name    string // of the stack, told in its status
	URL     string // of the stack's entry, told in its status; empty: the backend does not know it
	Log     *slog.Logger

	// Consumers lists what is to be measured now. Nil: nothing is measured here.
	Consumers func(ctx context.Context) []Consumer
	// Restart serves wire.LocalPathRestart, and returns the errors of Backend. If it is nil, the route is absent.
	Restart func(request wire.LocalRestart) error
}

// Server is the API.
type Server struct {
	o     Options
	http  *http.Server
	meter meter
}

// New makes a server.
func New(o Options) *Server {
	s := &Server{o: o}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+wire.LocalPathWatch, s.watch(o.Backend.Watch, o.Backend.Unwatch))
	mux.HandleFunc("POST "+wire.LocalPathScale, func(w http.ResponseWriter, r *http.Request) {
		change(s, func(asked wire.LocalScale) (wire.LocalScaled, error) {
			asked.End = r.URL.Query().Get("end") == "true"
			return o.Backend.Scale(asked)
		})(w, r)
	})
	mux.HandleFunc("POST "+wire.LocalPathWake, change(s, o.Backend.Wake))
	mux.HandleFunc("GET "+wire.LocalPathStatus, s.status)
	mux.HandleFunc("GET "+wire.LocalPathOutput, s.output(func(r *http.Request, w io.Writer, lines int, follow bool) error {
		return o.Backend.Output(r.Context(), w, r.FormValue("function"), r.FormValue("replica"), lines, follow)
	}))
	if o.Runs != nil {
		s.handleRuns(mux)
	}
	if o.Consumers != nil {
		mux.HandleFunc("GET "+wire.LocalPathUsage, s.usage)
	}
	if o.Restart != nil {
		mux.HandleFunc("POST "+wire.LocalPathRestart, change(s, func(request wire.LocalRestart) (wire.LocalScaled, error) {
			return wire.LocalScaled{}, o.Restart(request)
		}))
	}
	if o.Joins != nil {
		mux.HandleFunc("POST "+wire.LocalPathJoin, s.join)
	}
	s.http = &http.Server{
		Handler: s.authorized(mux), ReadHeaderTimeout: readWithin, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug),
	}
	return s
}

// Run serves until ctx ends; then watches are cut.
func (s *Server) Run(ctx context.Context, listener net.Listener) error {
	s.http.BaseContext = func(net.Listener) context.Context { return ctx }
	stop := context.AfterFunc(ctx, func() { _ = s.http.Close() }) // its listener may be closed already
	defer stop()
	if err := s.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serving the supervisor's API: %w", err)
	}
	return nil
}

func (s *Server) authorized(next http.Handler) http.Handler {
	want := []byte("Bearer " + s.o.Token)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), want) != 1 {
			answer(w, http.StatusUnauthorized, wire.LocalScaled{Error: "the token is missing or wrong"})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// change decodes a request, applies it and answers with the state there is now.
func change[T any](s *Server, apply func(T) (wire.LocalScaled, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request T
		if !s.read(w, r, &request) {
			return
		}
		scaled, err := apply(request)
		if err != nil {
			scaled.Error = err.Error()
			s.o.Log.Debug("a request was refused", "path", r.URL.Path, "err", err)
		}
		answer(w, code(err), scaled)
	}
}

// read decodes the body of a request; false: it could not, and the caller has been told.
func (s *Server) read(w http.ResponseWriter, r *http.Request, into any) bool {
	// Not the server's ReadTimeout: that would end watches too.
	if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(readWithin)); err != nil {
		s.o.Log.Error("a read deadline cannot be set", "err", err)
	}
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		answer(w, http.StatusBadRequest, wire.LocalScaled{Error: "the body is not what it must be: " + err.Error()})
		return false
	}
	return true
}

// code is the status of a refusal.
func code(err error) int {
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, ErrUnknown):
		return http.StatusNotFound
	case errors.Is(err, ErrEpoch):
		return http.StatusPreconditionFailed
	case errors.Is(err, ErrConflict), errors.Is(err, ErrRuns):
		return http.StatusConflict
	case errors.Is(err, ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, ErrStopping):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

func (s *Server) status(w http.ResponseWriter, _ *http.Request) {
	components, workloads := s.o.Backend.Status()
	answer(w, http.StatusOK, wire.LocalStatus{
		Name: s.o.Name, URL: s.o.URL, Components: append([]wire.LocalComponent{}, components...),
		Workloads: append([]wire.LocalWorkload{}, workloads...),
	})
}

func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // a caller that has gone needs no answer
}

// watch sends the state and then every change, one line each, until the caller goes, falls behind, or the server ends.
func (s *Server) watch(begin func() *Watcher, end func(*Watcher)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		watcher := begin()
		defer end(watcher)
		s.send(w, r, watcher)
	}
}

func (s *Server) send(w http.ResponseWriter, r *http.Request, watcher *Watcher) {
	control := http.NewResponseController(w)
	send := func(lines ...[]byte) error {
		if err := control.SetWriteDeadline(time.Now().Add(sendWithin)); err != nil {
			return fmt.Errorf("setting the deadline: %w", err)
		}
		if _, err := io.Copy(w, bytes.NewReader(bytes.Join(lines, nil))); err != nil {
			return fmt.Errorf("writing to a watcher: %w", err)
		}
		return control.Flush()
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	if send(watcher.First...) != nil {
		return
	}
	watcher.First = nil
	quiet := time.NewTimer(pingEvery)
	defer quiet.Stop()
	for {
		var line []byte
		select {
		case <-r.Context().Done():
			return
		case next, open := <-watcher.Next:
			if !open {
				return
			}
			line = next
		case <-quiet.C:
			line = ping(s.o.Backend.Revision())
		}
		if send(line) != nil {
			return
		}
		quiet.Reset(time.Until(notify.Due(pingEvery)))
	}
}

// ping is the line that says nothing but that the watch lives.
func ping(revision uint64) []byte {
	return fmt.Appendf(nil, `{"type":%q,"revision":%d}`+"\n", wire.LocalEventPing, revision)
}
