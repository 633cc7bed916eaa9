// Package logapi serves the output of functions and job runs.
package logapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxMergedReplicas is the maximum number of replicas whose logs are merged into one response.
	maxMergedReplicas = 32
	// maxBufferedLineBytes is how many bytes of an unterminated line are buffered when logs are merged. Longer
	// lines are split.
	maxBufferedLineBytes = 16 << 10
	// logHeaderDelay is how long a followed log may be silent before the response header is sent anyway, to
	// tell the client that streaming has started.
	logHeaderDelay = time.Second
	// runPollInterval is the interval for polling a job run that has no output yet.
	runPollInterval = 250 * time.Millisecond
)

// Queue is the part of *queueclient.Client that the log routes use.
type Queue interface {
	// ReadLog copies the requested log to w.
	ReadLog(ctx context.Context, request *wire.ReadLogRequest, w io.Writer) error
	GetJobRun(context.Context, *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error)
}

// Routes serves the routes that stream the output of functions and of job runs (executions of a job).
type Routes struct {
	Queue       Queue
	ReaderSlots *quota.Pool   // limits concurrent readers
	Shutdown    chan struct{} // closed when the edge shuts down, which ends all streams
	Log         *slog.Logger

	api *httpapi.API
}

// Register registers the operator routes GET /logs/{function} and GET /job/{name}/{id}/logs.
func Register(api *httpapi.API, routes Routes) {
	routes.api = api
	api.Handle(route.Logs, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		routes.serve(w, r, info, func(ctx context.Context, params logQuery, out *logStream) error {
			return routes.streamFunctionLogs(ctx, info.Name, params, out)
		})
	})
	api.Handle(route.JobLogs, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		routes.serve(w, r, info, func(ctx context.Context, params logQuery, out *logStream) error {
			return routes.streamRunLogs(ctx, info.Name, info.Params[0], params, out)
		})
	})
}

// logQuery holds the query parameters of a log request.
type logQuery struct {
	replicaName string // empty for all current replicas; see also allReplicas
	logquery.Options
}

func parseLogQuery(query string) (params logQuery, err error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return params, errors.New("the query string is malformed")
	}
	params.replicaName = values.Get("replica")
	params.Options, err = logquery.Parse(values, time.Now())
	return params, err
}

// newReplicaLogRequest returns the request for the log of one replica.
func newReplicaLogRequest(function, replica string, options logquery.Options) *wire.ReadLogRequest {
	request := options.NewRequest()
	request.Function = function
	request.Replica = replica
	return request
}

// errLogSourceNotFound means that the function or job run does not exist.
var errLogSourceNotFound = errors.New("not found")

// serve parses the query and streams the output of read to the caller.
func (l Routes) serve(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo,
	read func(context.Context, logQuery, *logStream) error,
) {
	params, err := parseLogQuery(info.Query)
	if err != nil {
		httpapi.WriteBadRequest(w, err.Error()+".")
		return
	}
	if err := l.ReaderSlots.Take(info.QuotaKey(), 1); err != nil {
		httpapi.RefuseOverQuota(w, "requests that wait for something")
		return
	}
	defer l.ReaderSlots.Release(info.QuotaKey(), 1)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out := &logStream{w: w, controller: http.NewResponseController(w)}
	if params.Follow {
		headerTimer := time.AfterFunc(logHeaderDelay, out.flushHeader)
		defer headerTimer.Stop()
		handlerDone := make(chan struct{})
		defer close(handlerDone)
		go func() {
			select {
			case <-l.Shutdown:
				cancel()
			case <-handlerDone:
			}
		}()
	}
	err = read(ctx, params, out)
	if !out.closeAndCheckHeaderSent() {
		l.writeResultWithoutOutput(w, err)
		return
	}
	if err != nil && ctx.Err() == nil {
		if isUnsupported(err) { // too late for an error response
			fmt.Fprintf(out, "slimfaas: %v\n", err)
		}
		l.Log.Warn("log stream interrupted", "path", r.URL.Path, "err", err)
		panic(http.ErrAbortHandler) // aborting the response tells the client that the log is incomplete
	}
}

