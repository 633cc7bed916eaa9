// Package command implements the scaler's command line. It reads the settings and runs a scaler, the Docker
// agent (docker-driver) or the certificate tool.
package command

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

// usageFormat takes the list of subcommands.
const usageFormat = `scaler wakes functions, scales them, puts them to sleep, and publishes their replicas' addresses.

  scaler                 run the scaler
%s  scaler health          check this scaler's /ready endpoint: exits with 0 or 1
  scaler config-doc      print the settings as a Markdown table
  scaler version         print the version

Settings are environment variables named SCALER_…; see docs/configuration.md.
`

type commandFunc = func(context.Context, []string, program.Terminal) error

var subcommands = []struct {
	name, summary string
	run           commandFunc
}{
	{"certs", "create an installation's secrets and renew its certificates", runCerts},
	{"docker-driver", "start, stop and clone containers for the scalers (needs the Docker socket)", runDockerDriver},
}

var scalerProgram = newProgram()

func newProgram() program.Program[config] {
	var list strings.Builder
	commands := map[string]commandFunc{}
	for _, c := range subcommands {
		fmt.Fprintf(&list, "  scaler %-15s %s\n", c.name, c.summary)
		commands[c.name] = ignoreCancellation(c.run)
	}
	return program.Program[config]{
		Name:     "scaler",
		Usage:    fmt.Sprintf(usageFormat, list.String()),
		Run:      run,
		Surface:  app.ListSurface,
		Commands: commands,
		Log:      func(c *config) *settings.Log { return &c.Log },
		Admin:    func(c *config) string { return c.Listen.AdminAddress },
	}
}

// Main runs the command line of this process. It does not return.
func Main() { scalerProgram.Main() }

// ignoreCancellation wraps a command so that it does not return context.Canceled as an error.
func ignoreCancellation(command commandFunc) commandFunc {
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
			envPrefix+"SECRETS_DIR is empty: this scaler cannot authenticate to the other programs; "+
				"create the secrets with `scaler certs init --dir DIR`")
	}
	defer gctuning.TrimWhenQuiet()()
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
