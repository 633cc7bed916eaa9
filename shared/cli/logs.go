package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"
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
}

func (cs commandSet) logsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "logs NAME [RUN]",
		Short: "Print the logs of a function or job run",
		Example: `  slimfaas logs api --follow
  slimfaas logs api --tail 20
  slimfaas logs report  # the latest run of a job`,
		Args:              ArgsBetween(1, 2, "name a function or a job"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var opts Logs
	c.Flags().BoolVarP(&opts.Follow, "follow", "f", false, "go on until Ctrl-C, or until the run has ended")
	c.Flags().IntVar(&opts.Lines, "tail", 100, "how many of the last lines")
	c.Flags().StringVar(&opts.Replica, "replica", "", "only this replica of the function")
	c.RunE = func(c *cobra.Command, args []string) error {
		opts.Name = args[0]
		if len(args) > 1 {
			opts.Run = args[1]
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error { return e.Logs(ctx, c.OutOrStdout(), opts) })
	}
	return c
}

// logsUnavailableError marks a log that no edge (the SlimFaas proxy) can serve. Whatever started the process,
// such as the local supervisor or Kubernetes, may still have it.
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
	query := url.Values{"tail": {strconv.Itoa(opts.Lines)}, "follow": {strconv.FormatBool(opts.Follow)}}
	if opts.Run == "" {
		if opts.Replica != "" {
			query.Set("replica", opts.Replica)
		}
		err := e.streamLogs(ctx, out, "/logs/"+url.PathEscape(opts.Name)+"?"+query.Encode())
		if !isNotFound(err) || e.hasFunction(ctx, opts.Name) {
			return e.explainLogsError(ctx, err, opts.Name)
		}
	}
	jobPath := "/job/" + url.PathEscape(opts.Name)
	if opts.Run == "" {
		var runs []struct {
			ID string `json:"Id"`
		}
		err := e.DoJSON(ctx, http.MethodGet, jobPath, nil, &runs)
		var respErr *responseError
		switch {
		case isNotFound(err), errors.As(err, &respErr) && respErr.status == http.StatusBadRequest:
			// The name is neither a function nor a job. A 400 means that it is not even a valid job name.
			suggestion := didYouMean(opts.Name, append(e.functionNames(ctx), e.jobNames(ctx)...))
			return logsUnavailableError{
				fmt.Errorf("there is no function and no job %q here%s; `slimfaas ls` and `slimfaas jobs` list them",
					opts.Name, suggestion),
			}
		case err != nil:
			return err
		case len(runs) == 0:
			return fmt.Errorf("the job %s has not run yet", opts.Name)
		}
		opts.Run = runs[0].ID
	}
	err := e.streamLogs(ctx, out, jobPath+"/"+url.PathEscape(opts.Run)+"/logs?"+query.Encode())
	if isNotFound(err) {
		if e.DoJSON(ctx, http.MethodGet, jobPath+"/"+url.PathEscape(opts.Run), nil, &json.RawMessage{}) == nil {
			return e.operatorOnlyError()
		}
		return fmt.Errorf("there is no run %q of a job %q; `slimfaas jobs %s` lists them", opts.Run, opts.Name, opts.Name)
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
func (e *Edge) streamLogs(ctx context.Context, out io.Writer, path string) error {
	resp, err := e.send(ctx, http.MethodGet, path, nil, nil)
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
		return fmt.Errorf("the log broke off: %w", err)
	}
	return nil
}
