package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

func (cs commandSet) hostsCommand() *cobra.Command {
	c := AsParentCommand(&cobra.Command{
		Use:   "hosts",
		Short: "Manage the host names that are reserved for functions",
		Long: `The host name of a function that has vanished stays reserved until a function claims it or you release it.
Requests for it get 404. On Docker, they get 503 for the first 24 hours, because the project may return.`,
		Example: cs.examples("hosts ls", "hosts release wiki.example.com"),
	})
	c.AddCommand(cs.listHostsCommand(), cs.releaseHostCommand())
	return c
}

func (cs commandSet) listHostsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the host names of current and vanished functions",
		Example: cs.examples("hosts ls"),
		Args:    ArgsBetween(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var hosts []statusview.ReservedHost
			received := receivedJSON{target: &hosts}
			err := e.DoJSON(ctx, http.MethodGet, "/hosts", nil, &received)
			switch {
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), received.text)
			case len(hosts) == 0:
				fmt.Fprintln(c.OutOrStdout(), "No hosts found.")
				return nil
			}
			rows := [][]string{{"HOST", "FUNCTION", "STATE"}}
			for _, h := range hosts {
				rows = append(rows, []string{h.Host, printable.Escape(h.Function), h.State})
			}
			return PrintTable(c.OutOrStdout(), rows)
		})
	}
	return c
}

func (cs commandSet) releaseHostCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "release HOST",
		Short: "Release the host name of a vanished function",
		Long: `Release the host name or wildcard of a vanished function.

The edge then serves its own routes under that name, including /function/.
Remove the name from your reverse proxy first.`,
		Example: cs.examples("hosts release wiki.example.com"),
		Args:    ArgsBetween(1, 1, "specify a host name or wildcard, such as wiki.example.com or '*.example.com'"),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				var released statusview.ReservedHost
				err := e.DoJSON(ctx, http.MethodDelete, "/hosts/"+url.PathEscape(args[0]), nil, &released)
				if err != nil {
					return err
				}
				fmt.Fprintln(c.OutOrStdout(), "host released:", released.Host)
				return nil
			})
		},
	}
}
