// Command slimfaas is the command-line interface of SlimFaas. It runs applications locally, lists, wakes and
// calls functions, explains their state, and requeues dead letters (async calls that have failed
// permanently).
//
// It finds an installation on this machine by itself, whether it runs as local processes or in Docker
// Compose, and reaches one in Kubernetes through kubectl.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/files"
	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/cli/up"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

const longHelp = `Run "slimfaas up" in your application's directory: it sleeps when idle and wakes on the next request.

Quick start:
  slimfaas up -d           # run the application in this directory
  slimfaas ls              # list functions with their state, URL and problems
  slimfaas explain NAME    # find out why a function is awake, asleep or failing

Commands connect to the SlimFaas on this machine: the one started by "slimfaas up", or else the one on port
30031 or 30021. For Kubernetes, add -n NAMESPACE (requires kubectl). For any other installation, set SLIMFAAS_URL
and, if it requires an API key, SLIMFAAS_API_KEY.

To back up calls and data, run "slimfaas queue backup FILE".`

func main() {
	// When started under the name edge, queue or scaler, this executable acts as that server program.
	if programMain := mainByProgramName[filepath.Base(os.Args[0])]; programMain != nil {
		programMain()
	}
	// An installation on a laptop has no other executable with which to repair its queue.
	if args, ok := cutQueueCommand(os.Args[1:]); ok && mainByProgramName["queue"] != nil {
		args, err := locateQueue(context.Background(), args, os.Environ())
		if err != nil {
			fmt.Fprintln(os.Stderr, "slimfaas:", err)
			os.Exit(1)
		}
		os.Args = append([]string{"queue"}, args...)
		mainByProgramName["queue"]()
	}
	// The handler stays until the exit, so that a late signal cannot replace the exit status.
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	t := program.Terminal{Environ: os.Environ(), In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	os.Exit(cli.Main(ctx, newRootCommand(t.Environ, defaultPorts), os.Args[1:], t))
}

// newRootCommand returns the command tree. ports are the local ports on which to look for an edge.
func newRootCommand(environ []string, ports []int) *cobra.Command {
	connector := &edgeConnector{environ: environ, fallbackPorts: ports}
	c := cli.NewWithPlatform("slimfaas", "Run and manage functions that scale to zero", connector.connect, connector)
	c.Long = longHelp
	c.Version = telemetry.Version
	c.PersistentFlags().StringVarP(&connector.kubernetesNamespace, "namespace", "n", "",
		"Kubernetes namespace in which SlimFaas is installed")
	c.AddCommand(connector.openCommand(), validateCommand(environ), local.New(environ, local.SameExecutable),
		up.New(environ),
		up.NewDown(environ), up.NewInit(environ), up.NewSuperviseCommand(environ))
	c.AddCommand(hiddenCommands()...)
	c.AddCommand(files.New(environ))
	cli.OrganizeHelp(c)
	return c
}
