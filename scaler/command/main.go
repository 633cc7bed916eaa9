// Package command implements the scaler's command line. It reads the settings and runs a scaler, the Docker
// agent (docker-driver) or the certificate tool.
package command

import (
	"context"
	"errors"
	"log/slog"

	"github.com/slimfaas/slimfaas/scaler/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const usage = `scaler wakes functions, puts them to sleep, and keeps the table of where they are.

  scaler                 run
  scaler certs           make the secrets of an installation in Kubernetes, and renew its certificates
  scaler docker-driver   start, stop and clone containers for the scalers: the only one with the Docker socket
  scaler health          ask this scaler's /ready: ends 0 or 1
  scaler config-doc      print the table of settings for docs/configuration.md
  scaler version         say which build this is

Settings are environment variables named SCALER_…; see docs/configuration.md.
`

var scalerProgram = program.Program[config]{
	Name: "scaler", Usage: usage, Run: run, Surface: app.DescribePublicAPI,
	Commands: map[string]func(context.Context, []string, program.Terminal) error{
		"certs": ignoreCancellation(runCerts), "docker-driver": ignoreCancellation(runDockerDriver),
	},
	Log:   func(c *config) *settings.Log { return &c.Log },
	Admin: func(c *config) string { return c.Listen.AdminAddress },
}

// Main runs the command line of this process. It does not return.
func Main() { scalerProgram.Main() }

// ignoreCancellation wraps a command so that it does not return context.Canceled as an error.
func ignoreCancellation(
	command func(context.Context, []string, program.Terminal) error,
) func(context.Context, []string, program.Terminal) error {
	return func(ctx context.Context, args []string, terminal program.Terminal) error {
		if err := command(ctx, args, terminal); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
}

func run(ctx context.Context, cfg *config, log *slog.Logger) error {
	options, err := cfg.appOptions()
	if err != nil {
		return err
	}
	if cfg.Identity.SecretsDir == "" {
		log.Warn("configuration", "warning",
			envPrefix+"SECRETS_DIR is empty: this scaler cannot authenticate to the other programs")
	}
	options.Log = log.With("node", options.Name)
	if err := cfg.setOrchestrator(&options); err != nil {
		return err
	}
	a, err := app.New(ctx, options)
	if err != nil {
		return err
	}
	return a.Run(ctx)
}
