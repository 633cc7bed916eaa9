package ports

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// A replica or job run is recognized by its address, which may reach the function table after its first connection.
// While an address is missing, a limited number of unknown callers are therefore held before they are refused.
const (
	admissionWaitTimeout  = 5 * time.Second
	admissionPollInterval = 25 * time.Millisecond
	maxAdmissionWaiters   = 100
)

var errNotAdmitted = errors.New("is not an internal caller; to admit it, add its address to SlimFaas/TcpAllowFrom")

// serveTCP admits and forwards a connection to a TCP port.
func (m *Manager) serveTCP(c *net.TCPConn, g *grant) {
	defer func() { _ = c.Close() }()
	addr := peerAddr(c)
	var err error
	switch {
	case !m.admits(g, addr) && !m.awaitAdmission(g, addr):
		err = fmt.Errorf("%s %w", addr, errNotAdmitted)
	case g.port.Refusal != "":
		err = errors.New(g.port.Refusal)
	case isInternalAddress(m.AccessRules, addr):
		err = m.Calls.ServeTCP(m.tcpCtx, c, g.function, g.port, quota.Caller{})
	default:
		err = m.Calls.ServeTCP(m.tcpCtx, c, g.function, g.port, quota.CallerOf("", addr))
	}
	if err != nil && m.tcpCtx.Err() == nil && m.status.recordDrop(g.port.Number, err, time.Now()) {
		m.Log.Info("TCP connection not forwarded", "fn", g.function.Name(), "port", g.port.Number, "err", err)
		m.OnChange()
	}
}

// admits reports whether a caller may connect to a TCP port. The function's visibility does not matter.
func (m *Manager) admits(g *grant, addr netip.Addr) bool {
	return isInternalAddress(m.AccessRules, addr) || !m.AccessRules.TrustsProxy(addr) && g.function.Trusts(addr) ||
		slices.ContainsFunc(g.port.AllowFrom, func(network netip.Prefix) bool { return network.Contains(addr) })
}

// isInternalAddress reports whether the peer is internal to all functions. A trusted proxy never is, because over TCP
// it cannot say for whom it connects.
func isInternalAddress(rules access.Rules, addr netip.Addr) bool {
	caller := rules.Identify(access.Request{PeerAddr: addr})
	return caller.IsInternal && !caller.ViaTrustedProxy
}

// awaitAdmission waits while the caller may be a new replica or job run, and reports whether it is admitted then.
func (m *Manager) awaitAdmission(g *grant, addr netip.Addr) bool {
	defer m.admissionWaiters.Add(-1)
	if m.admissionWaiters.Add(1) > maxAdmissionWaiters {
		return false
	}
	for deadline := time.Now().Add(admissionWaitTimeout); m.Functions.MayBeStarting(addr); {
		if time.Now().After(deadline) || !notify.Sleep(m.tcpCtx, admissionPollInterval) {
			break
		}
	}
	return m.admits(g, addr)
}
