package synccall

import (
	"context"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	maxOutputLines = 40
	maxOutputBytes = 8 << 10
	// headLines is how many lines of a run's beginning are shown if the run does not fit.
	headLines = 12
	// searchedLines and searchedBytes limit the end of the log in which the start of a run is looked for.
	searchedLines = 1000
	searchedBytes = 1 << 20 // includes escape sequences, which can be most of a log
	// outputReadTimeout is how long a page waits for the output before it is sent without it.
	outputReadTimeout = 2 * time.Second
)

// Queue is the part of *queueclient.Client that reads the output of functions.
type Queue interface {
	// ReadLog copies the requested log to w.
	ReadLog(ctx context.Context, request *wire.ReadLogRequest, w io.Writer) error
}

// OutputReader reads the last lines that a function has printed, for error pages and the waiting page. A nil
// OutputReader reads nothing.
type OutputReader struct {
	Queue Queue

	reads singleflight.Group // many held requests can fail at once
}

// read returns the output as plain text, or "" if there is none or the caller may not see it.
func (o *OutputReader) read(info *httpapi.RequestInfo) string {
	if o == nil || !info.Caller.May(access.SeeFailures) {
		return ""
	}
	request := logquery.Options{TailLines: searchedLines}.NewRequest()
	request.Function = info.Function.Name()
	result, _, _ := o.reads.Do(request.GetFunction(), func() (any, error) {
		// Several requests share the read, so it has the context of none.
		ctx, cancel := context.WithTimeout(context.Background(), outputReadTimeout)
		defer cancel()
		var tail outputTail
		_ = o.Queue.ReadLog(ctx, request, &tail) // the page is useful without the output
		cause := info.Function.StartHistory().CrashCause
		hasTimedOut := cause == function.CauseStartTimeout || cause == function.CauseUnhealthy
		return strings.ToValidUTF8(tail.excerpt(hasTimedOut), ""), nil
	})
	text, _ := result.(string)
	return text
}

// findRunToShow returns the offset of the run that ended last, if that has failed, and otherwise that of the latest
// run. With hasTimedOut, a run that SlimFaas has stopped has failed too.
func findRunToShow(starts *wire.RunStarts, hasTimedOut bool) int64 {
	hasFailed := hasTimedOut || !starts.GetWasStopped()
	if starts.LastEnded != nil && hasFailed {
		return starts.GetLastEnded()
	}
	return starts.GetLatest()
}

// excerpt returns about maxOutputLines and maxOutputBytes of the log as plain text. It begins with findRunToShow, and
// leaves out the middle if necessary. Without such a run, it is the end of the log.
func (t *outputTail) excerpt(hasTimedOut bool) string {
	text, hasRun := t.fromRunToShow(hasTimedOut)
	log := strings.TrimRight(printable.String(string(text)), "\n")
	lines := strings.Split(log, "\n")
	if len(lines) <= maxOutputLines && len(log) <= maxOutputBytes {
		return log
	}
	head, tailLines := "", maxOutputLines
	if hasRun {
		head = strings.Join(lines[:min(headLines, len(lines)-1)], "\n")
		head = head[:min(len(head), maxOutputBytes/4)] + "\n…\n"
		tailLines -= strings.Count(head, "\n")
	}
	tail := strings.Join(lines[max(0, len(lines)-tailLines):], "\n")
	return head + tail[max(0, len(head)+len(tail)-maxOutputBytes):]
}

// addTo adds the output to an error response that has no additional fields.
func (o *OutputReader) addTo(p problem.Problem, info *httpapi.RequestInfo) problem.Problem {
	info.OfferDashboardLink()
	if text := o.read(info); text != "" {
		p.Extra = map[string]any{httpapi.OutputField: text}
	}
	return p
}

// outputTail is a writer that keeps the last searchedBytes.
type outputTail struct {
	text         []byte
	droppedBytes int64
	starts       *wire.RunStarts // nil if they were not reported
}

var _ logquery.RunStartsWriter = (*outputTail)(nil)

func (t *outputTail) SetRunStarts(starts *wire.RunStarts) { t.starts = starts }

func (t *outputTail) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	excess := max(0, len(t.text)-searchedBytes)
	t.text = t.text[excess:]
	t.droppedBytes += int64(excess)
	return len(p), nil
}

// fromRunToShow returns the text that begins with findRunToShow, or all of it if that start is unknown or not in it.
func (t *outputTail) fromRunToShow(hasTimedOut bool) (text []byte, hasRun bool) {
	if t.starts == nil {
		return t.text, false
	}
	offset := findRunToShow(t.starts, hasTimedOut) - t.droppedBytes
	if offset < 0 || offset >= int64(len(t.text)) {
		return t.text, false
	}
	return t.text[offset:], true
}
