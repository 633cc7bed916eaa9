package command

import (
	"fmt"
	"os"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const prefix = "EDGE_"

// config is everything the edge can be told. Package app declares what it uses.
type config struct {
	Log      settings.Log
	Identity identityConfig
	Listen   app.Listen
	Neighbor app.Neighbor
	Access   app.Access
	Traffic  app.Traffic
	Sync     app.Sync
	Async    app.Async
	Data     app.Data
	Workers  app.Workers
	Drain    app.Drain
}

type identityConfig struct {
	Name string `env:"NAME" doc:"Unique name of this edge, and of its session in the queue. Empty: the host name."`
}

// options turns the configuration into what app wants.
func (c *config) options() (app.Options, error) {
	o := app.Options{
		Name: c.Identity.Name, Listen: c.Listen, Neighbor: c.Neighbor, Access: c.Access, Traffic: c.Traffic,
		Sync: c.Sync, Async: c.Async, Data: c.Data, Workers: c.Workers, Drain: c.Drain,
	}
	if o.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return o, fmt.Errorf("reading the host name, for EDGE_NAME is empty: %w", err)
		}
		o.Name = host
	}
	operators, err := operatorNetworks(c.Access.OperatorCIDRs)
	if err != nil {
		return o, err
	}
	resolv, _ := os.ReadFile("/etc/resolv.conf") // without it there are no names to learn
	own := serviceNames(string(resolv))
	for _, written := range c.Access.OwnHosts {
		host, ok := function.ParseOwnHost(written)
		if !ok {
			return o, fmt.Errorf("reading %sOWN_HOSTS: %q: expected the names of hosts, as in edge.example.com", prefix, written)
		}
		own = append(own, host)
	}
	if c.Access.StrictOrigins {
		own = nil // each function lists its own
	}
	o.Rules = access.Rules{
		TrustedProxies: c.Access.TrustedProxies, Networks: c.Access.InternalCIDRs,
		Operators: operators, OperatorsOnPublic: c.Listen.InternalOnPublic, OwnHosts: own,
	}
	return o, nil
}
