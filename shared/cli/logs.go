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

// Logs is which output to show.
type Logs struct {
	Name    string // of a function, or of a job
	Replica string // of a function; empty: all that there are
	Run     string // of a job; empty: the newest
	Lines   int
	Follow  bool
}

func (a asker) logs() *cobra.Command {
	c := &cobra.Command{
		Use: "logs NAME [RUN]", Short: "Show what a function or a run of a job has printed", GroupID: system,
		Example: "  slimfaas logs fibonacci1 --follow\n  slimfaas logs greet                      # the newest run of a job",
		Args:    Words(1, 2, "name a function or a job"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	var what Logs
	c.Flags().BoolVarP(&what.Follow, "follow", "f", false, "go on until Ctrl-C, or until the run has ended")
	c.Flags().IntVar(&what.Lines, "tail", 100, "how many of the last lines")
	c.Flags().StringVar(&what.Replica, "replica", "", "only this replica of the function")
	c.RunE = func(c *cobra.Command, args []string) error {
		what.Name = args[0]
		if len(args) > 1 {
			what.Run = args[1]
		}
		return a.with(c, func(ctx context.Context, e *Edge) error { return e.Logs(ctx, c.OutOrStdout(), what) })
	}
	return c
}

// notHere is the error of a log that no edge can show. Whoever runs the process may have it.
type notHere struct{ error }

func (n notHere) Unwrap() error { return n.error }

// Elsewhere says of an error of Logs that no edge can show this log, so that whoever runs the process has to be asked.
func Elsewhere(err error) bool {
	var n notHere
	return errors.As(err, &n)
}

// Logs copies what a function or a run has printed.
func (e *Edge) Logs(ctx context.Context, out io.Writer, what Logs) error {
	query := url.Values{"tail": {strconv.Itoa(what.Lines)}, "follow": {strconv.FormatBool(what.Follow)}}
	if what.Run == "" {
		if what.Replica != "" {
			query.Set("replica", what.Replica)
		}
		err := e.copy(ctx, out, "/logs/"+url.PathEscape(what.Name)+"?"+query.Encode())
		if !missing(err) || e.knows(ctx, what.Name) {
			return e.explained(ctx, err, what.Name)
		}
	}
	job := "/job/" + url.PathEscape(what.Name)
	if what.Run == "" {
		var runs []struct {
			ID string `json:"Id"`
		}
		err := e.Ask(ctx, http.MethodGet, job, nil, &runs)
		var r *refused
		switch {
		case missing(err), errors.As(err, &r) && r.status == http.StatusBadRequest: // no job can have such a name
			near := didYouMean(what.Name, append(e.functionNames(ctx), e.jobNames(ctx)...))
			return notHere{fmt.Errorf("there is no function and no job %q here%s; `slimfaas ls` and `slimfaas jobs` list them", what.Name, near)}
		case err != nil:
			return err
		case len(runs) == 0:
			return fmt.Errorf("the job %s has not run yet", what.Name)
		}
		what.Run = runs[0].ID
	}
	err := e.copy(ctx, out, job+"/"+url.PathEscape(what.Run)+"/logs?"+query.Encode())
	if missing(err) {
		if e.Ask(ctx, http.MethodGet, job+"/"+url.PathEscape(what.Run), nil, &json.RawMessage{}) == nil {
			return e.noOperator()
		}
		return fmt.Errorf("there is no run %q of a job %q; `slimfaas jobs %s` lists them", what.Run, what.Name, what.Name)
	}
	return err
}

// explained is the error of a function's log in the words that fit.
func (e *Edge) explained(ctx context.Context, err error, name string) error {
	var r *refused
	if missing(err) && errors.As(err, &r) && r.kind != "urn:slimfaas:no-output" {
		return e.noFunction(ctx, name)
	}
	return err
}

// copy copies the body of an answer as it comes.
func (e *Edge) copy(ctx context.Context, out io.Writer, path string) error {
	answer, err := e.send(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if err := refusal(answer); err != nil {
		var r *refused
		if errors.As(err, &r) && r.kind == "urn:slimfaas:output-refused" {
			return notHere{err}
		}
		return err
	}
	if _, err := io.Copy(out, answer.Body); err != nil && ctx.Err() == nil {
		return fmt.Errorf("the log broke off: %w", err)
	}
	return nil
}
