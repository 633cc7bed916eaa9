package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/program/progress"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

func (cs commandSet) namespacesCommand() *cobra.Command {
	c := cs.listNamespacesCommand()
	c.Use = "namespaces"
	c.Short = "List and erase what Kubernetes namespaces have stored"
	c.Example = cs.examples("namespaces", "namespaces rm old-staging")
	c.AddCommand(cs.listNamespacesCommand(), cs.eraseNamespaceCommand())
	return c
}

func (cs commandSet) listNamespacesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List what each namespace has stored",
		Example: cs.examples("namespaces ls"),
		Args:    ArgsBetween(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var list []statusview.Namespace
			received := receivedJSON{target: &list}
			err := e.DoJSON(ctx, http.MethodGet, "/namespaces", nil, &received)
			switch {
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), received.text)
			case len(list) == 0:
				fmt.Fprintln(c.OutOrStdout(), "No namespaces found.")
				return nil
			}
			return printNamespaces(c.OutOrStdout(), list...)
		})
	}
	return c
}

func (cs commandSet) eraseNamespaceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAMESPACE",
		Short: "Erase all that a namespace has stored",
		Long: `Erase the calls, dead letters, streams, data, schedules, job runs, worker names and
pauses of a namespace that has no function or job. This cannot be undone.

A preview is erased without this command, once its Namespace is deleted.`,
		Example: cs.examples("namespaces rm old-staging"),
		Args:    ArgsBetween(1, 1, "missing namespace; "+cs.command("namespaces")+" lists the namespaces"),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				var erased statusview.Namespace
				err := e.DoJSON(ctx, http.MethodDelete, "/namespaces/"+url.PathEscape(args[0]), nil, &erased)
				if err != nil {
					return err
				}
				fmt.Fprintln(c.OutOrStdout(), "namespace erased:", printable.Escape(erased.Name))
				return printNamespaces(c.OutOrStdout(), erased)
			})
		},
	}
}

func printNamespaces(out io.Writer, list ...statusview.Namespace) error {
	rows := [][]string{{
		"NAMESPACE", "PREVIEW", "FUNCTIONS", "JOBS", "CALLS", "DEAD", "STREAMS", "DATA", "SCHEDULES", "RUNS", "WORKERS",
		"OVERRIDES",
	}}
	for i := range list {
		n := &list[i]
		preview, data := "no", "0"
		if n.IsPreview {
			preview = "yes"
		}
		if n.DataItems > 0 {
			data = fmt.Sprintf("%d (%s)", n.DataItems, progress.FormatSize(int64(n.DataBytes)))
		}
		rows = append(rows, []string{
			printable.Escape(n.Name), preview, strconv.Itoa(n.Functions), strconv.Itoa(n.Jobs),
			strconv.FormatUint(n.Calls, 10), strconv.Itoa(n.DeadLetters), strconv.Itoa(n.Streams), data,
			strconv.Itoa(n.Schedules), strconv.Itoa(n.Runs), strconv.Itoa(n.WorkerNames), strconv.Itoa(n.Overrides),
		})
	}
	return PrintTable(out, rows)
}