// writeResultWithoutOutput responds to a log request that ended before anything was sent. If err is nil, the
// response is an empty log.
func (l Routes) writeResultWithoutOutput(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		setLogHeaders(w)
		w.WriteHeader(http.StatusOK) // the log is empty
	case errors.Is(err, errLogSourceNotFound):
		httpapi.Refuse(w, validate.NotFound())
	case isUnsupported(err):
		problem.Write(w, problem.Problem{
			Status: http.StatusNotImplemented,
			Type:   "urn:slimfaas:log-times-unsupported",
			Title:  "Log timestamps not available",
			Detail: "Cannot read the log: " + err.Error() + ".",
		})
	case errors.Is(err, queueclient.ErrNoLog):
		problem.Write(w, problem.Problem{
			Status: http.StatusNotFound,
			Type:   "urn:slimfaas:no-output",
			Title:  "Log not found",
			Detail: err.Error() + ".",
		})
	case errors.Is(err, queueclient.ErrLogRefused):
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable,
			Type:   "urn:slimfaas:output-refused",
			Title:  "Log access denied",
			Detail: err.Error(),
		})
	case errors.Is(err, queueclient.ErrLogBusy):
		problem.Write(w, problem.FromCode(wire.Code_CODE_FULL, err.Error()+"."))
	default:
		l.Log.Warn("reading a log failed", "err", err)
		problem.Write(w, problem.Problem{
			Status:     http.StatusServiceUnavailable,
			Type:       problem.TypeUnavailable,
			Title:      "Logs unavailable",
			RetryAfter: time.Second,
			Detail: "Logs are read through a queue node and the leading scaler, " +
				"and one of them did not respond. Try again.",
		})
	}
}

func setLogHeaders(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // disable buffering in nginx
}

// streamFunctionLogs writes the output of one replica, or of all replicas, to out.
func (l Routes) streamFunctionLogs(
	ctx context.Context, name string, params logQuery, out *logStream,
) error {
	f, ok := l.api.FindFunction(name)
	if !ok {
		return errLogSourceNotFound
	}
	if params.replicaName == allReplicas {
		if params.Follow {
			return l.followAllReplicas(ctx, f.Name(), params.Options, out)
		}
		params.replicaName = ""
	}
	names := []string{params.replicaName}
	if replicas := f.Record().GetReplicas(); params.replicaName == "" && len(replicas) > 0 {
		names = names[:0]
		for _, r := range replicas[max(0, len(replicas)-maxMergedReplicas):] {
			names = append(names, r.GetName())
		}
	}
	ctx, stopReaders := context.WithCancelCause(ctx)
	defer stopReaders(nil)
	var readers errgroup.Group
	for _, replica := range names {
		request := newReplicaLogRequest(f.Name(), replica, params.Options)
		if len(names) == 1 {
			err := l.Queue.ReadLog(ctx, request, &printable.Writer{W: out})
			if f.HasWorkers() && errors.Is(err, queueclient.ErrNoLog) {
				return fmt.Errorf("%w: %s is a WebSocket worker, whose logs SlimFaas cannot read; "+
					"read them where the worker runs", queueclient.ErrNoLog, f.Name())
			}
			sleepsOnKubernetes := f.Record().GetWorkload() != "" && f.Record().GetDesiredReplicas() == 0
			if replica == "" && sleepsOnKubernetes && errors.Is(err, queueclient.ErrNoLog) {
				return fmt.Errorf("%w: %s is asleep, and Kubernetes keeps no logs of deleted pods",
					queueclient.ErrNoLog, f.Name())
			}
			return err
		}
		readers.Go(func() error {
			lines := &linePrefixer{dst: out, replicaName: replica}
			err := l.Queue.ReadLog(ctx, request, &printable.Writer{W: lines})
			if errors.Is(err, queueclient.ErrNoLog) {
				err = nil // the replica has gone meanwhile
			}
			if isUnsupported(err) { // report it now, instead of when the other readers stop following
				stopReaders(err)
			}
			return cmp.Or(lines.flush(), err)
		})
	}
	err := readers.Wait()
	if cause := context.Cause(ctx); isUnsupported(cause) {
		return cause
	}
	return err
}

// isUnsupported reports whether err means that since and timestamps cannot be applied.
func isUnsupported(err error) bool { return errors.As(err, new(logquery.UnsupportedError)) }

// linePrefixer is a writer that emits complete lines, each prefixed with a replica's name.
type linePrefixer struct {
	dst         io.Writer
	replicaName string
	buf         []byte // the start of a line whose end has not arrived yet
}

func (p *linePrefixer) Write(text []byte) (int, error) {
	p.buf = append(p.buf, text...)
	end := bytes.LastIndexByte(p.buf, '\n') + 1
	if len(p.buf)-end > maxBufferedLineBytes {
		end = len(p.buf)
	}
	if err := p.writeLines(end); err != nil {
		return 0, err
	}
	return len(text), nil
}

// flush writes a last, unterminated line.
func (p *linePrefixer) flush() error { return p.writeLines(len(p.buf)) }

