package app

import (
	"github.com/slimfaas/slimfaas/edge/internal/peers"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (a *App) newClusterEdge() *peers.Edge {
	return &peers.Edge{
		Name:           a.options.Name,
		Bus:            a.bus,
		Roster:         a.edgeRoster,
		TableFollower:  a.tableFollower,
		Functions:      a.functions,
		LoadTracker:    a.loadTracker,
		RecentAttempts: a.recentAttempts,
		EventPublisher: a.eventPublisher,
		Status: peers.StatusSources{
			Access:        a.accessSettings(),
			TLSFiles:      a.files.tls,
			PublicCert:    a.files.publicCert,
			ProxyResolver: a.proxyResolver,
			API:           a.api,
		},
		Log: a.log,
	}
}

// accessSettings returns the settings from which `slimfaas doctor` tells who can reach this edge.
func (a *App) accessSettings() *wire.AccessSettings {
	options := a.options
	workerAddress := options.webSocketAddress()
	return &wire.AccessSettings{
		LoopbackOnly: httpserver.IsLoopbackAddr(options.Listen.PublicAddress) &&
			(workerAddress == "" || httpserver.IsLoopbackAddr(workerAddress)),
		HasApiKeys:        a.files.callerKeys != nil,
		PublicData:        a.dataIsPublic,
		OpenWorkers:       options.Workers.AllowAnyone && (workerAddress != "" || options.Workers.OnPublicPort),
		HasTrustedProxies: len(options.AccessRules.TrustedProxies)+len(options.ProxyNames) > 0,

		ServesOnlyFunctionHosts: options.Access.RejectUnknownHosts && len(options.Access.OwnHosts) == 0 &&
			!options.Access.StrictOrigins,
	}
}
