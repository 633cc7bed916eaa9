package command

import (
	"fmt"
	"os"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const envPrefix = "EDGE_"

// config holds all settings of the edge. Package app declares most of them.
type config struct {
	Log      settings.Log
	Identity identityConfig
	Listen   app.Listen
	Neighbor app.Links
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

// options converts the settings to app.Options, and adds what is read from the machine: its host name, its
// default gateway and its Kubernetes namespace.
func (c *config) options() (app.Options, error) {
	o := app.Options{
		Name: c.Identity.Name, Listen: c.Listen, Links: c.Neighbor, Access: c.Access, Traffic: c.Traffic,
		Sync: c.Sync, Async: c.Async, Data: c.Data, Workers: c.Workers, Drain: c.Drain,
	}
	if o.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return o, fmt.Errorf("reading the host name as the default for EDGE_NAME: %w", err)
		}
		o.Name = host
	}
	operators, err := parseOperatorNetworks(c.Access.OperatorCIDRs)
	if err != nil {
		return o, err
	}
	resolv, _ := os.ReadFile("/etc/resolv.conf") // optional: it only adds host names
	ownHosts := serviceNames(string(resolv))
	for _, value := range c.Access.OwnHosts {
		host, ok := function.ParseOwnHost(value)
		if !ok {
			return o, fmt.Errorf("reading %sOWN_HOSTS: %q: expected the names of hosts, as in edge.example.com",
				envPrefix, value)
		}
		ownHosts = append(ownHosts, host)
	}
	if c.Access.StrictOrigins {
		ownHosts = nil // each function declares its own host names
	}
	o.Rules = access.Rules{
		TrustedProxies: c.Access.TrustedProxies, InternalNetworks: c.Access.InternalCIDRs,
		OperatorNetworks: operators, OperatorsOnPublic: c.Listen.InternalOnPublic, OwnHosts: ownHosts,
	}
	return o, nil
}
