package ports

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

// errNotAdmitted must fit into maxReasonBytes together with an address.
var errNotAdmitted = errors.New("is not an internal caller; add it to SlimFaas/TcpAllowFrom; " +
	"if it is Docker's gateway, which relays IPv6 outsiders too, first publish the port on 127.0.0.1 only")

// serveTCP admits and forwards a connection to a TCP port.
func (m *Manager) serveTCP(c *net.TCPConn, g *grant) {
	defer func() { _ = c.Close() }()
	addr := peerAddr(c)
	caller := m.AccessRules.TCPPrincipal(addr, m.Functions)
	var err error
	switch {
	case !m.admits(g, &caller):
		err = fmt.Errorf("%s %w", addr, errNotAdmitted)
	case caller.May(access.ExceedQuota):
		err = m.Calls.ServeTCP(m.tcpCtx, c, g.function, g.port, quota.Caller{})
	default:
		err = m.Calls.ServeTCP(m.tcpCtx, c, g.function, g.port, quota.CallerOf("", addr))
	}
	if err != nil && m.tcpCtx.Err() == nil && m.status.recordDrop(g.port.Number, err, time.Now()) {
		m.Log.Info("TCP connection not forwarded", "fn", g.function.Name(), "port", g.port.Number, "err", err)
		m.OnChange()
	}
}

// admits reports whether a caller may connect to a TCP port. It waits if the caller may have just started.
func (m *Manager) admits(g *grant, caller *access.Principal) bool {
	port := access.Resource{Function: g.function, AllowFrom: g.port.AllowFrom, AllowNamespace: g.port.AllowNamespace}
	if access.Decide(caller, access.Connect, port) == access.Allow {
		return true
	}
	hasWaited := port.AllowNamespace && m.addressWaiter.WaitForPod(m.tcpCtx, g.function, caller)
	if !hasWaited {
		m.addressWaiter.Wait(m.tcpCtx, m.Functions, caller)
	}
	return access.Decide(caller, access.Connect, port) == access.Allow
}
