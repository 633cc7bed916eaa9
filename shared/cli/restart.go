package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/notify"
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
its replacement. The command returns when no old replica receives calls any more.`,
		Example:           "  slimfaas restart api\n  slimfaas restart api --timeout 30s",
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, missingFunctionMessage),
	}
	flags := addDrainFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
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
			for state.Restarting {
				progress.print(&state)
				if !notify.Sleep(ctx, restartPollInterval) {
					return fmt.Errorf("the restart of %s continues in the background: %w", name, ctx.Err())
				}
				state = explanation{}
				if err := e.explainDespiteFailover(ctx, name, &state); err != nil {
					return fmt.Errorf("the restart of %s has started, but its status is unknown: %w", name, err)
				}
			}
			progress.print(&state)
			fmt.Fprintln(c.OutOrStdout(), name+" is restarted")
			return nil
		})
	}
	return c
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
