package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// restartPollInterval is how often the restart command checks whether the restart has finished.
const restartPollInterval = 50 * time.Millisecond

// failoverTimeout is how long the restart command waits for another scaler to take over.
const failoverTimeout = 30 * time.Second

func (cs commandSet) restartCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "restart FUNCTION",
		Short: "Replace a function's replicas with new ones",
		Long: `Replace all replicas of a function, for example after a code change. Running calls may finish first.

Replicas are replaced a quarter at a time while the others keep serving. With a single replica, new calls wait for
its replacement. The command returns when all new replicas are ready. It fails if one of them crashes three times in
a row or exceeds its start timeout, and the old replicas that have not been stopped then keep serving.

On Kubernetes, a restart without --force waits while only the old pods of a rollout are ready. It fails if the new
pods do not start.`,
		Example:           cs.examples("restart api", "restart api --timeout 30s"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, cs.missingFunctionMessage()),
	}
	flags := addDrainFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := cs.resolve(c, args, KindFunction, KindProcess); err != nil {
			return err
		}
		if name, ok := cs.processArg(args); ok {
			if c.Flags().Changed("force") || c.Flags().Changed("timeout") {
				return program.UsageErrorf("--force and --timeout apply to functions; a process gets its shutdown.timeoutSeconds")
			}
			return cs.restartProcess(c, name)
		}
		query, err := flags.query(c)
		if err != nil {
			return err
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			name := args[0]
			progress := newDrainProgress(c, query)
			// state holds the response of /restart, and later those of /explain, which have the same form.
			var state explanation
			err := e.DoJSON(ctx, http.MethodPost, "/restart/"+url.PathEscape(name)+query, nil, &state)
			switch {
			case isNotFound(err):
				return e.diagnoseFunctionNotFound(ctx, name)
			case err != nil:
				return err
			case !state.Restarting && state.Replicas.Requested == 0:
				fmt.Fprintln(c.OutOrStdout(), name+" is asleep; the next call starts a new replica")
				return nil
			}
			return e.followRestart(ctx, c, name, &state, progress)
		})
	}
	return c
}

// followRestart shows the progress of a restart, and then its result. state is the response that began it.
func (e *Edge) followRestart(
	ctx context.Context, c *cobra.Command, name string, state *explanation, drain *drainProgress,
) error {
	expectsResult := state.Restart != nil // false if there was nothing to restart
	start := restartProgress{out: c.ErrOrStderr(), countSince: time.Now()}
	for state.Restarting || (state.Restart != nil && state.Restart.State == statusview.RestartRunning) {
		drain.print(state)
		start.print(state.Restart)
		if !notify.Sleep(ctx, restartPollInterval) {
			return fmt.Errorf("the restart of %s continues in the background: %w", name, ctx.Err())
		}
		state = &explanation{}
		if err := e.explainDespiteFailover(ctx, name, state); err != nil {
			return fmt.Errorf("the restart of %s has started, but its status is unknown: %w", name, err)
		}
	}
	drain.print(state)
	isUnconfirmed := state.Restart == nil && state.Replicas.Ready < state.Replicas.Requested
	switch result := state.Restart; {
	case isUnconfirmed && expectsResult:
		return fmt.Errorf("another scaler has taken over, and not all replicas of %s are ready; run %s",
			name, e.Suggest.Command("explain", name))
	case result == nil:
	case result.State != statusview.RestartSucceeded:
		return restartError(name, result, e.Suggest)
	case result.Wanted == 0:
		fmt.Fprintln(c.ErrOrStderr(), "it was scaled to zero meanwhile, so new replicas start at its next wake")
	}
	fmt.Fprintln(c.OutOrStdout(), name+" is restarted")
	return nil
}

func restartError(name string, result *statusview.Restart, suggest wire.Suggester) error {
	remaining := ""
	if result.OldReady > 0 {
		remaining = "; it is still served by " + userinput.FormatCount(result.OldReady, "old replica")
	}
	return fmt.Errorf("the restart of %s failed: %s%s; see %s",
		name, printable.Escape(result.Detail), remaining, suggest.Command("logs", name))
}

// restartProgress tells the user how many new replicas are ready, and why the next one is not.
type restartProgress struct {
	out        io.Writer
	count      string
	countSince time.Time
	detail     string
}

// print writes what is new in restart, which may be nil.
func (p *restartProgress) print(restart *statusview.Restart) {
	if restart == nil {
		return
	}
	hasNews := p.count != "" || restart.NewReady > 0 || restart.Cause.IsFailure()
	if !hasNews && time.Since(p.countSince) < quietAsyncWait { // a quick restart prints only its result
		return
	}
	if count := fmt.Sprintf("new replicas ready: %d of %d", restart.NewReady, restart.Wanted); count != p.count {
		p.count = count
		p.countSince = time.Now()
		fmt.Fprintln(p.out, count)
	}
	isUnusual := restart.Cause.IsFailure() || time.Since(p.countSince) >= quietWait
	if isUnusual && restart.Detail != "" && restart.Detail != p.detail {
		p.detail = restart.Detail
		fmt.Fprintln(p.out, "not ready: "+printable.Escape(restart.Detail))
	}
}

// explainDespiteFailover reads a function's explanation, and retries while the edge finds no leading scaler.
func (e *Edge) explainDespiteFailover(ctx context.Context, name string, result any) error {
	for deadline := time.Now().Add(failoverTimeout); ; {
		err := e.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, result)
		var response *responseError
		isUnavailable := errors.As(err, &response) && response.status == http.StatusServiceUnavailable
		if !isUnavailable || time.Now().After(deadline) || !notify.Sleep(ctx, explainPollInterval) {
			return err
		}
	}
}
