package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// restartPause is the time between two questions whether a restart has ended.
const restartPause = 50 * time.Millisecond

func (a asker) restart() *cobra.Command {
	c := &cobra.Command{
		Use: "restart FUNCTION", GroupID: functions,
		Short: "Replace all replicas of a function by new ones, as after a change of its code",
		Long: `Replace all replicas of a function by new ones. Calls that run may end first.

With several replicas a quarter goes at a time, while the others answer. Calls of a single one wait for its successor.
The command ends when no call reaches an old replica any more.`,
		Example: "  slimfaas restart fibonacci1", ValidArgsFunction: a.names,
		Args: Words(1, 1, nameOne),
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(c, func(ctx context.Context, e *Edge) error {
			name := args[0]
			var now struct {
				explanation
				Restarting bool `json:"Restarting"`
			}
			err := e.Ask(ctx, http.MethodPost, "/restart/"+url.PathEscape(name), nil, &now)
			switch {
			case missing(err):
				return e.noFunction(ctx, name)
			case err != nil:
				return err
			case !now.Restarting && now.Replicas.Wanted == 0:
				fmt.Fprintln(c.OutOrStdout(), name+" sleeps; its next call starts a new replica")
				return nil
			}
			waits := ""
			for now.Restarting {
				if text := strings.Join(now.Awaited, ", "); strings.Contains(text, " open on ") && text != waits {
					fmt.Fprintln(c.ErrOrStderr(), "waits for calls that run: "+text)
					waits = text
				}
				if !notify.Pause(ctx, restartPause) {
					return fmt.Errorf("the restart of %s goes on: %w", name, ctx.Err())
				}
				now.Restarting, now.Awaited = false, nil
				if err := e.Ask(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, &now); err != nil {
					return fmt.Errorf("the restart of %s has begun, and whether it has ended is not known: %w", name, err)
				}
			}
			fmt.Fprintln(c.OutOrStdout(), name+" is restarted")
			return nil
		})
	}
	return c
}
