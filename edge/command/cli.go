package command

import (
	"context"
	"fmt"
	"net"

	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

// clientCommands returns the subcommands that talk to a running edge. They are those of the slimfaas CLI,
// which is not available inside an edge's container.
func clientCommands() map[string]func(context.Context, []string, program.Terminal) error {
	runClient := func(ctx context.Context, args []string, t program.Terminal) error {
		root := cli.New("edge", "", func(context.Context) (*cli.Edge, error) { return defaultEdge(t.Environ) })
		return cli.Run(ctx, root, args, t)
	}
	commands := map[string]func(context.Context, []string, program.Terminal) error{
		"pre-uninstall": preUninstall,
		"status": func(ctx context.Context, args []string, t program.Terminal) error {
			return runClient(ctx, append([]string{"ls", "--json"}, args...), t)
		},
	}
	for _, command := range cli.New("edge", "", nil).Commands() {
		commands[command.Name()] = func(ctx context.Context, args []string, t program.Terminal) error {
			return runClient(ctx, append([]string{command.Name()}, args...), t)
		}
	}
	return commands
}

// defaultEdge returns a client for the edge at SLIMFAAS_URL, or else for the internal listener of the edge on
// this machine, where loopback callers are operators.
func defaultEdge(environ []string) (*cli.Edge, error) {
	address, key := cli.EdgeFromEnv(environ)
	if address != "" {
		return cli.NewEdge(address, key, nil)
	}
	var cfg config
	_, _ = settings.Load(envPrefix, &cfg, environ) // errors in other settings do not matter here
	host, port, err := net.SplitHostPort(cfg.Listen.Internal)
	if err != nil {
		return nil, fmt.Errorf("reading EDGE_INTERNAL_ADDRESS=%q: %w", cfg.Listen.Internal, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return cli.NewEdge("http://"+net.JoinHostPort(host, port), key, nil)
}
