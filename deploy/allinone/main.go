// Command allinone is the entry point of the slimfaas image, which runs the whole system in one container.
//
// It runs one queue node (which stores async calls), one edge (the proxy), one scaler (which decides how many replicas
// run), and docker-driver, which holds the Docker socket.
//
// It starts as root, prepares the data directory, and replaces itself with `scaler docker-driver`. That
// remains the container's first process, and the only one that runs as root. docker-driver then starts this
// program again as user 65532, and this second instance supervises everything else.
//
// People want a single `docker run`, but the edge must not have access to the Docker socket, and a supervisor as the
// first process would be a second one that runs as root. On `docker stop` the supervisor exits first, so that the agent
// removes the clones. /bin/wget is a link to this program, which allows health checks without a shell.
//
// The price is that a crash of the agent stops the container, and that calls are stored on only one disk. A single
// executable with links would make the image smaller, but each process would initialize the packages of all programs,
// which costs it memory.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

const usage = `This image is SlimFaas in one container. It needs the Docker socket:

  docker run -v /var/run/docker.sock:/var/run/docker.sock -p 127.0.0.1:30021:5000 \
    -p 127.0.0.1:30031:5001 -e EDGE_OPERATOR_CIDRS=gateway slimfaas/slimfaas:dev

Functions are served on port 30021, and the dashboard is at http://127.0.0.1:30031/. Publish that port only on
127.0.0.1: anyone who reaches the dashboard can stop functions and read their logs.

Any container with the label SlimFaas/Function=true that shares a network with this one is a function.
To inspect a running installation:

  docker exec NAME slimfaas ls                  list the functions
  docker exec NAME slimfaas explain FUNCTION    explain its state and replica count

Settings are environment variables, including those of the edge, queue and scaler; see docs/configuration.md.
`

func main() {
	// The image links /bin/wget to this program, for health checks in Compose files that call wget.
	if filepath.Base(os.Args[0]) == "wget" {
		os.Exit(wget(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
	}
	if err := run(os.Args[1:], os.Environ(), os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "slimfaas:", err)
		os.Exit(1)
	}
}

func run(args, environ []string, stdout, stderr io.Writer) error {
	if program.WantsHelp(args) {
		args = []string{"help"}
	}
	switch command := append(args, "")[0]; command {
	case "":
		// This is the first instance, which runs as root and replaces itself with docker-driver.
		return bootstrap(environ, stderr)
	case superviseCommand:
		return runSupervisor(environ, stderr)
	case "config-doc":
		fmt.Fprint(stdout, settings.Markdown(envPrefix, &config{}))
		return nil
	case "version", "--version":
		fmt.Fprintln(stdout, telemetry.VersionLine("slimfaas"))
		fmt.Fprint(stderr, telemetry.CommitNote())
		return nil
	case "help":
		fmt.Fprint(stdout, usage)
		return nil
	default:
		return fmt.Errorf("unknown command %q; try --help", command)
	}
}

// superviseCommand is the argument with which the second, unprivileged instance is started.
const superviseCommand = "programs"

// runSupervisor runs queue, edge and scaler until the first SIGTERM. A second one kills them at once.
func runSupervisor(environ []string, stderr io.Writer) error {
	var cfg config
	if _, err := settings.Load(envPrefix, &cfg, environ); err != nil { // bootstrap has logged the warnings
		return err
	}
	log, err := telemetry.NewLogger(stderr, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	port, err := cfg.publicPort()
	if err != nil {
		return err
	}
	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding own executable: %w", err)
	}
	// The first signal cancels ctx, and the second closes forceStopCh.
	ctx, forceStopCh, stop := supervisor.NotifyShutdown(syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err = supervisor.Run(ctx, supervisor.Options{
		Manifest: &manifest.Manifest{
			Name:    "slimfaas",
			Cluster: manifest.Cluster{Nodes: 1, Edges: 1, Scalers: 1, EntrypointPort: port},
			State:   manifest.State{Directory: cfg.DataDir},
		},
		StateDir:        cfg.DataDir,
		BinDir:          filepath.Dir(executable),
		Environ:         environ,
		ForceStopCh:     forceStopCh,
		OnReady:         func(string) {},
		Log:             log.With("process", "slimfaas"),
		DockerDriverDir: cfg.dockerDriverDir(),
		Output:          stderr,
	})
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return withTempDirAdvice(err, os.Getuid(), os.TempDir())
}
