package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// explanation is the response of /explain, with the methods that print it.
type explanation statusview.Explanation

// sleepsInMs returns the time until an idle function scales to zero. The result is not positive if that is
// not expected.
func (result *explanation) sleepsInMs() int64 {
	activity := &result.Inputs
	if result.ReasonCode != function.CodeIdle || activity.ReplicasMin > 0 || activity.LastActiveAgoMs == nil {
		return 0
	}
	return int64(activity.IdleTimeoutSeconds)*1000 - *activity.LastActiveAgoMs
}

func (cs commandSet) explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "explain (FUNCTION | job/JOB)",
		Aliases: []string{"describe", "inspect"},
		Short:   "Show a function's state, configuration and problems",
		Long: `Show the state of a function, why it is awake or asleep, what happens next, and any problems,
such as crashes, failing health checks and invalid annotations.

For job/NAME, show the schedules of a job, how its last run ended, and why runs are waiting.`,
		Example:           cs.examples("explain api", "explain job/report", "describe function api"),
		Args:              ArgsBetween(1, 2, cs.missingFunctionMessage()),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		args = []string{strings.Join(args, "/")} // KIND NAME means KIND/NAME
		if err := cs.resolve(c, args, KindFunction, KindJob, KindProcess); err != nil {
			return err
		}
		if name, ok := cs.processArg(args); ok {
			return cs.showProcess(c, name, *asJSON, false)
		}
		name, isJob, err := parseResource(args)
		if err != nil {
			return err
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			path := "/explain/" + url.PathEscape(name)
			if isJob {
				path = "/explain/job/" + url.PathEscape(name)
			}
			err := e.DoJSON(ctx, http.MethodGet, path, nil, &resp)
			if err == nil && isJob {
				resp = e.addJobHistory(ctx, resp)
			}
			_, isRefusal := errors.AsType[*responseError](err)
			switch {
			case isNotFound(err) && isJob:
				// If the job exists, the 404 means that /explain is hidden from this caller.
				if e.DoJSON(ctx, http.MethodGet, "/job/"+url.PathEscape(name), nil, nil) == nil {
					return e.operatorOnlyError()
				}
				return e.unknownJobError(ctx, name)
			case isNotFound(err) && !e.hasFunction(ctx, name) && slices.Contains(e.jobNames(ctx), name):
				return fmt.Errorf("%s is a job; use %s", name, e.Suggest.Command("explain", "job/"+name))
			case isNotFound(err):
				return e.diagnoseFunctionNotFound(ctx, name)
			case isRefusal && !isJob:
				// If the list cannot be read, err is the better message.
				if listing, _ := e.fetchOverview(ctx, name); len(listing.Followers) > 0 {
					return printFollower(c.OutOrStdout(), listing.Followers[0], *asJSON)
				}
				return err
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			var text strings.Builder
			if isJob {
				err = printJobExplanation(&text, resp, e.Suggest)
			} else {
				err = e.printExplanation(ctx, &text, resp)
			}
			fmt.Fprint(c.OutOrStdout(), e.addSelection(text.String()))
			return err
		})
	}
	return c
}

func (e *Edge) printExplanation(ctx context.Context, out io.Writer, resp []byte) error {
	var result explanation
	if err := json.Unmarshal(resp, &result); err != nil {
		return fmt.Errorf("reading the explanation: %w", err)
	}
	listing, _ := e.fetchOverview(ctx, result.Function) // the explanation is useful without it
	return result.print(out, listing, e.Suggest)
}
