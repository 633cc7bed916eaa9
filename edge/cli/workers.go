package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// workersCommand returns the `workers` command.
func (cs commandSet) workersCommand() *cobra.Command {
	c := AsParentCommand(&cobra.Command{
		Use:     "workers",
		Short:   "Manage the names that workers have registered",
		Long:    "A worker is an external process that connects to SlimFaas and registers a name to receive calls.",
		Example: cs.examples("workers ls", "workers rm 'reports-*'"),
	})
	c.AddCommand(cs.listWorkersCommand(), cs.removeWorkerNamesCommand())
	return c
}

func (cs commandSet) listWorkersCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the names of connected and disconnected workers",
		Example: cs.examples("workers ls"),
		Args:    ArgsBetween(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var registrations []statusview.WorkerName
			received := receivedJSON{target: &registrations}
			err := e.DoJSON(ctx, http.MethodGet, "/workers", nil, &received)
			switch {
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), received.text)
			case len(registrations) == 0:
				fmt.Fprintln(c.OutOrStdout(), "No workers found.")
				return nil
			}
			rows := [][]string{{"NAME", "HOLDER", "WORKERS", "STORED CALLS"}}
			for _, registration := range registrations {
				storedCalls := "no"
				if registration.HasStoredCalls {
					storedCalls = "yes"
				}
				rows = append(rows, []string{
					registration.Name, printable.Escape(registration.QuotaOwner),
					strconv.Itoa(registration.ConnectedWorkers), storedCalls,
				})
			}
			return PrintTable(c.OutOrStdout(), rows)
		})
	}
	return c
}

func (cs commandSet) removeWorkerNamesCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "forget NAME",
		Short: "Remove the names of disconnected workers",
		Long: `Remove the names of disconnected workers. A trailing * matches any text.

Calls to a removed name get 404 until a worker registers it again.
A name stays while it has connected workers, pending async calls or dead letters.`,
		Example: cs.examples("workers forget 'reports-*'"),
		Args:    ArgsBetween(1, 1, "specify a worker name or pattern, such as reports-7 or 'reports-*'"),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				var result statusview.DeletedWorkerNames
				err := e.DoJSON(ctx, http.MethodDelete, "/workers/"+url.PathEscape(args[0]), nil, &result)
				if err != nil {
					return err
				}
				fmt.Fprintf(c.OutOrStdout(), "names removed: %d\n", result.Deleted)
				if result.Kept > 0 {
					fmt.Fprintf(c.OutOrStdout(), "names kept because they have workers or stored calls: %d\n", result.Kept)
				}
				return nil
			})
		},
	}
}
