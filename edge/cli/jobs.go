package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

func (cs commandSet) runCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "run JOB [ARGUMENT]...",
		Short:             "Start a job run",
		Long:              `Start a run of a job and print its ID. Put arguments that begin with a dash after "--".`,
		Example:           cs.examples("run report 2026 --logs", "run report -- --verbose 2026"),
		Args:              ArgsBetween(1, 1<<20, "specify a job; "+cs.command("jobs")+" lists them"),
		ValidArgsFunction: cs.completeJobNames,
	}
	wait := c.Flags().Bool("wait", false,
		"wait for the run to finish and print its output; exit with 1 if it fails")
	logs := c.Flags().Bool("logs", false, "like --wait, but stream the output while the job runs")
	environment := c.Flags().StringArrayP("env", "e", nil, "environment variable for this run, as NAME=value")
	asJSON := JSONFlag(c)
	c.MarkFlagsMutuallyExclusive("logs", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		type variable struct {
			Name  string `json:"Name"`
			Value string `json:"Value"`
		}
		body := struct {
			Args         []string   `json:"Args"`
			Environments []variable `json:"Environments,omitempty"`
		}{Args: args[1:]}
		for _, line := range *environment {
			name, value, ok := strings.Cut(line, "=")
			if !ok || name == "" {
				return program.UsageErrorf("invalid --env %q: expected NAME=value", line)
			}
			body.Environments = append(body.Environments, variable{name, value})
		}
		if err := cs.resolve(c, args[:1], KindJob); err != nil {
			return err
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			var acceptedRun jobRun
			path := "/job/" + url.PathEscape(args[0])
			err := e.DoJSON(ctx, http.MethodPost, path, body, &resp)
			if isNotFound(err) {
				if c.ArgsLenAtDash() == 0 { // probably meant a local command, as in `slimfaas run -- npm start`
					return fmt.Errorf("job %q not found; %s starts jobs; "+
						"to run the application in this directory, use `slimfaas up -- %s`",
						args[0], cs.command("run"), strings.Join(args, " "))
				}
				return e.refusedRunError(ctx, args[0])
			}
			if err == nil {
				err = json.Unmarshal(resp, &acceptedRun)
			}
			if err == nil && (*wait || *logs) && !*asJSON {
				defer e.reportQueuedRun(ctx, c.ErrOrStderr(), args[0], acceptedRun.ID)()
			}
			if err == nil && *logs {
				err = e.Logs(ctx, c.OutOrStdout(), Logs{Name: args[0], Run: acceptedRun.ID, Lines: 1000, Follow: true})
			}
			if err == nil && (*wait || *logs) {
				resp, err = e.fetchStatus(ctx, path+"/"+acceptedRun.ID, true)
			}
			switch {
			case err != nil:
				return err
			case *asJSON:
				if err := PrintJSON(c.OutOrStdout(), resp); err != nil || !*wait {
					return err
				}
			case !*wait && !*logs:
				fmt.Fprintln(c.OutOrStdout(), acceptedRun.ID)
				return nil
			}
			var finishedRun jobRun
			if err := json.Unmarshal(resp, &finishedRun); err != nil {
				return fmt.Errorf("reading the run: %w", err)
			}
			if !*asJSON && !*logs {
				fmt.Fprint(c.OutOrStdout(), printable.String(valueOrZero(finishedRun.Output)))
			}
			return finishedRun.resultError()
		})
	}
	return c
}

// resultError returns an error that describes how the run ended, or nil if it succeeded.
func (r *jobRun) resultError() error {
	if r.State == "Succeeded" {
		return nil
	}
	text := "run " + r.ID + " " + strings.ToLower(r.State)
	if r.State == "Cancelled" {
		text = "run " + r.ID + " was cancelled"
	}
	if r.ExitCode != nil {
		text += " with exit code " + strconv.Itoa(int(*r.ExitCode))
	}
	if reason := valueOrZero(r.Reason); reason != "" {
		text += ": " + reason
	}
	return errors.New(text)
}

func (cs commandSet) completeJobNames(
	c *cobra.Command, args []string, _ string,
) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		_ = cs.withEdge(c, func(ctx context.Context, e *Edge) error { // completion ignores errors
			var jobs []jobStatus
			err := e.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &jobs)
			for _, job := range jobs {
				names = append(names, job.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (cs commandSet) jobsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "jobs [JOB]",
		Short: "List jobs, or the runs of a job",
		Long: `List each job with its schedules, its next run, and the result and duration of its last run. PROBLEMS
shows invalid settings, repeated failures and failing schedules. With a name, list the runs of that job:
the newest 1,000 that have started, and the next 1,000 that are queued.`,
		Example: cs.examples(
			"jobs",
			"jobs report  # the runs of one job"),
		Args:              ArgsBetween(0, 1, ""),
		ValidArgsFunction: cs.completeJobNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := cs.resolve(c, args, KindJob); err != nil {
			return err
		}
		path, toRows := "/jobs/status", jobRows
		if len(args) == 1 {
			path, toRows = "/job/"+url.PathEscape(args[0]), runRows
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			err := e.DoJSON(ctx, http.MethodGet, path, nil, &resp)
			if err == nil && len(args) == 1 {
				defer noteOmittedRuns(c.ErrOrStderr(), resp)
			}
			switch {
			case isNotFound(err) && len(args) == 1:
				return e.unknownJobError(ctx, args[0])
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			table, err := toRows(resp)
			if err != nil {
				return fmt.Errorf("reading the jobs: %w", err)
			}
			switch {
			case len(table) > 1:
				return PrintTable(c.OutOrStdout(), table)
			case len(args) == 1:
				fmt.Fprintf(c.OutOrStdout(), "No runs found. Start one with %s.\n", e.Suggest.Command("run", args[0]))
			default:
				fmt.Fprintln(c.OutOrStdout(), "No jobs found. To define one, see "+repositoryURL+"docs/guides/jobs.md")
			}
			return nil
		})
	}
	return c
}
