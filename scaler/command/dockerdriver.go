package command

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

const dockerDriverUsage = `scaler docker-driver starts, stops and clones containers for the
scalers, and runs jobs in containers. It is the only program that needs the Docker socket.

  scaler docker-driver                 serve the scalers on a Unix socket in SCALER_DOCKER_DIR
  scaler docker-driver -- COMMAND…     also run COMMAND (as user 65532 if started as root);
                                       when either exits, the other is stopped
  scaler docker-driver health          check the running docker-driver: exits with 0 or 1
  scaler docker-driver sweep [--all]   remove the clones and job runs left by a killed installation;
                                       with --all, those of every installation on this engine

Settings: DOCKER_HOST, SCALER_DOCKER_DIR, SCALER_DOCKER_NETWORKS, SCALER_NAMESPACES,
SCALER_JOBS_CONFIGURATION, SCALER_SECRETS_DIR (its file token-local authenticates the scalers),
LOG_LEVEL, LOG_FORMAT; see docs/configuration.md.
`

type dockerConfig struct {
	Dir      string   `env:"DOCKER_DIR" envDefault:"/run/slimfaas" doc:"Directory of the Unix socket on which docker-driver serves the scalers, and of its list of manually stopped functions. The scalers must mount the same directory."`
	Networks []string `env:"DOCKER_NETWORKS" doc:"Comma-separated Docker networks on which functions are called, in order of preference. The edges must be attached to them. If empty, the networks of docker-driver's own container."`
}

// runDockerDriver implements "scaler docker-driver".
func runDockerDriver(ctx context.Context, args []string, terminal program.Terminal) error {
	if slices.Equal(args, []string{"help"}) || program.WantsHelp(args) {
		fmt.Fprint(terminal.Out, dockerDriverUsage)
		return nil
	}
	var cfg struct {
		Log    settings.Log
		Docker dockerConfig
		Shared struct {
			SecretsDir string   `env:"SECRETS_DIR"`
			Namespaces []string `env:"NAMESPACES" alias:"SlimFaas__Namespace"`
			Jobs       string   `env:"JOBS_CONFIGURATION" alias:"SlimFaas__JobsConfiguration" secret:"true"`
		}
	}
	warnings, err := settings.Load(envPrefix, &cfg, terminal.Environ)
	if err != nil {
		return err
	}
	if len(args) > 0 && args[0] == "sweep" && (len(args) == 1 || (len(args) == 2 && normalizeFlags(args)[1] == "--all")) {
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
	if len(args) > 1 || (len(args) == 1 && args[0] != "health") {
		return program.UsageErrorf("unknown arguments %q; see scaler docker-driver --help", args)
	}
	if cfg.Shared.SecretsDir == "" {
		return fmt.Errorf("%sSECRETS_DIR is not set: docker-driver needs its file %s to authenticate the scalers",
			envPrefix, keygen.AgentTokenFile)
	}
	token, err := secretfile.Read(cfg.Shared.SecretsDir, keygen.AgentTokenFile)
	if err != nil {
		return err
	}
	// The only argument left is "health".
	if len(args) == 1 {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := agentapi.NewClient(cfg.Docker.Dir, token).Status(ctx)
		return err
	}
	if len(cfg.Shared.Namespaces) > 1 {
		return fmt.Errorf(
			"%sNAMESPACES lists %d namespaces: Docker supports only one, the value of the label SlimFaas/Namespace",
			envPrefix, len(cfg.Shared.Namespaces))
	}
	log, err := telemetry.NewLogger(terminal.Err, cfg.Log.Level.String(), cfg.Log.Format)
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
	// The agent only waits for the engine. With more threads, each event would wake a second one for nothing.
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	options := dockeragent.Options{
		Networks: cfg.Docker.Networks,
		StateDir: cfg.Docker.Dir,
		Jobs:     parseJobsSetting(cfg.Shared.Jobs, log),
		Log:      log,

		JobProblems: jobsSettingProblems(cfg.Shared.Jobs),
	}
	if len(cfg.Shared.Namespaces) == 1 {
		options.Namespace = cfg.Shared.Namespaces[0]
	}
	driver, err := dockeragent.New(options)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, driver.NoteStopSignal)()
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
