// Package files exposes `slimfaas files`, a static file server for the local machine, to programs that embed it.
package files

import (
	"net/http"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/files"
)

// Handler serves the files in folder. The folder may be removed and recreated meanwhile, as builds do.
func Handler(folder string) http.Handler { return files.Handler(folder) }

// New returns the `files` command, to be added to a root command. environ is the process environment, with
// entries of the form NAME=value.
func New(environ []string) *cobra.Command { return files.New(environ) }
