package command

import (
	"fmt"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

const envPrefix = "EDGE_"

// config holds all settings of the edge, in groups that package app mostly declares.
type config struct {
	Log      settings.Log
	Identity identityConfig
	Listen   app.Listen
	// Neighbor configures the connections to the queue nodes and the message bus.
	Neighbor app.QueueLinks
	Access   app.Access
	Traffic  app.Traffic
	Sync     app.Sync
	Async    app.Async
	Data     app.Data
	Workers  app.WorkerSettings
	Drain    app.Drain
}

type identityConfig struct {
	Name string `env:"NAME" doc:"Unique name of this edge, also used for its session with the queue. Defaults to the host name."`
}

// appOptions converts the settings to app.Options, and adds what is read from the machine: its host name, its
// default gateway and its Kubernetes namespace.
func (c *config) appOptions() (app.Options, error) {
	options := app.Options{
		Name:    c.Identity.Name,
		Listen:  c.Listen,
		Links:   c.Neighbor,
		Access:  c.Access,
		Traffic: c.Traffic,
		Sync:    c.Sync,
		Async:   c.Async,
		Data:    c.Data,
		Workers: c.Workers,
		Drain:   c.Drain,
	}
	if options.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return options, fmt.Errorf("reading the host name as the default for EDGE_NAME: %w", err)
		}
		options.Name = host
	}
	operatorNetworks, err := parseOperatorNetworks(c.Access.OperatorCIDRs)
	if err != nil {
		return options, err
	}
	// The error is ignored, because the file is only a source of additional host names for this edge.
	resolvConf, _ := os.ReadFile("/etc/resolv.conf")
	// ownHosts are the host names under which callers reach the edge itself, as opposed to a function.
	ownHosts := serviceNames(string(resolvConf))
	for _, value := range c.Access.OwnHosts {
		host, ok := function.ParseOwnHost(value)
		if !ok {
			return options, fmt.Errorf("reading %sOWN_HOSTS: %q: expected host names, such as edge.example.com",
				envPrefix, value)
		}
		ownHosts = append(ownHosts, host)
	}
	if c.Access.StrictOrigins {
		ownHosts = nil // with strict origins, each function's annotations list the host names instead
	}
	proxyNetworks, proxyNames := trustedproxy.Split(c.Access.TrustedProxies)
	options.ProxyNames = proxyNames
	options.AccessRules = access.Rules{
		TrustedProxies:    proxyNetworks,
		InternalNetworks:  c.Access.InternalCIDRs,
		OperatorNetworks:  operatorNetworks,
		OperatorsOnPublic: c.Listen.OperatorRoutesOnPublic,
		EdgeHostNames:     ownHosts,
	}
	if slices.ContainsFunc(c.Access.OperatorCIDRs, isGatewayKeyword) {
		options.AccessRules.OperatorGateway, err = followGateway(readDefaultGateway)
	}
	return options, err
}