// writeLines writes the first end bytes of the buffer.
func (p *linePrefixer) writeLines(end int) error {
	if end == 0 {
		return nil
	}
	var lines bytes.Buffer
	for line := range bytes.Lines(p.buf[:end]) {
		fmt.Fprintf(&lines, "%s | %s\n", p.replicaName, bytes.TrimSuffix(line, []byte("\n")))
	}
	p.buf = append(p.buf[:0], p.buf[end:]...)
	_, err := p.dst.Write(lines.Bytes())
	return err
}

// streamRunLogs writes the output of a job run to out. When following a queued run, it waits for the run to
// start.
func (l Routes) streamRunLogs(ctx context.Context, name, runID string, params logQuery, out *logStream) error {
	id, err := callid.Parse(runID)
	if err != nil {
		return errLogSourceNotFound // no run has such an id
	}
	for wait := time.Duration(0); ; wait = runPollInterval {
		response, err := l.Queue.GetJobRun(ctx, &wire.GetJobRunRequest{
			Id:     id[:],
			Job:    name,
			WaitMs: uint64(wait.Milliseconds()),
		})
		run := response.GetRun()
		switch {
		case err != nil:
			return err
		case run == nil:
			return errLogSourceNotFound
		}
		ended := run.GetEndedUnixMs() > 0
		if run.GetState() != wire.JobRunState_JOB_RUN_STATE_QUEUED {
			request := params.NewRequest()
			request.Run, request.Follow = job.RunName(run.GetJob(), id), params.Follow && !ended
			err = l.Queue.ReadLog(ctx, request, &printable.Writer{W: out})
		}
		switch {
		case out.hasOutput():
			return err
		case ended && len(run.GetOutput()) > 0: // the queue keeps the tail of a finished run's output
			return writeStoredOutput(out, run, params.Options, err)
		case errors.Is(err, queueclient.ErrNoLog): // the run has not started, or ended without output
		case err != nil:
			return err
		}
		if ended || !params.Follow {
			return nil
		}
	}
}

// writeStoredOutput writes the tail of an ended run's output, which the queue stores without times. readErr is
// the result of reading from the orchestrator, which returned no lines.
func writeStoredOutput(out io.Writer, run *wire.JobRun, options logquery.Options, readErr error) error {
	startsDuringRun := options.Since.After(time.UnixMilli(run.GetBegunUnixMs()))
	switch {
	case options.TailLines == 0, options.Since.After(time.UnixMilli(run.GetEndedUnixMs())):
		return nil
	case startsDuringRun && readErr == nil: // the orchestrator has the log, but no line is that recent
		return nil
	case !startsDuringRun && !options.Timestamps:
		_, err := io.WriteString(out, printable.String(string(lastLines(run.GetOutput(), options.TailLines))))
		return err
	case readErr != nil && !errors.Is(readErr, queueclient.ErrNoLog):
		return readErr
	}
	return logquery.UnsupportedError("only the end of this run's output is still stored, without timestamps; " +
		"omit --since and --timestamps to see it")
}

func lastLines(text []byte, lines int) []byte {
	startIndex := len(text)
	for ; lines > 0 && startIndex > 0; lines-- {
		startIndex = bytes.LastIndexByte(text[:startIndex-1], '\n') + 1
	}
	return text[startIndex:]
}

// logStream is the body of a streaming log response. It sends the response header on the first write, and is
// safe for concurrent use.
type logStream struct {
	w          http.ResponseWriter
	controller *http.ResponseController

	mu           sync.Mutex // guards the fields below, and w until close
	headerSent   bool
	closed       bool
	bytesWritten int
}

// flushHeader sends the response header, unless it has been sent or the stream is closed.
func (l *logStream) flushHeader() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.headerSent && !l.closed {
		l.writeHeaderLocked()
		_ = l.controller.Flush() // the next write detects a disconnected client
	}
}

func (l *logStream) writeHeaderLocked() {
	l.headerSent = true
	setLogHeaders(l.w)
	l.w.WriteHeader(http.StatusOK)
}

// Write sends and flushes text. It fails if the client stalls for StreamWriteTimeout.
func (l *logStream) Write(text []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.headerSent {
		l.writeHeaderLocked()
	}
	l.bytesWritten += len(text)
	if err := l.controller.SetWriteDeadline(time.Now().Add(httpapi.StreamWriteTimeout)); err != nil &&
		!errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := l.w.Write(text)
	if err == nil {
		err = l.controller.Flush()
	}
	_ = l.controller.SetWriteDeadline(time.Time{}) // over HTTP/2, the deadline would end an idle stream
	return n, err
}

func (l *logStream) hasOutput() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytesWritten > 0
}

// closeAndCheckHeaderSent ends the stream, after which flushHeader does nothing. It reports whether the
// response header has been sent.
func (l *logStream) closeAndCheckHeaderSent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	_ = l.controller.SetWriteDeadline(time.Time{}) // the connection may be reused
	return l.headerSent
}
