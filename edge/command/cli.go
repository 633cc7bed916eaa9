package command

import (
	"context"
	"fmt"
	"net"

	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

// clientCommands ask an edge: this binary is what a person has inside a container.
func clientCommands() map[string]func(context.Context, []string, program.Terminal) error {
	ask := func(ctx context.Context, args []string, t program.Terminal) error {
		root := cli.New("edge", "", func(context.Context) (*cli.Edge, error) { return nearest(t.Environ) })
		return cli.Run(ctx, root, args, t)
	}
	all := map[string]func(context.Context, []string, program.Terminal) error{
		"pre-uninstall": preUninstall,
		"status": func(ctx context.Context, args []string, t program.Terminal) error {
			return ask(ctx, append([]string{"ls", "--json"}, args...), t)
		},
	}
	for _, command := range cli.New("edge", "", nil).Commands() {
		all[command.Name()] = func(ctx context.Context, args []string, t program.Terminal) error {
			return ask(ctx, append([]string{command.Name()}, args...), t)
		}
	}
	return all
}

// nearest is the edge at SLIMFAAS_URL, else the one on this machine by its internal listener: whoever may run a program beside it is an
// operator.
func nearest(environ []string) (*cli.Edge, error) {
	address, key := cli.Variables(environ)
	if address != "" {
		return cli.NewEdge(address, key, nil)
	}
	var cfg config
	_, _ = settings.Load(prefix, &cfg, environ) // the internal address is read whatever else is wrong
	host, port, err := net.SplitHostPort(cfg.Listen.Internal)
	if err != nil {
		return nil, fmt.Errorf("reading EDGE_INTERNAL_ADDRESS=%q: %w", cfg.Listen.Internal, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return cli.NewEdge("http://"+net.JoinHostPort(host, port), key, nil)
}
