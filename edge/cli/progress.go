package cli

import (
	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program/progress"
)

// startProgress shows a progress indicator on the standard error of c, if that is a terminal. The caller must
// stop it before printing anything.
func startProgress(c *cobra.Command, status string) *progress.Indicator {
	return progress.Start(c.ErrOrStderr(), status)
}
