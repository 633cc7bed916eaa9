// Package agentapi implements the server and the client of the agent API, whose messages are defined in
// shared/wire/local.go. Over a Unix socket, a scaler uses it to watch, scale and wake functions and to run
// jobs. wire.LocalScaled is the response to a scale request, and also the body of every error response.
//
// An agent is the process that starts the replicas on one machine: the local supervisor for processes, or `scaler
// docker-driver` for containers. An epoch numbers the terms of leading scalers, so that an agent can reject a deposed
// leader. A revision numbers an agent's events; a request can name one so that it applies only if nothing has changed
// since. A stack is the set of functions and SlimFaas components that one agent runs.
package agentapi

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

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits for requests and watches.
const (
	maxBodyBytes = 512 << 10 // enough for a run with its arguments
	readTimeout  = 5 * time.Second
	writeTimeout = 5 * time.Second // for each write of a streamed response
	// pingInterval is the longest time for which a watch stays without an event.
	pingInterval = 2 * time.Second
)

// Errors with which a Backend rejects a request. The comments give the resulting HTTP status. ErrStaleEpoch
// means that the request comes from a deposed leader, and ErrConflict that the function has changed since the
// revision that the request names.
var (
	ErrUnknownFunction = errors.New("no such function")                  // 404
	ErrStaleEpoch      = errors.New("a newer epoch has been seen")       // 412
	ErrConflict        = errors.New("the workload has another revision") // 409
	ErrAlreadyRunning  = errors.New("is already running")                // 409
	ErrInvalid         = errors.New("invalid request")                   // 400
	ErrStopping        = errors.New("the supervisor is stopping")        // 503
)

// Backend runs the functions. Its methods must be safe for concurrent use. Except for Output, they return
// without waiting for the work that they start.
type Backend interface {
	// Scale sets the replica count if the request's epoch and revision are current. It returns the current
	// state even with an error.
	Scale(request wire.LocalScale) (wire.LocalScaled, error)
	// Wake scales a function from 0 to ReplicasAtStart, and to at least 1. It succeeds if the function
	// already has replicas.
	Wake(request wire.LocalWake) (wire.LocalScaled, error)
	// Status lists all components and functions.
	Status() ([]wire.LocalComponent, []wire.LocalWorkload)
	// Watch starts a watch, and Unwatch ends it.
	Watch() *Watcher
	Unwatch(watcher *Watcher)
	// Revision returns the revision of the last event.
	Revision() uint64
	// CopyReplicaLog writes a replica's output to w, and keeps streaming with options.Follow. An empty replica name
	// selects the newest one, even if it has exited.
	CopyReplicaLog(ctx context.Context, w io.Writer, function, replica string, options logquery.Options) error
}

// Watcher receives events as lines of JSON. Watchers are created by a Feed or by package agentstate.
type Watcher struct {
	// First holds the state at the start of the watch, and ends with a `synced` event.
	First [][]byte
	// Next carries the later changes. The channel is closed when the watcher was too slow, or the watch has ended.
	Next chan []byte
}

// Options configures a Server. Backend, Token, Name and Log are required.
type Options struct {
	Backend Backend
	Runs    Runs   // nil if this agent runs no jobs
	Joins   Joins  // lets clients add apps to the running stack; nil if that is not supported
	Token   string // the bearer token that callers must present
	Name    string // the stack's name, reported in its status
	URL     string // the stack's entry URL, reported in its status; empty if unknown
	Log     *slog.Logger

	// Consumers lists the processes whose resource usage is measured. If it is nil, the usage route is
	// absent.
	Consumers func(ctx context.Context) []Consumer
	// Restart handles a request to restart a function or another process of the stack, and returns the same
	// errors as Backend. If it is nil, the route is absent.
	Restart func(request wire.LocalRestart) error
	// Reload replaces the functions of a join, and returns the same errors as Backend. If it is nil, the route is absent.
	Reload func(ctx context.Context, request wire.LocalReload) (wire.LocalJoined, error)
	// EndUserStop lets wakes start a function that its user has stopped. If it is nil, the route is absent.
	EndUserStop func(request wire.LocalOperatorWake) error
	// InternalGroups serves wire.LocalPathInternalGroups. If it is nil, the route is absent.
	InternalGroups func() []int
	// Sessions returns wire.LocalStatus.Sessions. It may be nil.
	Sessions func() []string
}

