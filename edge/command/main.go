// Package command implements the edge's command line. It runs an edge from its settings, or acts as a client
// of a running one.
package command

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

// usageFormat takes the list of client commands.
const usageFormat = `usage: edge [command]

Without a command, runs the edge. It is configured with environment variables (docs/configuration.md).

Commands:
  health         check that the edge on this machine is ready; exits with 0 if it is
  pre-uninstall  wake all functions from an uninstall hook; needs only the queue and always exits with 0
  config-doc     print the settings reference
  version        print the version

Client commands, which work as in slimfaas (each has --help):
%s
Client commands connect to SLIMFAAS_URL, or by default to the edge on this machine as an operator.
They read an API key from SLIMFAAS_API_KEY.
`

// edgeProgram is a function, so that the other programs of the same executable do not build the client commands.
func edgeProgram() *program.Program[config] {
	return &program.Program[config]{
		Name:     "edge",
		Usage:    fmt.Sprintf(usageFormat, listClientCommands()),
		Run:      run,
		Commands: clientCommands(),
		Surface:  listSurface,
		Log:      func(c *config) *settings.Log { return &c.Log },
		// Admin returns the address at which "edge health" checks readiness.
		Admin: func(c *config) string { return c.Listen.AdminAddress },
	}
}

// Main runs the command line of this process. It does not return.
func Main() {
	if filepath.Base(os.Args[0]) == cliName {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		terminal := program.Terminal{Environ: os.Environ(), In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
		status := runAsCLI(ctx, os.Args[1:], terminal)
		stop()
		os.Exit(status)
	}
	edgeProgram().Main()
}

func run(ctx context.Context, cfg *config, log *slog.Logger) error {
	options, err := cfg.appOptions()
	if err != nil {
		return err
	}
	return app.Run(ctx, options, log)
}
