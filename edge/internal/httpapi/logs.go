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
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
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
	// maxTogether is how many replicas are read in one answer.
	maxTogether = 32
	// longestLine is how much of a line is kept together where several replicas print into one answer, in bytes.
	longestLine = 16 << 10
	// beginWithin is when the head is sent if a followed log stays silent. The head tells the
	// reader that following has begun.
	beginWithin = time.Second
	// runPause is the time between polls of a run that has printed nothing yet.
	runPause = 250 * time.Millisecond
)

// Logs is what the routes for the output of functions and jobs need.
type Logs struct {
	Read   func(ctx context.Context, what *wire.ReadLogRequest, w io.Writer) error
	GetRun func(context.Context, *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error)
	Polls  *quota.Pool   // bounds concurrent readers
	Ending chan struct{} // closed when the edge stops, which ends all following
	Log    *slog.Logger
}

// HandleLogs answers `GET /logs/{function}` and `GET /job/{name}/{id}/logs`, for operators only.
func (a *API) HandleLogs(o Logs) {
	a.Handle(route.Logs, func(w http.ResponseWriter, r *http.Request, in *Request) {
		o.serve(w, r, in, func(ctx context.Context, ask reading, out *logAnswer) error {
			return a.functionLogs(ctx, o, in.Name, ask, out)
		})
	})
	a.Handle(route.JobLogs, func(w http.ResponseWriter, r *http.Request, in *Request) {
		o.serve(w, r, in, func(ctx context.Context, ask reading, out *logAnswer) error {
			return o.runLogs(ctx, in.Name, in.Params[0], ask, out)
		})
	})
}

// reading is what a reader asks for.
type reading struct {
	replica string
	lines   uint32
	follow  bool
}

func readingOf(query string) (ask reading, err error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return ask, errors.New("the query cannot be read")
	}
	ask.replica, ask.lines = values.Get("replica"), defaultTail
	if text := values.Get("tail"); text != "" {
		lines, err := strconv.ParseUint(text, 10, 32)
		if err != nil || lines > maxTail {
			return ask, fmt.Errorf("tail is a number of lines, from 0 to %d", maxTail)
		}
		ask.lines = uint32(lines)
	}
	if text, asked := values["follow"]; asked && text[0] != "" { // `?follow` and `?follow=` mean true, too
		if ask.follow, err = strconv.ParseBool(text[0]); err != nil {
			return ask, errors.New("follow is true or false")
		}
	} else {
		ask.follow = asked
	}
	return ask, nil
}

// errNothing says that there is nothing of this name to read.
var errNothing = errors.New("not found")

// serve answers with what read writes.
func (o Logs) serve(w http.ResponseWriter, r *http.Request, in *Request, read func(context.Context, reading, *logAnswer) error) {
	ask, err := readingOf(in.Query)
	if err != nil {
		badRequest(w, err.Error()+".")
		return
	}
	if err := o.Polls.Take(in.Counted(), 1); err != nil {
		TooMuch(w, "requests that wait for something")
		return
	}
	defer o.Polls.Give(in.Counted(), 1)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out := &logAnswer{w: w, control: http.NewResponseController(w)}
	if ask.follow {
		early := time.AfterFunc(beginWithin, out.begin)
		defer early.Stop()
		ended := make(chan struct{})
		defer close(ended)
		go func() {
			select {
			case <-o.Ending:
				cancel()
			case <-ended:
			}
		}()
	}
	err = read(ctx, ask, out)
	if !out.end() { // nothing was answered yet
		o.refuse(w, err)
		return
	}
	if err != nil && ctx.Err() == nil {
		o.Log.Warn("a log broke off", "path", r.URL.Path, "err", err)
		panic(http.ErrAbortHandler) // shows the reader that the log is incomplete
	}
}

func (o Logs) refuse(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		logHead(w)
		w.WriteHeader(http.StatusOK) // the log is empty
	case errors.Is(err, errNothing):
		Refuse(w, validate.NotFound())
	case errors.Is(err, queueclient.ErrNoLog):
		problem.Write(w, problem.Problem{Status: http.StatusNotFound, Type: "urn:slimfaas:no-output", Title: "Nothing is left of its output", Detail: err.Error() + "."})
	case errors.Is(err, queueclient.ErrLogRefused):
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: "urn:slimfaas:output-refused", Title: "The scaler may not read this output", Detail: err.Error(),
		})
	case errors.Is(err, queueclient.ErrLogBusy):
		problem.Write(w, problem.FromCode(wire.Code_CODE_FULL, err.Error()+"."))
	default:
		o.Log.Warn("a log cannot be read", "err", err)
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Type: problem.TypeUnavailable, Title: "Nobody can read the output now", RetryAfter: time.Second,
			Detail: "The way to it leads through a queue node and the leading scaler, and one of them did not answer. Ask again.",
		})
	}
}

func logHead(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // nginx would wait for more
}

