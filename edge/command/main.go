// Package command implements the edge's command line. It runs an edge from its settings, or acts as a client
// of a running one.
package command

import (
	"context"
	"log/slog"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const usage = `usage: edge [command]

  (none)      run; configured by environment variables, see docs/configuration.md
  ls          list the functions, their state and why
  …           so do top, explain, wake, wake-all, pause, resume, scale, call, publish, calls,
              dead-letters, run, jobs and cluster
              ask an edge; each has --help
  pre-uninstall
              wake-all for an uninstall hook: needs only the queue, and always exits with 0
  health      ask the /ready of the edge on this machine; exit code 0 when it is
  config-doc  print the table of settings for docs/configuration.md
  version     print the version

The commands that ask are those of ` + "`slimfaas`" +
	`. They ask the edge at SLIMFAAS_URL; without it the one on this machine, as its operator. A key
is taken from SLIMFAAS_API_KEY.
`

var edgeProgram = program.Program[config]{
	Name: "edge", Usage: usage, Run: run, Commands: clientCommands(), Surface: listSurface,
	Log: func(c *config) *settings.Log { return &c.Log },
	// Admin returns the address at which "edge health" checks readiness.
	Admin: func(c *config) string { return c.Listen.AdminAddress },
}

// Main runs the command line of this process. It does not return.
func Main() { edgeProgram.Main() }

func run(ctx context.Context, cfg *config, log *slog.Logger) error {
	options, err := cfg.appOptions()
	if err != nil {
		return err
	}
	if warning := internalCIDRsWarning(cfg.Access); warning != "" {
		log.Warn("configuration", "warning", warning)
	}
	return app.Run(ctx, options, log)
}
