package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// DefaultWakeAllTimeout is the default time limit for waking all functions.
const DefaultWakeAllTimeout = 90 * time.Second

const wakeAllPollInterval = 250 * time.Millisecond

func (cs commandSet) wakeAllCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "wake-all",
		Short: "Keep all functions awake, before uninstalling SlimFaas",
		Long: `Wake every function and keep it awake, so that SlimFaas can be uninstalled.

Functions start after their dependencies. After two thirds of the timeout, the remaining ones start regardless.
Paused functions are skipped. Nothing goes to sleep until you run the command with --undo, or until all SlimFaas
components have been stopped at the same time, as by an uninstall.`,
		Example: cs.examples("wake-all", "wake-all --undo"),
		Args:    ArgsBetween(0, 0, ""),
	}
	timeout := durationFlag(c, "timeout", DefaultWakeAllTimeout, "how long to wait until all functions are ready")
	undo := c.Flags().Bool("undo", false, "let functions go to sleep again")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *timeout < time.Second {
			return program.UsageErrorf("--timeout must be at least 1s")
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			method, body := http.MethodPut, any(map[string]any{"TimeoutSeconds": int64(*timeout / time.Second)})
			if *undo {
				method = http.MethodDelete
				body = nil
			}
			err := e.DoJSON(ctx, method, "/keep-awake", body, nil)
			switch {
			case isNotFound(err):
				return e.operatorOnlyError()
			case err != nil:
				return err
			case *undo:
				fmt.Fprintln(c.OutOrStdout(), "functions go to sleep again when they are idle")
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, *timeout)
			defer cancel()
			return WaitUntilAwake(ctx, c.OutOrStdout(), func(ctx context.Context) (override.Progress, error) {
				var progress override.Progress
				err := e.DoJSON(ctx, http.MethodGet, "/keep-awake", nil, &progress)
				return progress, err
			})
		})
	}
	return c
}

// WaitUntilAwake calls poll until every function that can be woken is ready or ctx ends, and prints the
// functions that are not awake and the Services that depend on SlimFaas. It returns an error if some functions are
// still not ready. poll fetches the progress of the request to keep all functions awake.
func WaitUntilAwake(ctx context.Context, out io.Writer, poll func(context.Context) (override.Progress, error)) error {
	progress, err := poll(ctx)
	for (err != nil || len(progress.Pending) > 0) && notify.Sleep(ctx, wakeAllPollInterval) {
		next, nextErr := poll(ctx)
		if nextErr == nil {
			progress = next
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("the request is recorded, but the functions' state is unknown: %w", err)
	}
	for _, f := range progress.Skipped {
		fmt.Fprintf(out, "%s is skipped: %s\n", f.Name, printable.Escape(f.Reason))
	}
	for _, f := range progress.Pending {
		state := "is not ready yet"
		if f.Wanted == 0 {
			state = "is still at 0 replicas"
		}
		fmt.Fprintf(out, "%s %s: %s\n", f.Name, state, printable.Escape(f.Reason))
	}
	printRoutedServices(out, progress.Services)
	if n := len(progress.Pending); n > 0 {
		return fmt.Errorf("%s did not become ready in time; the request stays in effect",
			userinput.FormatCount(n, "function"))
	}
	fmt.Fprintf(out, "%s ready and kept awake\n", userinput.FormatCount(progress.Ready, "function"))
	return nil
}

// printRoutedServices names the Kubernetes Services that an uninstall would leave without working endpoints.
func printRoutedServices(out io.Writer, services []string) {
	for _, service := range services {
		fmt.Fprintf(out, "Service %s needs its selector back: it points at the edges\n", printable.Escape(service))
	}
	if len(services) > 0 {
		fmt.Fprintln(out, "If you restore a selector after the uninstall, also run in its namespace: "+
			"kubectl delete endpointslice -l endpointslice.kubernetes.io/managed-by=scaler.slimfaas.io")
	}
}