// functionLogs shows the output of a single replica or of all replicas.
func (a *API) functionLogs(ctx context.Context, o Logs, name string, ask reading, out *logAnswer) error {
	f, ok := a.Find(name)
	if !ok {
		return errNothing
	}
	if ask.replica == everyReplica {
		if ask.follow {
			return a.followEvery(ctx, o, f.Name(), ask.lines, out)
		}
		ask.replica = ""
	}
	names := []string{ask.replica}
	if all := f.Record().GetReplicas(); ask.replica == "" && len(all) > 0 {
		names = names[:0]
		for _, r := range all[max(0, len(all)-maxTogether):] {
			names = append(names, r.GetName())
		}
	}
	var readers errgroup.Group
	for _, replica := range names {
		what := &wire.ReadLogRequest{Function: f.Name(), Replica: replica, Lines: ask.lines, Follow: ask.follow}
		if len(names) == 1 {
			return o.Read(ctx, what, &printable.Writer{W: out})
		}
		readers.Go(func() error {
			lines := &namedLines{to: out, name: replica}
			err := o.Read(ctx, what, &printable.Writer{W: lines})
			if errors.Is(err, queueclient.ErrNoLog) {
				err = nil // the replica has gone meanwhile
			}
			return cmp.Or(lines.flush(), err)
		})
	}
	return readers.Wait()
}

// namedLines writes whole lines, each prefixed with the replica's name.
type namedLines struct {
	to   io.Writer
	name string
	rest []byte
}

func (n *namedLines) Write(text []byte) (int, error) {
	n.rest = append(n.rest, text...)
	end := bytes.LastIndexByte(n.rest, '\n') + 1
	if len(n.rest)-end > longestLine {
		end = len(n.rest)
	}
	if err := n.send(end); err != nil {
		return 0, err
	}
	return len(text), nil
}

// flush writes a last, unterminated line.
func (n *namedLines) flush() error { return n.send(len(n.rest)) }

// send writes the first end bytes of the buffer.
func (n *namedLines) send(end int) error {
	if end == 0 {
		return nil
	}
	var lines bytes.Buffer
	for line := range bytes.Lines(n.rest[:end]) {
		fmt.Fprintf(&lines, "%s | %s\n", n.name, bytes.TrimSuffix(line, []byte("\n")))
	}
	n.rest = append(n.rest[:0], n.rest[end:]...)
	_, err := n.to.Write(lines.Bytes())
	return err
}

// runLogs shows what a run of a job prints. A reader who follows a queued run gets the output once
// the run begins.
func (o Logs) runLogs(ctx context.Context, name, element string, ask reading, out *logAnswer) error {
	id, err := callid.Parse(element)
	if err != nil {
		return errNothing // no run has such an id
	}
	for wait := time.Duration(0); ; wait = runPause {
		answer, err := o.GetRun(ctx, &wire.GetJobRunRequest{Id: id[:], Job: name, WaitMs: uint64(wait.Milliseconds())})
		run := answer.GetRun()
		switch {
		case err != nil:
			return err
		case run == nil:
			return errNothing
		}
		ended := run.GetEndedUnixMs() > 0
		if run.GetState() != wire.JobRunState_JOB_RUN_STATE_QUEUED {
			what := &wire.ReadLogRequest{Run: job.RunName(run.GetJob(), id), Lines: ask.lines, Follow: ask.follow && !ended}
			err = o.Read(ctx, what, &printable.Writer{W: out})
		}
		switch {
		case out.printed():
			return err
		case ended && len(run.GetOutput()) > 0: // the output's tail outlives the process, container or pod
			_, err := io.WriteString(out, printable.String(string(lastLines(run.GetOutput(), ask.lines))))
			return err
		case errors.Is(err, queueclient.ErrNoLog): // the run has not begun, or has printed nothing and is gone
		case err != nil:
			return err
		}
		if ended || !ask.follow {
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

// logAnswer is the body of an answer that goes on for as long as something is printed. Its methods may be called from several goroutines.
type logAnswer struct {
	w       http.ResponseWriter
	control *http.ResponseController

	mu    sync.Mutex // guards all below, and w until end
	begun bool
	ended bool
	bytes int
}

// begin sends the head, so that the reader knows that there will be more.
func (l *logAnswer) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun && !l.ended {
		l.head()
		_ = l.control.Flush() // the next write detects a reader who has gone
	}
}

func (l *logAnswer) head() {
	l.begun = true
	logHead(l.w)
	l.w.WriteHeader(http.StatusOK)
}

// Write sends text at once, and gives up on a stalled reader.
func (l *logAnswer) Write(text []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun {
		l.head()
	}
	l.bytes += len(text)
	if err := l.control.SetWriteDeadline(time.Now().Add(viewerPatience)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := l.w.Write(text)
	if err == nil {
		err = l.control.Flush()
	}
	_ = l.control.SetWriteDeadline(time.Time{}) // over HTTP/2 the deadline would end a log that is only quiet
	return n, err
}

func (l *logAnswer) printed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes > 0
}

// end reports whether the answer has begun. Nothing is sent afterwards.
func (l *logAnswer) end() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	_ = l.control.SetWriteDeadline(time.Time{}) // the connection may have another request
	return l.begun
}
