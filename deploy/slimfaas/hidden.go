package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// hiddenCommands returns commands that are left out of the help, but that users try because other tools have
// them.
func hiddenCommands() []*cobra.Command {
	return []*cobra.Command{
		{
			Use:     "version",
			Short:   "Print the version",
			Example: "  slimfaas version",
			Hidden:  true,
			Args:    cobra.NoArgs,
			Run: func(c *cobra.Command, _ []string) {
				fmt.Fprintln(c.OutOrStdout(), "slimfaas version "+telemetry.Version)
				fmt.Fprint(c.ErrOrStderr(), telemetry.CommitNote())
			},
		},
		{
			Use:     "deploy",
			Short:   "Explain how to deploy a function",
			Example: "  slimfaas deploy",
			Hidden:  true,
			Args:    cobra.ArbitraryArgs,
			RunE: func(*cobra.Command, []string) error {
				return errors.New("there is no deploy step: locally, `slimfaas up` runs the application in a directory; " +
					`on Kubernetes, add the annotation SlimFaas/Function: "true" to a Deployment; ` +
					`with Docker Compose, add it as a label to a service`)
			},
		},
	}
}
