package app

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// openTLS loads the certificates. Without certificates it refuses listen addresses that other machines can
// reach, unless QUEUE_INSECURE is set.
func (a *App) openTLS() (err error) {
	c := a.config
	// The result is nil if the secrets directory has no certificates. Otherwise this node's certificate must
	// contain both the node's name and its role. A role names the type of process: queue, edge or scaler.
	a.tlsFiles, err = tlsconf.Open(c.SecretsDir, a.log, rpc.RoleQueue, c.Name)
	if err != nil || a.tlsFiles != nil {
		return err
	}
	listeners := []struct{ name, address string }{{"raft", c.RaftAddress}, {"API", c.APIAddress}, {"bus", c.BusAddress}}
	if a.secrets.routesPassword != "" { // with a password, even a single node listens for bus routes
		listeners = append(listeners, struct{ name, address string }{"routes", c.RoutesAddress})
	}
	var errs []error
	reachableRemotely := false
	for _, listener := range listeners {
		if err := httpserver.RefuseInsecure(listener.address, c.Insecure); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", listener.name, err))
		}
		reachableRemotely = reachableRemotely || !httpserver.IsLoopbackAddr(listener.address)
	}
	if reachableRemotely && len(errs) == 0 {
		a.log.Warn("internal connections are not encrypted and are reachable from other machines (allowed by QUEUE_INSECURE)")
	}
	return errors.Join(errs...)
}

// linkTLSConfigs holds the TLS configuration of each internal link. Each accepts only the peers that need
// that link. A nil configuration leaves the link unencrypted.
//   - api: the RPC API
//   - busClients: clients of the embedded NATS server (the bus)
//   - busRoutes: NATS connections between queue nodes
//   - tablePull: this node's requests for the function table
type linkTLSConfigs struct {
	api, busClients, busRoutes, tablePull *tls.Config
}

// tlsConfigs returns the configuration of each link. The names passed to Server, Client and Mesh (which is
// both server and client) are those that a peer's certificate may have: a role or a node name.
func (a *App) tlsConfigs() linkTLSConfigs {
	if a.tlsFiles == nil {
		return linkTLSConfigs{}
	}
	return linkTLSConfigs{
		api:        a.tlsFiles.Server(tlsconf.Names(rpc.RoleEdge, rpc.RoleScaler, rpc.RoleQueue)),
		busClients: a.tlsFiles.Server(tlsconf.Names(rpc.RoleEdge, rpc.RoleScaler)), // the node's own client is in-process
		busRoutes:  a.tlsFiles.Mesh(a.memberNames),
		tablePull:  a.tlsFiles.Client(tlsconf.Names(rpc.RoleScaler, rpc.RoleQueue)),
	}
}

// memberNames returns the names of the members in this node's settings and in the Raft configuration. Both
// are needed: a node that waits to be added has no Raft configuration yet, and the settings lack members that
// were added after this node started.
func (a *App) memberNames() []string {
	var names []string
	for _, m := range a.config.Members {
		names = append(names, m.Name)
	}
	// A TLS handshake can begin before the Raft node is open, and n is nil then.
	if n := a.openedNode.Load(); n != nil {
		for _, m := range n.Members() {
			if !slices.Contains(names, m.Name) {
				names = append(names, m.Name)
			}
		}
	}
	return names
}
