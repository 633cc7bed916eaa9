package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// functionPollInterval is the interval at which a merged log looks for new functions, and reopens logs that ended.
	functionPollInterval = 2 * time.Second
	// maxLogLineBytes is how much of an unterminated line a merged log holds back.
	maxLogLineBytes = 64 << 10
)

// ProcessPrefix tells the name of a helper process from that of a function, as in process/worker.
const ProcessPrefix = "process/"

// ProcessLogs reads the logs of helper processes, which no edge serves.
type ProcessLogs interface {
	Names(ctx context.Context) []string
	CopyLog(ctx context.Context, w io.Writer, name string, query url.Values) error
}

// logSelection holds the flags that select the logs of several functions.
type logSelection struct {
	names []string
	all   bool
}

func addLogSelectionFlags(c *cobra.Command) *logSelection {
	s := &logSelection{}
	c.Flags().StringSliceVar(&s.names, "functions", nil, "show the functions with these `names`, and prefix each line")
	c.Flags().BoolVar(&s.all, "all", false, "like --functions, for all functions and local processes")
	return s
}

func (s *logSelection) checkArgs(cs commandSet, c *cobra.Command, args []string) error {
	switch {
	case !s.all && len(s.names) == 0:
		return ArgsBetween(1, 2, "missing function or job name; see "+cs.command("ls")+" and "+cs.command("jobs"))(c, args)
	case len(args) > 0, s.all && len(s.names) > 0:
		return program.UsageErrorf("specify only one of a name, --functions A,B (separated by commas) and --all")
	case c.Flags().Changed("replica"):
		return program.UsageErrorf("--replica applies to one function, as in %s", cs.command("logs api --replica NAME"))
	}
	return nil
}

// resolve returns the selected functions and processes that exist.
func (s *logSelection) resolve(ctx context.Context, e *Edge) (names []string, err error) {
	functions, err := e.Functions(ctx)
	for _, f := range functions {
		if s.all || slices.Contains(s.names, f.Name) {
			names = append(names, f.Name)
		}
	}
	if e.Processes != nil {
		for _, name := range e.Processes.Names(ctx) {
			if s.all || slices.Contains(s.names, ProcessPrefix+name) {
				names = append(names, ProcessPrefix+name)
			}
		}
	}
	return names, err
}

// printLogs prints the logs of the selected functions, with a name before each line.
func (s *logSelection) printLogs(ctx context.Context, c *cobra.Command, e *Edge, opts Logs) error {
	names, err := s.resolve(ctx, e)
	if err != nil {
		return err
	}
	for _, name := range s.names {
		if !slices.Contains(names, name) {
			return e.UnknownFunctionError(ctx, name)
		}
	}
	log := &mergedLog{edge: e, out: c.OutOrStdout(), errOut: c.ErrOrStderr()}
	for _, name := range names {
		log.nameWidth = max(log.nameWidth, len(strings.TrimPrefix(name, ProcessPrefix)))
	}
	if opts.Follow {
		return log.follow(ctx, s, opts)
	}
	failedCount := 0
	for _, name := range names {
		if err := log.copyFrom(ctx, name, opts); err != nil {
			log.report(name, err)
			failedCount++
		}
	}
	if failedCount > 0 {
		return fmt.Errorf("%s could not be read", userinput.FormatCount(failedCount, "log"))
	}
	return nil
}

// mergedLog writes whole lines of several functions' logs to one output.
type mergedLog struct {
	edge      *Edge
	nameWidth int

	mu          sync.Mutex // guards the writers
	out, errOut io.Writer
}

// follow follows the selected functions, including those that appear later, until ctx is done or the edge is gone.
func (l *mergedLog) follow(parent context.Context, s *logSelection, opts Logs) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	var followed sync.Map
	for {
		names, err := s.resolve(ctx, l.edge)
		if err != nil && ctx.Err() == nil {
			return err
		}
		for _, name := range names {
			if _, isFollowed := followed.LoadOrStore(name, true); !isFollowed {
				readers.Go(func() {
					l.followFunction(ctx, name, opts)
					followed.Delete(name)
				})
			}
		}
		if !notify.Sleep(ctx, functionPollInterval) {
			return nil
		}
	}
}

// followFunction follows one log until ctx is done or the function is removed. It resumes after an error.
func (l *mergedLog) followFunction(ctx context.Context, name string, opts Logs) {
	for reported := ""; ; {
		err := l.copyFrom(ctx, name, opts)
		if err == nil || ctx.Err() != nil {
			return
		}
		if err.Error() != reported {
			reported = err.Error()
			l.report(name, err)
		}
		opts.Since = time.Now().Format(time.RFC3339Nano)
		if !notify.Sleep(ctx, functionPollInterval) || !l.edge.hasFunction(ctx, name) {
			return
		}
	}
}

func (l *mergedLog) copyFrom(ctx context.Context, name string, opts Logs) error {
	query := opts.query()
	if process, ok := strings.CutPrefix(name, ProcessPrefix); ok {
		w := &prefixWriter{log: l, name: process}
		err := l.edge.Processes.CopyLog(ctx, w, process, query)
		return cmp.Or(w.writeLines(len(w.pending)), err)
	}
	query.Set("replica", "*") // when following, this includes the replicas that start later
	w := &prefixWriter{log: l, name: name}
	err := l.edge.explainLogsError(ctx, l.edge.copyFunctionLog(ctx, w, name, query), name)
	if isNotFound(err) { // the function has not run yet
		err = nil
	}
	return cmp.Or(w.writeLines(len(w.pending)), err)
}

func (l *mergedLog) report(name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.errOut, "cannot read the log of %s: %v\n", name, err)
}

// prefixWriter passes the complete lines of one function on to a mergedLog.
type prefixWriter struct {
	log     *mergedLog
	name    string
	pending []byte
}

func (w *prefixWriter) Write(text []byte) (int, error) {
	w.pending = append(w.pending, text...)
	end := bytes.LastIndexByte(w.pending, '\n') + 1
	if len(w.pending)-end > maxLogLineBytes {
		end = len(w.pending)
	}
	return len(text), w.writeLines(end)
}

// writeLines writes the first end bytes that are pending.
func (w *prefixWriter) writeLines(end int) error {
	var lines bytes.Buffer
	for line := range bytes.Lines(w.pending[:end]) {
		fmt.Fprintf(&lines, "%-*s | %s\n", w.log.nameWidth, w.name, bytes.TrimSuffix(line, []byte("\n")))
	}
	w.pending = slices.Delete(w.pending, 0, end)
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	_, err := lines.WriteTo(w.log.out)
	return err
}
