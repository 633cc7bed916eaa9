package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Logs holds the options of Edge.Logs: whose output to show, and how much of it.
type Logs struct {
	Name    string // a function or a job
	Replica string // a replica of the function; empty selects all
	Run     string // a run of the job; empty selects the newest
	// Lines is the number of most recent lines to show.
	Lines int
	// Follow keeps streaming new output.
	Follow bool
	// Since omits older lines. It is empty, a duration such as "10m", or an RFC 3339 time.
	Since string
	// Timestamps prefixes each line with the time at which it was written.
	Timestamps bool
	// IsJob selects the job even if a function has the same name.
	IsJob bool
}

func (opts Logs) query() url.Values {
	query := url.Values{"tail": {strconv.Itoa(opts.Lines)}, "follow": {strconv.FormatBool(opts.Follow)}}
	if opts.Since != "" {
		query.Set("since", opts.Since) // the edge resolves a duration, because its clock is closer to the logs
	}
	if opts.Timestamps {
		query.Set("timestamps", "true")
	}
	return query
}

// tailFlag is the value of --tail. It accepts "all" as docker does, and -1 as kubectl does.
type tailFlag int

func (*tailFlag) Type() string     { return "int" }
func (f *tailFlag) String() string { return strconv.Itoa(int(*f)) }

func (f *tailFlag) Set(text string) error {
	lines, err := strconv.Atoi(text)
	switch {
	case text == "all", lines == -1:
		lines = logquery.MaxTailLines
	case err != nil, lines < 0, lines > logquery.MaxTailLines:
		return fmt.Errorf(`expected a number from 0 to %d, or "all"`, logquery.MaxTailLines)
	}
	*f = tailFlag(lines)
	return nil
}

func (cs commandSet) logsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "logs (NAME [RUN] | --functions A,B | --all)",
		Short: "Print the logs of a function or job run",
		Example: cs.examples(
			"logs api --follow",
			"logs api --tail 20",
			"logs api --since 10m --timestamps",
			"logs --functions api,billing --follow",
			"logs --all --follow",
			"logs report  # the latest run of a job"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	opts := Logs{Lines: logquery.DefaultTailLines}
	c.Flags().BoolVarP(&opts.Follow, "follow", "f", false, "stream new output until Ctrl-C, or until the job run ends")
	c.Flags().Var((*tailFlag)(&opts.Lines), "tail",
		`number of recent lines per replica, up to 10000; "all" and --since select that maximum`)
	c.Flags().StringVar(&opts.Since, "since", "", "only show lines newer than a duration (10m) or an RFC 3339 `time`")
	c.Flags().BoolVarP(&opts.Timestamps, "timestamps", "t", false, "prefix each line with its time")
	c.Flags().StringVar(&opts.Replica, "replica", "", "only show this replica of the function")
	selection := addLogSelectionFlags(c)
	c.Args = func(c *cobra.Command, args []string) error { return selection.checkArgs(cs, c, args) }
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		var unknown *pflag.NotExistError
		if errors.As(err, &unknown) && (unknown.GetSpecifiedName() == "previous" || unknown.GetSpecifiedName() == "p") {
			return program.UsageErrorf("there is no --previous flag: the log of a local process or Docker container " +
				"already includes its earlier runs; on Kubernetes, use `kubectl logs --previous POD`")
		}
		return c.Root().FlagErrorFunc()(c, err)
	})
	if cs.platform != nil {
		c.Long = c.Short + `.

NAME may also be a process of a local project.
The names edge, queue and scaler select the logs of those SlimFaas components, and queue-1 selects one node.
For a function with such a name, write function/NAME.`
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if _, err := logquery.ParseSince(opts.Since, time.Now()); err != nil {
			return program.UsageErrorf("--%w", err)
		}
		if opts.Since != "" && !c.Flags().Changed("tail") {
			opts.Lines = logquery.MaxTailLines
		}
		hint := newTailHint(c)
		cs := cs
		cs.connect = hint.observe(cs.connect)
		if len(args) > 0 {
			return hint.addTo(cs.printLog(c, args, opts))
		}
		if err := cs.resolve(c, selection.names, KindFunction, KindProcess); err != nil {
			return err
		}
		return hint.addTo(cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			return selection.printLogs(ctx, c, e, opts)
		}))
	}
	return c
}

// printLog prints the log that the arguments NAME [RUN] select. The platform supplies those that no edge serves.
func (cs commandSet) printLog(c *cobra.Command, args []string, opts Logs) error {
	options, err := logquery.Parse(opts.query(), time.Now())
	if err != nil {
		return err
	}
	if cs.platform != nil && wire.IsComponentName(args[0]) {
		return cs.platform.CopyLogs(c, KindComponent, args[0], options)
	}
	switch {
	case len(args) == 1:
		err = cs.resolve(c, args, KindFunction, KindJob, KindProcess)
	case uuidPattern.MatchString(args[1]):
		err = cs.resolve(c, args[:1], KindJob)
	default: // they may be two functions, for which the error suggests --functions
		err = cs.resolve(c, args, KindFunction, KindJob)
	}
	if err != nil {
		return err
	}
	if len(args) > 1 {
		opts.Run = args[1]
	}
	if name, ok := cs.processArg(args); ok {
		return cs.platform.CopyLogs(c, KindProcess, name, options)
	}
	opts.Name, opts.IsJob, err = parseResource(args[:1])
	if err != nil {
		return err
	}
	edgeErr := cs.withEdge(c, func(ctx context.Context, e *Edge) error { return e.Logs(ctx, c.OutOrStdout(), opts) })
	if cs.platform == nil && wire.IsComponentName(args[0]) && errors.Is(edgeErr, ErrUnknownName) {
		return fmt.Errorf("this program cannot read the log of SlimFaas itself; run %s",
			wire.Suggester{Program: "edge"}.Command("logs", "", args[0]))
	}
	if cs.platform == nil || opts.Run != "" || !IsLogsUnavailable(edgeErr) {
		return edgeErr
	}
	err = cs.platform.CopyLogs(c, KindFunction, opts.Name, options)
	if IsLogsUnavailable(err) {
		return edgeErr
	}
	return err
}

