package command

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const dockerDriverUsage = `scaler docker-driver starts, stops and clones containers for the
scalers, and runs jobs in containers. It is the only program that needs the Docker socket.

  scaler docker-driver                 run: serve scalers on a unix socket in SCALER_DOCKER_DIR
  scaler docker-driver -- COMMAND…     the same, and beside it a command, as user 65532 where this
                                       is root; they end together
  scaler docker-driver health          ask the one that runs there: ends 0 or 1
  scaler docker-driver sweep [--all]   remove the clones and runs that a killed installation left;
                                       --all: all on the engine

Settings: DOCKER_HOST, SCALER_DOCKER_DIR, SCALER_DOCKER_NETWORKS, SCALER_NAMESPACES,
SCALER_JOBS_CONFIGURATION, SCALER_SECRETS_DIR
(its token-local is what scalers present), LOG_LEVEL, LOG_FORMAT; see docs/configuration.md.
`

type dockerConfig struct {
	Dir      string   `env:"DOCKER_DIR" envDefault:"/run/slimfaas" doc:"Directory of the unix socket on which scaler docker-driver serves the scalers, and of the names of what users stopped. With docker the scalers mount it, too."`
	Networks []string `env:"DOCKER_NETWORKS" doc:"Docker networks that functions are called on, comma-separated, the best first; edges must be on them. Empty: those of docker-driver's own container."`
}

// runDockerDriver implements "scaler docker-driver".
func runDockerDriver(ctx context.Context, args []string, terminal program.Terminal) error {
	if len(args) > 0 && slices.Contains([]string{"help", "--help", "-h"}, args[0]) {
		fmt.Fprint(terminal.Out, dockerDriverUsage)
		return nil
	}
	var cfg struct {
		Log    settings.Log
		Docker dockerConfig
		Shared struct {
			SecretsDir string   `env:"SECRETS_DIR"`
			Namespaces []string `env:"NAMESPACES" alias:"SlimFaas__Namespace"`
			Jobs       string   `env:"JOBS_CONFIGURATION" alias:"SlimFaas__JobsConfiguration"`
		}
	}
	warnings, err := settings.Load(envPrefix, &cfg, terminal.Environ)
	if err != nil {
		return err
	}
	if len(args) > 0 && args[0] == "sweep" && (len(args) == 1 || len(args) == 2 && normalizeFlags(args)[1] == "--all") {
		sweepOptions := dockeragent.Options{StateDir: cfg.Docker.Dir}
		if len(cfg.Shared.Namespaces) == 1 {
			sweepOptions.Namespace = cfg.Shared.Namespaces[0]
		}
		return dockeragent.Sweep(ctx, sweepOptions, len(args) == 2, os.Stdout)
	}
	var childArgs []string
	if len(args) > 1 && args[0] == "--" {
		args, childArgs = nil, args[1:]
	}
	if len(args) > 1 || len(args) == 1 && args[0] != "health" {
		return program.UsageErrorf("unknown: scaler docker-driver %q; try scaler docker-driver --help", args)
	}
	if cfg.Shared.SecretsDir == "" {
		return fmt.Errorf("%sSECRETS_DIR is empty: its file %s is what scalers must present", envPrefix, keys.AgentTokenFile)
	}
	token, err := secret.Read(cfg.Shared.SecretsDir, keys.AgentTokenFile)
	if err != nil {
		return err
	}
	// The only argument left is "health".
	if len(args) == 1 {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := localapi.NewClient(cfg.Docker.Dir, token).Status(ctx)
		return err
	}
	if len(cfg.Shared.Namespaces) > 1 {
		return fmt.Errorf("%sNAMESPACES names %d: with Docker there is one, the value of the label SlimFaas/Namespace",
			envPrefix, len(cfg.Shared.Namespaces))
	}
	log, err := obs.NewLogger(terminal.Err, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	// The child command writes to the same log, and the scaler that it runs already warns about the same
	// settings.
	if childArgs != nil {
		log, warnings = log.With("process", "docker-driver"), nil
	}
	for _, warning := range warnings {
		log.Warn("configuration warning", "warning", warning)
	}
	log.Info("docker-driver starting", settings.LogAttrs(&cfg)...)
	options := dockeragent.Options{
		Networks: cfg.Docker.Networks, StateDir: cfg.Docker.Dir, Jobs: parseJobsSetting(cfg.Shared.Jobs, log), Log: log,
	}
	if len(cfg.Shared.Namespaces) == 1 {
		options.Namespace = cfg.Shared.Namespaces[0]
	}
	driver, err := dockeragent.New(options)
	if err != nil {
		return err
	}
	serve := func(ctx context.Context) error { return driver.Serve(ctx, token) }
	if childArgs != nil {
		return serveWithChild(ctx, childArgs, publishedPortsEnv(ctx, driver, log), serve)
	}
	return serve(ctx)
}

// publishedPortsEnv returns the environment variable that tells an edge in this container which host ports
// are published for it. Only the Docker engine knows them.
func publishedPortsEnv(ctx context.Context, driver *dockeragent.Driver, log *slog.Logger) []string {
	// A Docker engine that is starting responds only once its containers are running, hence the long timeout.
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	ports, err := driver.PublishedPorts(ctx)
	if err != nil {
		log.Warn("cannot read this container's published ports from the Docker engine", "err", err,
			"remedy", "set EDGE_PUBLISHED_PORTS, or the functions' port will not redirect to the dashboard")
	}
	if len(ports) == 0 {
		return nil
	}
	return []string{"EDGE_PUBLISHED_PORTS=" + strings.Join(ports, ",")}
}
