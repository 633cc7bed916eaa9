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

func (cs commandSet) namesCommand() *cobra.Command {
	c := AsParentCommand(&cobra.Command{
		Use:     "names",
		Short:   "Manage the short names of Compose services",
		Long:    "A Compose service is called SERVICE.PROJECT. The first one with a name also has the short name SERVICE.",
		Example: cs.examples("names release app"),
	})
	c.AddCommand(cs.releaseNameCommand())
	return c
}

func (cs commandSet) releaseNameCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "release NAME",
		Short: "Pass a short name to another Compose project",
		Long: `Pass a short name to another Compose project.

Its owner must have no container, and no unfinished calls or dead letters may be stored under it.
If no other project has such a service, the next one to appear gets the name.`,
		Example: cs.examples("names release app", "names release app --to photos"),
		Args:    ArgsBetween(1, 1, "specify a short name, such as app"),
	}
	to := c.Flags().String("to", "", "the `project` that gets the name, if several have such a service")
	c.RunE = func(c *cobra.Command, args []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var released statusview.NameRelease
			path := "/names/" + url.PathEscape(args[0]) + "?to=" + url.QueryEscape(*to)
			if err := e.DoJSON(ctx, http.MethodDelete, path, nil, &released); err != nil {
				return err
			}
			if !released.Released {
				return fmt.Errorf("no Compose project has the short name %q, so there is nothing to release", args[0])
			}
			message := "name released: " + args[0]
			if released.Project != "" {
				message += " now belongs to the project " + printable.Escape(released.Project)
			}
			fmt.Fprintln(c.OutOrStdout(), message)
			return nil
		})
	}
	return c
}
