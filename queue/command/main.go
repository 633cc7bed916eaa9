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
	"github.com/slimfaas/slimfaas/shared/heap"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const usage = `queue: one node of the SlimFaas queue

  queue             run the node; configuration comes from QUEUE_* variables (docs/configuration.md)
  queue health      ask the node on this machine whether it is ready; exit status 0 or 1
  queue rejoin ID   give up what is in this node's data directory and have the leader fill it at
                    the next start; ID is the installation id of the cluster, and the node must not run
  queue version     print the version
  queue config-doc  print the documentation of the configuration

operating a cluster (docs/operations/queue.md; each explains itself with --help):

`

// memProfileRate is the average number of bytes allocated between samples of the heap profile. A busy node's
// Raft log entries are about 256 KiB each, so at Go's default of 512 KiB every second entry would be sampled,
// which costs 1% of its CPU time.
const memProfileRate = 8 << 20

// queueProgram describes the program to the shared command-line runner. The Surface function lists the
// program's public interfaces, such as routes and metrics, so that incompatible changes can be detected. Log
// and Admin select the log settings and the address of the admin listener.
var queueProgram = program.Program[Config]{
	Name: "queue", Usage: usage + operate.Usage(), Run: runNode, Commands: subcommands(), Surface: publicInterface,
	Log:   func(c *Config) *settings.Log { return &c.Log },
	Admin: func(c *Config) string { return c.Listen.AdminAddress },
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
	if len(args) != 1 || strings.HasPrefix(args[0], "-") {
		return program.UsageErrorf(
			"usage: queue rejoin INSTALLATION-ID (GET /cluster on an edge shows it, and so does the node's refusal)")
	}
	var c Config
	if _, err := settings.Load(envPrefix, &c, t.Environ); err != nil {
		return fmt.Errorf("reading the configuration: %w", err)
	}
	// Complete defaults the node's name to the host name.
	if err := c.Node.Complete(); err != nil {
		return err
	}
	if err := raftnode.PrepareRejoin(c.Node.DataDir, c.Node.Name, args[0]); err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "%s is given up; %s is filled by the leader when it starts\n", c.Node.DataDir, c.Node.Name)
	return nil
}

func runNode(ctx context.Context, c *Config, log *slog.Logger) error {
	// Keep the garbage collector from running often while the heap is still small, until the node stops.
	defer heap.EnsureHeadroom()()
	if err := c.Node.Complete(); err != nil {
		return err
	}
	node, err := app.New(ctx, app.Config{
		Node: c.Node, Listen: c.Listen, Retention: c.Keep, Safety: c.Guard, EnableProfiling: c.Profile, Log: log,
	})
	if err != nil {
		return fmt.Errorf("starting: %w", err)
	}
	return node.Run(ctx)
}
