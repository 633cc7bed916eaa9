package command

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	dockeragent "github.com/slimfaas/slimfaas/scaler/internal/dockeragent"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const dockerDriverUsage = `scaler docker-driver starts, stops and clones containers for the scalers, and runs jobs in containers. It is the only program that needs the Docker socket.

  scaler docker-driver                 run: serve scalers on a unix socket in SCALER_DOCKER_DIR
  scaler docker-driver -- COMMAND…     the same, and beside it a command, as user 65532 where this is root; they end together
  scaler docker-driver health          ask the one that runs there: ends 0 or 1
  scaler docker-driver sweep [--all]   remove the clones and runs that a killed installation left; --all: all on the engine

Settings: DOCKER_HOST, SCALER_DOCKER_DIR, SCALER_DOCKER_NETWORKS, SCALER_NAMESPACES, SCALER_JOBS_CONFIGURATION, SCALER_SECRETS_DIR
(its token-local is what scalers present), LOG_LEVEL, LOG_FORMAT; see docs/configuration.md.
`

type dockerConfig struct {
	Dir      string   `env:"DOCKER_DIR" envDefault:"/run/slimfaas" doc:"Directory of the unix socket on which scaler docker-driver serves the scalers, and of the names of what users stopped. With docker the scalers mount it, too."`
	Networks []string `env:"DOCKER_NETWORKS" doc:"Docker networks that functions are called on, comma-separated, the best first; edges must be on them. Empty: those of docker-driver's own container."`
}

// dockerDriver runs scaler docker-driver.
func dockerDriver(ctx context.Context, args []string, t program.Terminal) error {
	if len(args) > 0 && slices.Contains([]string{"help", "--help", "-h"}, args[0]) {
		fmt.Fprint(t.Out, dockerDriverUsage)
		return nil
	}
	var cfg struct {
		Log    settings.Log
		Docker dockerConfig
		Where  struct {
			SecretsDir string   `env:"SECRETS_DIR"`
			Namespaces []string `env:"NAMESPACES" alias:"SlimFaas__Namespace"`
			Jobs       string   `env:"JOBS_CONFIGURATION" alias:"SlimFaas__JobsConfiguration"`
		}
	}
	warnings, err := settings.Load(prefix, &cfg, t.Environ)
	if err != nil {
		return err
	}
	if len(args) > 0 && args[0] == "sweep" && (len(args) == 1 || len(args) == 2 && twoDashes(args)[1] == "--all") {
		where := dockeragent.Options{StateDir: cfg.Docker.Dir}
		if len(cfg.Where.Namespaces) == 1 {
			where.Namespace = cfg.Where.Namespaces[0]
		}
		return dockeragent.Sweep(ctx, where, len(args) == 2, os.Stdout)
	}
	var beside []string
	if len(args) > 1 && args[0] == "--" {
		args, beside = nil, args[1:]
	}
	if len(args) > 1 || len(args) == 1 && args[0] != "health" {
		return program.Misusef("unknown: scaler docker-driver %q; try scaler docker-driver --help", args)
	}
	if cfg.Where.SecretsDir == "" {
		return fmt.Errorf("%sSECRETS_DIR is empty: its file %s is what scalers must present", prefix, keys.Local)
	}
	token, err := secret.Read(cfg.Where.SecretsDir, keys.Local)
	if err != nil {
		return err
	}
	if len(args) == 1 {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := localapi.NewClient(cfg.Docker.Dir, token).Status(ctx)
		return err
	}
	if len(cfg.Where.Namespaces) > 1 {
		return fmt.Errorf("%sNAMESPACES names %d: with Docker there is one, the value of the label SlimFaas/Namespace", prefix, len(cfg.Where.Namespaces))
	}
	log, err := obs.Logger(t.Err, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	if beside != nil { // several programs write into one log then, and the scaler among them reads the same settings and warns
		log, warnings = log.With("process", "docker-driver"), nil
	}
	for _, warning := range warnings {
		log.Warn("about the settings", "warning", warning)
	}
	log.Info("docker-driver starts", settings.Effective(&cfg)...)
	options := dockeragent.Options{Networks: cfg.Docker.Networks, StateDir: cfg.Docker.Dir, Jobs: configuredJobs(cfg.Where.Jobs, log), Log: log}
	if len(cfg.Where.Namespaces) == 1 {
		options.Namespace = cfg.Where.Namespaces[0]
	}
	driver, err := dockeragent.New(options)
	if err != nil {
		return err
	}
	serve := func(ctx context.Context) error { return driver.Serve(ctx, token) }
	if beside != nil {
		return together(ctx, beside, publishedPorts(ctx, driver, log), serve)
	}
	return serve(ctx)
}

// publishedPorts is the environment that tells an edge in this container at which ports people reach it. Only the
// engine knows them.
func publishedPorts(ctx context.Context, driver *dockeragent.Driver, log *slog.Logger) []string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // an engine that starts answers after its containers run
	defer cancel()
	ports, err := driver.Published(ctx)
	if err != nil {
		log.Warn("the engine did not say which ports this container publishes", "err", err,
			"remedy", "name them in EDGE_PUBLISHED_PORTS, or the port of the functions does not lead to the live page")
	}
	if len(ports) == 0 {
		return nil
	}
	return []string{"EDGE_PUBLISHED_PORTS=" + strings.Join(ports, ",")}
}
