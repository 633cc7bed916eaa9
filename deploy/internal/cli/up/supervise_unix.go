//go:build linux || darwin

package up

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
)

// NewSuperviseCommand returns the hidden command that `slimfaas up` starts in the background to run a stack:
// the SlimFaas processes, to which each `slimfaas up` then adds its project as a client. Its arguments are
// the state directory and the stack's settings as JSON.
func NewSuperviseCommand(environ []string) *cobra.Command {
	return &cobra.Command{
		Use:    SuperviseCommand + " STATE SETTINGS",
		Short:  "Run the shared SlimFaas (started by `slimfaas up`)",
		Hidden: true,
		Args:   cli.ArgsBetween(2, 2, "`slimfaas up` starts this"),
		RunE: func(c *cobra.Command, args []string) error {
			var m manifest.Manifest
			if err := json.Unmarshal([]byte(args[1]), &m); err != nil {
				return fmt.Errorf("reading the settings: %w", err)
			}
			environ := withAbsoluteFileVars(environ)
			if err := os.Chdir(args[0]); err != nil { // leave the project's directory, which may be deleted later
				return fmt.Errorf("changing to the state directory: %w", err)
			}
			ctx, forceStopCh, stop := supervisor.NotifyShutdown(syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			defer gctuning.TrimWhenQuiet()()
			return supervisor.Run(ctx, supervisor.Options{
				Manifest:      &m,
				StateDir:      args[0],
				Environ:       environ,
				AcceptClients: true,
				ForceStopCh:   forceStopCh,
				OnReady:       func(string) {},
				Log:           slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil)),
			})
		},
	}
}

// withAbsoluteFileVars returns environ with the paths in *_FILE variables made absolute, because the
// supervisor changes its working directory.
func withAbsoluteFileVars(environ []string) []string {
	out := make([]string, len(environ))
	for i, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		out[i] = line
		if strings.HasSuffix(name, "_FILE") && value != "" {
			if path, err := filepath.Abs(value); err == nil {
				out[i] = name + "=" + path
			}
		}
	}
	return out
}
