package httpapi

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
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// defaultTail is how many of the last lines are shown by default. maxTail is the maximum.
	defaultTail, maxTail = 100, 10_000
	// maxMergedReplicas is the maximum number of replicas whose logs are merged into one response.
	maxMergedReplicas = 32
	// maxBufferedLine is how many bytes of an unterminated line are buffered when logs are merged. Longer
	// lines are split.
	maxBufferedLine = 16 << 10
	// logHeaderDelay is how long a followed log may be silent before the response header is sent anyway, to
	// tell the client that streaming has started.
	logHeaderDelay = time.Second
	// runPollInterval is the interval for polling a job run that has no output yet.
	runPollInterval = 250 * time.Millisecond
)

// Logs holds the dependencies of the routes that stream the output of functions and job runs.
type Logs struct {
	Read     func(ctx context.Context, what *wire.ReadLogRequest, w io.Writer) error
	GetRun   func(context.Context, *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error)
	Polls    *quota.Pool   // limits concurrent readers
	Shutdown chan struct{} // closed when the edge shuts down, which ends all streams
	Log      *slog.Logger
}

// HandleLogs registers the operator routes GET /logs/{function} and GET /job/{name}/{id}/logs.
func (a *API) HandleLogs(o Logs) {
	a.Handle(route.Logs, func(w http.ResponseWriter, r *http.Request, in *Request) {
		o.serve(w, r, in, func(ctx context.Context, opts logQuery, out *logStream) error {
			return a.streamFunctionLogs(ctx, o, in.Name, opts, out)
		})
	})
	a.Handle(route.JobLogs, func(w http.ResponseWriter, r *http.Request, in *Request) {
		o.serve(w, r, in, func(ctx context.Context, opts logQuery, out *logStream) error {
			return o.streamRunLogs(ctx, in.Name, in.Params[0], opts, out)
		})
	})
}

// logQuery holds the query parameters of a log request.
type logQuery struct {
	replica string
	lines   uint32
	follow  bool
}

func parseLogQuery(query string) (opts logQuery, err error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return opts, errors.New("the query cannot be read")
	}
	opts.replica, opts.lines = values.Get("replica"), defaultTail
	if text := values.Get("tail"); text != "" {
		lines, err := strconv.ParseUint(text, 10, 32)
		if err != nil || lines > maxTail {
			return opts, fmt.Errorf("tail is a number of lines, from 0 to %d", maxTail)
		}
		opts.lines = uint32(lines)
	}
	if text, present := values["follow"]; present && text[0] != "" { // `?follow` and `?follow=` mean true, too
		opts.follow, err = strconv.ParseBool(text[0])
		if err != nil {
			return opts, errors.New("follow is true or false")
		}
	} else {
		opts.follow = present
	}
	return opts, nil
}

// errLogSourceNotFound means that the function or job run does not exist.
var errLogSourceNotFound = errors.New("not found")

// serve parses the query and streams the output of read to the caller.
func (l Logs) serve(
	w http.ResponseWriter, r *http.Request, in *Request, read func(context.Context, logQuery, *logStream) error,
) {
	opts, err := parseLogQuery(in.Query)
	if err != nil {
		badRequest(w, err.Error()+".")
		return
	}
	if err := l.Polls.Take(in.QuotaKey(), 1); err != nil {
		RefuseOverQuota(w, "requests that wait for something")
		return
	}
	defer l.Polls.Release(in.QuotaKey(), 1)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out := &logStream{w: w, control: http.NewResponseController(w)}
	if opts.follow {
		headerTimer := time.AfterFunc(logHeaderDelay, out.flushHeader)
		defer headerTimer.Stop()
		ended := make(chan struct{})
		defer close(ended)
		go func() {
			select {
			case <-l.Shutdown:
				cancel()
			case <-ended:
			}
		}()
	}
	err = read(ctx, opts, out)
	if !out.close() { // nothing has been sent yet
		l.writeResultWithoutOutput(w, err)
		return
	}
	if err != nil && ctx.Err() == nil {
		l.Log.Warn("log stream interrupted", "path", r.URL.Path, "err", err)
		panic(http.ErrAbortHandler) // shows the reader that the log is incomplete
	}
}

