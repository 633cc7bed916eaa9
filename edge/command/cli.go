package command

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// cliName is the name of the link to this program in the single container.
const cliName = "slimfaas"

// runAsCLI runs a command line of that link, and returns the exit status. It has only the client commands, so that it
// cannot start a second edge.
func runAsCLI(ctx context.Context, args []string, terminal program.Terminal) int {
	root := newClient(cliName, terminal.Environ)
	root.Long = "Query and control the SlimFaas in this container.\n\n" +
		"The commands that read your files, such as up and validate, need the slimfaas program on your own machine."
	root.AddCommand(&cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Run:   func(c *cobra.Command, _ []string) { fmt.Fprintln(c.OutOrStdout(), telemetry.VersionLine(cliName)) },
	})
	cli.OrganizeHelp(root)
	return cli.Main(ctx, root, args, terminal)
}

// newClient returns the client commands under a program's name.
func newClient(name string, environ []string) *cobra.Command {
	return cli.New(name, "", func(context.Context) (*cli.Edge, error) { return newDefaultEdgeClient(environ) })
}

// clientCommands returns the subcommands that send requests to a running edge. The edge binary repeats these
// commands of the slimfaas CLI, because its container image does not include that CLI.
func clientCommands() map[string]func(context.Context, []string, program.Terminal) error {
	runClient := func(ctx context.Context, args []string, terminal program.Terminal) error {
		return cli.Run(ctx, newClient("edge", terminal.Environ), args, terminal)
	}
	commands := map[string]func(context.Context, []string, program.Terminal) error{
		"pre-uninstall": preUninstall,
		"status": func(ctx context.Context, args []string, terminal program.Terminal) error {
			return runClient(ctx, append([]string{"ls", "--json"}, args...), terminal)
		},
	}
	// This command tree only supplies the names, so it needs no function that creates a client.
	for _, command := range cli.New("edge", "", nil).Commands() {
		commands[command.Name()] = func(ctx context.Context, args []string, terminal program.Terminal) error {
			return runClient(ctx, append([]string{command.Name()}, args...), terminal)
		}
	}
	commands["describe"] = commands["explain"]
	return commands
}

// listClientCommands returns a line of help for each client command.
func listClientCommands() string {
	var list strings.Builder
	for _, command := range cli.New("edge", "", nil).Commands() {
		if !command.Hidden {
			fmt.Fprintf(&list, "  %-14s %s\n", command.Name(), command.Short)
		}
	}
	return list.String()
}

// newDefaultEdgeClient returns a client for the edge at SLIMFAAS_URL. If that variable is not set, the client connects
// to the internal port of the edge on this machine, which grants operator permissions to loopback
// callers.
func newDefaultEdgeClient(environ []string) (*cli.Edge, error) {
	address, apiKey := cli.EdgeFromEnv(environ)
	if address != "" {
		return cli.NewEdge(address, apiKey, nil)
	}
	var cfg config
	_, _ = settings.Load(envPrefix, &cfg, environ) // errors in other settings do not matter here
	host, port, err := net.SplitHostPort(cfg.Listen.InternalAddress)
	if err != nil {
		return nil, fmt.Errorf("reading EDGE_INTERNAL_ADDRESS=%q: %w", cfg.Listen.InternalAddress, err)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	return cli.NewEdge("http://"+net.JoinHostPort(host, port), apiKey, nil)
}