// LogsUnavailable marks an error of Platform.CopyLogs which says that it has not found the log.
func LogsUnavailable(err error) error { return logsUnavailableError{err} }

// logsUnavailableError marks a log that no edge can serve. Whatever started the process, such as the local supervisor
// or Kubernetes, may still have it.
type logsUnavailableError struct{ error }

func (e logsUnavailableError) Unwrap() error { return e.error }

// IsLogsUnavailable reports whether an error from Edge.Logs means that no edge can serve the log, so that it
// must be fetched from the process's supervisor or orchestrator.
func IsLogsUnavailable(err error) bool {
	var unavailable logsUnavailableError
	return errors.As(err, &unavailable)
}

// Logs copies the output of a function or of a job's run to out.
func (e *Edge) Logs(ctx context.Context, out io.Writer, opts Logs) error {
	query := opts.query()
	if opts.Run == "" && !opts.IsJob {
		if opts.Replica != "" {
			query.Set("replica", opts.Replica)
		}
		err := e.copyFunctionLog(ctx, out, opts.Name, query)
		if !isNotFound(err) || e.hasFunction(ctx, opts.Name) {
			return e.explainLogsError(ctx, err, opts.Name)
		}
	}
	jobPath := "/job/" + url.PathEscape(opts.Name)
	if opts.Run == "" {
		var runs []statusview.ListedRun
		err := e.DoJSON(ctx, http.MethodGet, jobPath, nil, &runs)
		var respErr *responseError
		switch {
		case isNotFound(err), errors.As(err, &respErr) && respErr.status == http.StatusBadRequest:
			// The name is neither a function nor a job. A 400 means that it is not even a valid job name.
			suggestion := didYouMean(opts.Name, append(e.functionNames(ctx), e.jobNames(ctx)...))
			return logsUnavailableError{cmp.Or(e.explainUnknown(opts.Name),
				fmt.Errorf("function or job %q %w%s; list them with %s and %s",
					opts.Name, ErrUnknownName, suggestion, e.Suggest.Command("ls", ""), e.Suggest.Command("jobs", "")),
			)}
		case respErr != nil && respErr.status >= http.StatusInternalServerError:
			// The name may be that of a helper process, whose log needs no queue.
			return logsUnavailableError{err}
		case err != nil:
			return err
		case len(runs) == 0:
			return fmt.Errorf("job %s has not run yet; start it with %s", opts.Name, e.Suggest.Command("run", opts.Name))
		}
		opts.Run = runs[0].ID
	}
	err := e.streamLogs(ctx, out, jobPath+"/"+url.PathEscape(opts.Run)+"/logs", query)
	if isNotFound(err) {
		if e.DoJSON(ctx, http.MethodGet, jobPath+"/"+url.PathEscape(opts.Run), nil, &json.RawMessage{}) == nil {
			return e.operatorOnlyError()
		}
		if e.hasFunction(ctx, opts.Name) && e.hasFunction(ctx, opts.Run) {
			return fmt.Errorf("the second argument names a job run; for several functions, use %s",
				e.Suggest.Command("logs", "", "--functions", e.Suggest.Name(opts.Name)+","+e.Suggest.Name(opts.Run)))
		}
		return fmt.Errorf("run %q of job %q not found; list its runs with %s",
			opts.Run, opts.Name, e.Suggest.Command("jobs", opts.Name))
	}
	return err
}

// PodLogs reads the logs of a function's pods with the user's own permissions. query is that of GET /logs/{function}.
type PodLogs interface {
	CopyLog(ctx context.Context, w io.Writer, name string, query url.Values) error
}

// copyFunctionLog copies a function's log from the edge, or from Pods if the scaler may not read it.
func (e *Edge) copyFunctionLog(ctx context.Context, out io.Writer, name string, query url.Values) error {
	err := e.streamLogs(ctx, out, "/logs/"+url.PathEscape(name), query)
	if e.Pods != nil && IsLogsUnavailable(err) {
		return e.Pods.CopyLog(ctx, out, name, query)
	}
	return err
}

// explainLogsError replaces a generic 404 for a function's logs with a more helpful error. It returns any
// other err unchanged, including nil and the 404 which says that there is no output.
func (e *Edge) explainLogsError(ctx context.Context, err error, name string) error {
	var respErr *responseError
	if isNotFound(err) && errors.As(err, &respErr) && respErr.problemType != "urn:slimfaas:no-output" {
		return e.diagnoseFunctionNotFound(ctx, name)
	}
	return err
}

// streamLogs gets path and copies the response body to out as it arrives.
func (e *Edge) streamLogs(ctx context.Context, out io.Writer, path string, query url.Values) error {
	resp, err := e.send(ctx, http.MethodGet, path+"?"+query.Encode(), nil, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		var respErr *responseError
		if errors.As(err, &respErr) && respErr.problemType == "urn:slimfaas:output-refused" {
			return logsUnavailableError{err}
		}
		return err
	}
	if _, err := io.Copy(out, resp.Body); err != nil && ctx.Err() == nil {
		return fmt.Errorf("the log stream was interrupted: %w", err)
	}
	return nil
}
