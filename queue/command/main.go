// Package command implements the queue program's command line. It loads the settings and runs a node, or runs
// a subcommand that operates a cluster or repairs a node's data directory.
package command

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/app"
	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

const usage = `queue: one node of the SlimFaas queue

  queue             run the node, configured with QUEUE_* environment variables (docs/configuration.md)
  queue health      check that the node on this machine is ready; exits with 0 if it is, otherwise 1
  queue rejoin ID   move this node's data aside and copy the leader's at the next start;
                    ID is the cluster's installation ID, and the node must be stopped
  queue version     print the version
  queue config-doc  print the settings reference

Cluster operations (docs/operations/queue.md; each has --help):

`

const rejoinUsage = `usage: queue rejoin INSTALLATION-ID

Moves the data of this node aside, so that it copies the leader's at its next start. The node must be stopped, and the
others must have a leader. GET /cluster on an edge shows the installation ID, and so does the node's startup error.

Run it with the node's settings (docs/operations/queue-recovery.md).
`

// memProfileRate is the average number of bytes allocated between samples of the heap profile. A busy node's
// Raft log entries are about 256 KiB each, so at Go's default of 512 KiB every second entry would be sampled,
// which costs 1% of its CPU time.
const memProfileRate = 8 << 20

// queueProgram describes the program to the shared command-line runner.
var queueProgram = program.Program[Config]{
	Name:     "queue",
	Usage:    usage + operate.Usage(),
	Run:      runNode,
	Commands: subcommands(),
	Surface:  listSurface,
	Log:      func(c *Config) *settings.Log { return &c.Log },
	Admin:    func(c *Config) string { return c.Listen.AdminAddress },
}

// Main runs the queue program with the arguments of this process. It does not return.
func Main() {
	runtime.MemProfileRate = memProfileRate
	queueProgram.Main()
}

// subcommands returns rejoin and the operator subcommands by name.
func subcommands() map[string]func(context.Context, []string, program.Terminal) error {
	byName := map[string]func(context.Context, []string, program.Terminal) error{"rejoin": runRejoin}
	for _, name := range operate.CommandNames() {
		byName[name] = func(ctx context.Context, args []string, t program.Terminal) error {
			return runOperatorCommand(ctx, append([]string{name}, args...), t)
		}
	}
	return byName
}

// runRejoin resets a data directory that the node refuses to start from, because its data is lost, damaged or
// older than what the node once stored. At the next start, the node gets a fresh copy of the state from the
// leader. The only argument is the installation ID, which identifies the cluster.
func runRejoin(_ context.Context, args []string, t program.Terminal) error {
	if program.WantsHelp(args) {
		fmt.Fprint(t.Out, rejoinUsage)
		return nil
	}
	if len(args) != 1 || strings.HasPrefix(args[0], "-") {
		return program.UsageErrorf(
			"usage: queue rejoin INSTALLATION-ID (see GET /cluster on an edge, or the node's startup error)")
	}
	var c Config
	if _, err := settings.Load(envPrefix, &c, t.Environ); err != nil {
		return fmt.Errorf("reading the configuration: %w", err)
	}
	names := make([]string, 0, len(c.Node.Members))
	for _, member := range c.Node.Members {
		names = append(names, member.Name)
	}
	// Complete defaults the node's name to the host name.
	if err := c.Node.Complete(); err != nil {
		return err
	}
	if err := raftnode.CheckOtherMember(c.Node.DataDir, c.Node.Name, names); err != nil {
		return err
	}
	if err := raftnode.PrepareRejoin(c.Node.DataDir, c.Node.Name, args[0]); err != nil {
		return err
	}
	fmt.Fprintf(t.Out,
		"%s will copy the leader's data when it starts. Any old data is in %s/before-rejoin-*; "+
			"delete it when the node has caught up.\n", c.Node.Name, c.Node.DataDir)
	return nil
}

func runNode(ctx context.Context, c *Config, log *slog.Logger) error {
	// Keep the garbage collector from running often while the heap is still small, until the node stops.
	defer gctuning.EnsureHeadroomForBuffers()()
	if err := c.Node.Complete(); err != nil {
		return err
	}
	node, err := app.New(ctx, app.Config{
		Node:            c.Node,
		Listen:          c.Listen,
		Retention:       c.Keep,
		Safety:          c.Guard,
		EnableProfiling: c.Profile,
		Log:             log,
	})
	if err != nil {
		return fmt.Errorf("starting: %w", err)
	}
	return node.Run(ctx)
}
