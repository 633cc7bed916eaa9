package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// defaultPauseWait is how long the pause command waits for the replicas to stop. It is the default time that
	// running calls get to finish, plus shutdownAllowance.
	defaultPauseWait = 6 * time.Minute
	// shutdownAllowance is how long a replica is expected to take to shut down, at most.
	shutdownAllowance = time.Minute
)

// IsPaused reports whether an edge refused a request because the function, or one that it depends on, is paused.
func IsPaused(err error) bool {
	var r *responseError
	return errors.As(err, &r) && r.problemType == problem.TypePaused
}

func (cs commandSet) pauseCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "pause FUNCTION",
		Short:   "Keep a function at zero replicas for maintenance",
		Example: cs.examples("pause api", "pause api --force"),
		Long: `Keep a function at zero replicas for maintenance, until it is resumed.

Running calls may finish first. New sync calls get a 503, and async calls wait. Nothing wakes the function, and the
pause survives restarts of SlimFaas. The command returns when the last replica has stopped.`,
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, cs.missingFunctionMessage()),
	}
	wait := durationFlag(c, "wait", defaultPauseWait,
		"how long to wait for the replicas to stop; 0 returns at once")
	flags := addDrainFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *wait < 0 {
			return program.UsageErrorf("--wait must not be negative")
		}
		query, err := flags.query(c)
		if err != nil {
			return err
		}
		if !c.Flags().Changed("wait") {
			*wait = max(*wait, flags.timeout+shutdownAllowance)
		}
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			name := args[0]
			progress := newDrainProgress(c, query)
			err := e.sendPauseRequest(ctx, http.MethodPut, name, query)
			if err != nil {
				return err
			}
			if *wait == 0 {
				fmt.Fprintf(c.OutOrStdout(), "%s is being paused, and its replicas may still be running; "+
					"run %s to wait until they have stopped\n", name, e.Suggest.Command("pause", name))
				return nil
			}
			err = e.waitUntilReplicasStopped(ctx, progress, name, *wait)
			if err == nil {
				fmt.Fprintf(c.OutOrStdout(), "%s is paused; run %s to resume it\n", name, e.Suggest.Command("resume", name))
			}
			return err
		})
	}
	return c
}

func (cs commandSet) resumeCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "resume FUNCTION",
		Short:             "Resume a paused function",
		Example:           cs.examples("resume api"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, cs.missingFunctionMessage()),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
				err := e.sendPauseRequest(ctx, http.MethodDelete, args[0], "")
				if err != nil {
					return err
				}
				outcome := "is resumed; the next call wakes it"
				if isNotFound(e.DoJSON(ctx, http.MethodGet, "/status-function/"+url.PathEscape(args[0]), nil, nil)) {
					outcome = "no longer exists; it will not be paused if you recreate it"
				}
				fmt.Fprintln(c.OutOrStdout(), args[0], outcome)
				return nil
			})
		},
	}
}

// sendPauseRequest pauses the function if method is PUT, and resumes it if method is DELETE.
func (e *Edge) sendPauseRequest(ctx context.Context, method, name, query string) error {
	err := e.DoJSON(ctx, method, "/pause/"+url.PathEscape(name)+query, nil, nil)
	switch {
	case !isNotFound(err):
		return err
	case e.hasFunction(ctx, name):
		return e.operatorOnlyError()
	}
	return e.UnknownFunctionError(ctx, name)
}

// waitUntilReplicasStopped waits until a paused function has no replica left, not even a terminating one.
func (e *Edge) waitUntilReplicasStopped(
	ctx context.Context, progress *drainProgress, name string, timeout time.Duration,
) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		var state explanation
		err := e.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, &state)
		switch {
		case err != nil: // keep polling: the scaler (which serves the explanation) may be failing over
		case state.Pause == nil:
			return fmt.Errorf("%s was resumed before its replicas had stopped", name)
		default:
			progress.print(&state)
			if state.Pause.Stopped {
				return nil
			}
		}
		if !notify.Sleep(ctx, explainPollInterval) {
			if errors.Is(ctx.Err(), context.Canceled) {
				return fmt.Errorf("%s stays paused: %w", name, ctx.Err())
			}
			return fmt.Errorf("%s is paused, but its replicas have not stopped yet; repeat the command to wait longer "+
				"(--wait), or add --force to stop them now", name)
		}
	}
}
