package call

import (
	"context"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/logquery"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	maxOutputLines = 40
	maxOutputBytes = 8 << 10
	// outputReadTimeout is how long a page waits for the output before it is sent without it.
	outputReadTimeout = 2 * time.Second
)

// OutputReader reads the last lines that a function has printed, for error pages and the waiting page. A nil
// OutputReader reads nothing.
type OutputReader struct {
	// ReadLog copies the requested log to w.
	ReadLog func(ctx context.Context, request *wire.ReadLogRequest, w io.Writer) error

	reads singleflight.Group // many held requests can fail at once
}

// read returns the output as plain text, or "" if there is none or the caller may not see it.
func (o *OutputReader) read(info *httpapi.RequestInfo) string {
	if o == nil || !info.Caller.May(access.SeeFailures) {
		return ""
	}
	request := logquery.Options{TailLines: maxOutputLines}.NewRequest()
	request.Function = info.Function.Name()
	result, _, _ := o.reads.Do(request.GetFunction(), func() (any, error) {
		// Several requests share the read, so it has the context of none.
		ctx, cancel := context.WithTimeout(context.Background(), outputReadTimeout)
		defer cancel()
		var tail outputTail
		_ = o.ReadLog(ctx, request, &printable.Writer{W: &tail}) // the page is useful without the output
		return strings.TrimRight(strings.ToValidUTF8(string(tail), ""), "\n"), nil
	})
	text, _ := result.(string)
	return text
}

// addTo adds the output to an error response that has no additional fields.
func (o *OutputReader) addTo(p problem.Problem, info *httpapi.RequestInfo) problem.Problem {
	if text := o.read(info); text != "" {
		p.Extra = map[string]any{httpapi.OutputField: text}
	}
	return p
}

// outputTail is a writer that keeps the last maxOutputBytes.
type outputTail []byte

func (t *outputTail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-maxOutputBytes):]
	return len(p), nil
}
