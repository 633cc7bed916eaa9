package up

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/detect"
)

// NewInit returns the command that writes a manifest for the working directory without running it.
func NewInit(environ []string) *cobra.Command {
	return &cobra.Command{
		Use:   "init [-- COMMAND…]",
		Short: "Create a manifest for the application in this directory",
		Long:  `Write slimfaas.local.yaml for the application in the current directory, for "slimfaas up" to run.`,
		Example: `  slimfaas init
  slimfaas init -- npm run dev`,
		Aliases:           []string{"new"},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) error {
			dir, err := os.Getwd()
			if err != nil {
				return fmt.Errorf("getting the working directory: %w", err)
			}
			app, err := detectApplication(dir, environ, detect.Options{Argv: args})
			if err == nil {
				err = saveManifest(app)
			}
			if err == nil {
				printWarnings(c, app.manifest)
				fmt.Fprintf(c.OutOrStdout(), "wrote %s; run `slimfaas up` to start it\n", local.DefaultFile)
			}
			return err
		},
	}
}