func (l Logs) writeResultWithoutOutput(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		setLogHeaders(w)
		w.WriteHeader(http.StatusOK) // the log is empty
	case errors.Is(err, errLogSourceNotFound):
		Refuse(w, validate.NotFound())
	case errors.Is(err, queueclient.ErrNoLog):
		problem.Write(w, problem.Problem{
			Status: http.StatusNotFound, Type: "urn:slimfaas:no-output", Title: "Nothing is left of its output",
			Detail: err.Error() + ".",
		})
	case errors.Is(err, queueclient.ErrLogRefused):
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: "urn:slimfaas:output-refused",
			Title: "The scaler may not read this output", Detail: err.Error(),
		})
	case errors.Is(err, queueclient.ErrLogBusy):
		problem.Write(w, problem.FromCode(wire.Code_CODE_FULL, err.Error()+"."))
	default:
		l.Log.Warn("reading a log failed", "err", err)
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: problem.TypeUnavailable, Title: "Nobody can read the output now",
			RetryAfter: time.Second,
			Detail: "The way to it leads through a queue node and the leading scaler, " +
				"and one of them did not answer. Ask again.",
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
func (a *API) streamFunctionLogs(ctx context.Context, o Logs, name string, opts logQuery, out *logStream) error {
	f, ok := a.Find(name)
	if !ok {
		return errLogSourceNotFound
	}
	if opts.replica == everyReplica {
		if opts.follow {
			return a.followAllReplicas(ctx, o, f.Name(), opts.lines, out)
		}
		opts.replica = ""
	}
	names := []string{opts.replica}
	if all := f.Record().GetReplicas(); opts.replica == "" && len(all) > 0 {
		names = names[:0]
		for _, r := range all[max(0, len(all)-maxMergedReplicas):] {
			names = append(names, r.GetName())
		}
	}
	var readers errgroup.Group
	for _, replica := range names {
		what := &wire.ReadLogRequest{Function: f.Name(), Replica: replica, Lines: opts.lines, Follow: opts.follow}
		if len(names) == 1 {
			return o.Read(ctx, what, &printable.Writer{W: out})
		}
		readers.Go(func() error {
			lines := &linePrefixer{dst: out, name: replica}
			err := o.Read(ctx, what, &printable.Writer{W: lines})
			if errors.Is(err, queueclient.ErrNoLog) {
				err = nil // the replica has gone meanwhile
			}
			return cmp.Or(lines.flush(), err)
		})
	}
	return readers.Wait()
}

// linePrefixer is a writer that emits complete lines, each prefixed with a replica's name.
type linePrefixer struct {
	dst  io.Writer
	name string
	buf  []byte
}

func (p *linePrefixer) Write(text []byte) (int, error) {
	p.buf = append(p.buf, text...)
	end := bytes.LastIndexByte(p.buf, '\n') + 1
	if len(p.buf)-end > maxBufferedLine {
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
		fmt.Fprintf(&lines, "%s | %s\n", p.name, bytes.TrimSuffix(line, []byte("\n")))
	}
	p.buf = append(p.buf[:0], p.buf[end:]...)
	_, err := p.dst.Write(lines.Bytes())
	return err
}

// streamRunLogs writes the output of a job run to out. When following a queued run, it waits for the run to
// start.
func (l Logs) streamRunLogs(ctx context.Context, name, runID string, opts logQuery, out *logStream) error {
	id, err := callid.Parse(runID)
	if err != nil {
		return errLogSourceNotFound // no run has such an id
	}
	for wait := time.Duration(0); ; wait = runPollInterval {
		response, err := l.GetRun(ctx, &wire.GetJobRunRequest{Id: id[:], Job: name, WaitMs: uint64(wait.Milliseconds())})
		run := response.GetRun()
		switch {
		case err != nil:
			return err
		case run == nil:
			return errLogSourceNotFound
		}
		ended := run.GetEndedUnixMs() > 0
		if run.GetState() != wire.JobRunState_JOB_RUN_STATE_QUEUED {
			what := &wire.ReadLogRequest{Run: job.RunName(run.GetJob(), id), Lines: opts.lines, Follow: opts.follow && !ended}
			err = l.Read(ctx, what, &printable.Writer{W: out})
		}
		switch {
		case out.hasOutput():
			return err
		case ended && len(run.GetOutput()) > 0: // the queue keeps the tail of a finished run's output
			_, err := io.WriteString(out, printable.String(string(lastLines(run.GetOutput(), opts.lines))))
			return err
		case errors.Is(err, queueclient.ErrNoLog): // the run has not started, or ended without output
		case err != nil:
			return err
		}
		if ended || !opts.follow {
			return nil
		}
	}
}

func lastLines(text []byte, lines uint32) []byte {
	at := len(text)
	for ; lines > 0 && at > 0; lines-- {
		at = bytes.LastIndexByte(text[:at-1], '\n') + 1
	}
	return text[at:]
}

// logStream is the body of a streaming log response. It sends the response header on the first write, and is
// safe for concurrent use.
type logStream struct {
	w       http.ResponseWriter
	control *http.ResponseController

	mu         sync.Mutex // guards the fields below, and w until close
	headerSent bool
	closed     bool
	written    int
}

// flushHeader sends the response header, unless it has been sent or the stream is closed.
func (l *logStream) flushHeader() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.headerSent && !l.closed {
		l.writeHeaderLocked()
		_ = l.control.Flush() // the next write detects a disconnected client
	}
}

func (l *logStream) writeHeaderLocked() {
	l.headerSent = true
	setLogHeaders(l.w)
	l.w.WriteHeader(http.StatusOK)
}

// Write sends and flushes text. It fails if the client stalls for streamWriteTimeout.
func (l *logStream) Write(text []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.headerSent {
		l.writeHeaderLocked()
	}
	l.written += len(text)
	if err := l.control.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil &&
		!errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := l.w.Write(text)
	if err == nil {
		err = l.control.Flush()
	}
	_ = l.control.SetWriteDeadline(time.Time{}) // over HTTP/2, the deadline would end an idle stream
	return n, err
}

func (l *logStream) hasOutput() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written > 0
}

// close reports whether the response header has been sent, and keeps flushHeader from sending it later.
func (l *logStream) close() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	_ = l.control.SetWriteDeadline(time.Time{}) // the connection may be reused
	return l.headerSent
}