// Server serves the agent API.
type Server struct {
	opts       Options
	http       *http.Server
	usageMeter usageMeter
}

// New returns a server with the given options.
func New(o Options) *Server {
	s := &Server{opts: o}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+wire.LocalPathWatch, s.watchHandler(o.Backend.Watch, o.Backend.Unwatch))
	mux.HandleFunc("POST "+wire.LocalPathScale, func(w http.ResponseWriter, r *http.Request) {
		newMutationHandler(s, func(request wire.LocalScale) (wire.LocalScaled, error) {
			// End asks for removed replicas to be terminated, even those that would normally only be paused.
			request.End = r.URL.Query().Get("end") == "true"
			return o.Backend.Scale(request)
		})(w, r)
	})
	mux.HandleFunc("POST "+wire.LocalPathWake, newMutationHandler(s, o.Backend.Wake))
	mux.HandleFunc("GET "+wire.LocalPathStatus, s.handleStatus)
	mux.HandleFunc("GET "+wire.LocalPathOutput, s.outputHandler(s.writeReplicaOutput))
	if o.Runs != nil {
		s.registerRunRoutes(mux)
	}
	if o.Consumers != nil {
		mux.HandleFunc("GET "+wire.LocalPathUsage, s.handleUsage)
		mux.HandleFunc("GET "+wire.LocalPathCPUTime, s.handleCPUTime)
	}
	if o.Restart != nil {
		mux.HandleFunc("POST "+wire.LocalPathRestart, newMutationHandler(s, func(
			request wire.LocalRestart,
		) (wire.LocalScaled, error) {
			return wire.LocalScaled{}, o.Restart(request)
		}))
	}
	if names, ok := o.Backend.(Names); ok {
		s.registerNameRoutes(mux, names)
	}
	if o.EndUserStop != nil {
		end := func(request wire.LocalOperatorWake) (wire.LocalScaled, error) {
			return wire.LocalScaled{}, o.EndUserStop(request)
		}
		mux.HandleFunc("POST "+wire.LocalPathEndUserStop, newMutationHandler(s, end))
	}
	if o.Reload != nil {
		mux.HandleFunc("POST "+wire.LocalPathReload, s.handleReload)
	}
	if o.Joins != nil {
		mux.HandleFunc("POST "+wire.LocalPathJoin, s.handleJoin)
	}
	root := http.NewServeMux()
	root.Handle("/", s.requireToken(mux))
	if o.InternalGroups != nil {
		root.HandleFunc("GET "+wire.LocalPathInternalGroups, func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, http.StatusOK, o.InternalGroups())
		})
	}
	s.http = &http.Server{
		Handler:           root,
		ReadHeaderTimeout: readTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug),
	}
	return s
}

// Run serves until ctx is done, and then closes all connections, including open watches.
func (s *Server) Run(ctx context.Context, listener net.Listener) error {
	s.http.BaseContext = func(net.Listener) context.Context { return ctx }
	stop := context.AfterFunc(ctx, func() { _ = s.http.Close() }) // its listener may be closed already
	defer stop()
	if err := s.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serving the supervisor's API: %w", err)
	}
	return nil
}

func (s *Server) requireToken(next http.Handler) http.Handler {
	expectedHeader := []byte("Bearer " + s.opts.Token)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), expectedHeader) != 1 {
			writeJSON(w, http.StatusUnauthorized, wire.LocalScaled{Error: "the token is missing or wrong"})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// newMutationHandler returns a handler that decodes a request, applies it, and responds with the resulting state.
func newMutationHandler[T any](s *Server, apply func(T) (wire.LocalScaled, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request T
		if !s.decodeRequest(w, r, &request) {
			return
		}
		response, err := apply(request)
		if err != nil {
			response.Error = err.Error()
			s.opts.Log.Debug("request rejected", "path", r.URL.Path, "err", err)
		}
		writeJSON(w, statusCode(err), response)
	}
}

// decodeRequest decodes the JSON body into target. If that fails, it responds with 400 and returns false.
func (s *Server) decodeRequest(w http.ResponseWriter, r *http.Request, target any) bool {
	// The server's ReadTimeout is not used, because it would also end watches.
	if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
		s.opts.Log.Error("failed to set read deadline", "err", err)
	}
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(target); err != nil {
		writeJSON(w, http.StatusBadRequest, wire.LocalScaled{Error: "invalid request body: " + err.Error()})
		return false
	}
	return true
}

// statusCode returns the HTTP status for an error from the Backend.
func statusCode(err error) int {
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, ErrUnknownFunction):
		return http.StatusNotFound
	case errors.Is(err, ErrStaleEpoch):
		return http.StatusPreconditionFailed
	case errors.Is(err, ErrConflict), errors.Is(err, ErrAlreadyRunning):
		return http.StatusConflict
	case errors.Is(err, ErrInvalid):
		return http.StatusBadRequest
	case errors.As(err, new(logquery.UnsupportedError)):
		return http.StatusNotImplemented
	case errors.Is(err, ErrStopping):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

func (s *Server) handleStatus(w http.ResponseWriter, _ *http.Request) {
	components, workloads := s.opts.Backend.Status()
	var sessions []string
	if s.opts.Sessions != nil {
		sessions = s.opts.Sessions()
	}
	writeJSON(w, http.StatusOK, wire.LocalStatus{
		Name:        s.opts.Name,
		URL:         s.opts.URL,
		Components:  append([]wire.LocalComponent{}, components...),
		Workloads:   append([]wire.LocalWorkload{}, workloads...),
		ChecksPorts: s.opts.Joins != nil,
		Sessions:    sessions,
	})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

// watchHandler returns a handler that streams the current state and then every change, one event per line,
// until the client disconnects or falls behind, or the server stops.
func (s *Server) watchHandler(startWatch func() *Watcher, stopWatch func(*Watcher)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		watcher := startWatch()
		defer stopWatch(watcher)
		s.streamEvents(w, r, watcher)
	}
}

func (s *Server) streamEvents(w http.ResponseWriter, r *http.Request, watcher *Watcher) {
	controller := http.NewResponseController(w)
	send := func(lines ...[]byte) error {
		if err := controller.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return fmt.Errorf("setting the deadline: %w", err)
		}
		if _, err := io.Copy(w, bytes.NewReader(bytes.Join(lines, nil))); err != nil {
			return fmt.Errorf("writing to a watcher: %w", err)
		}
		return controller.Flush()
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	if send(watcher.First...) != nil {
		return
	}
	watcher.First = nil
	pingTimer := time.NewTimer(pingInterval)
	defer pingTimer.Stop()
	for {
		var line []byte
		select {
		case <-r.Context().Done():
			return
		case next, isOpen := <-watcher.Next:
			if !isOpen {
				return
			}
			line = next
		case <-pingTimer.C:
			line = pingLine(s.opts.Backend.Revision())
		}
		if send(line) != nil {
			return
		}
		pingTimer.Reset(time.Until(notify.AlignedDeadline(pingInterval)))
	}
}

// pingLine returns the keep-alive event that is sent on an idle watch.
func pingLine(revision uint64) []byte {
	return fmt.Appendf(nil, `{"type":%q,"revision":%d}`+"\n", wire.LocalEventPing, revision)
}
