package app

import (
	"log/slog"
	"net/netip"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// proxyCheck warns if a replica has the address of a trusted proxy. Such a replica can impersonate any caller
// with X-Forwarded-For, and so call any private function. This happens when EDGE_TRUSTED_PROXIES lists the
// pod network instead of the proxy's own address.
type proxyCheck struct {
	rules  access.Rules
	log    *slog.Logger
	warned atomic.Bool // one warning is enough, since the setting cannot change at run time
}

// checkRecord warns about the first replica in record that is also a trusted proxy. It ignores loopback,
// which a proxy and the functions share on a laptop.
func (c *proxyCheck) checkRecord(record *wire.FunctionRecord) {
	if len(c.rules.TrustedProxies) == 0 || c.warned.Load() {
		return
	}
	for _, replica := range record.GetReplicas() {
		address, err := netip.ParseAddr(replica.GetHost())
		if err != nil || address.IsLoopback() || !c.rules.TrustsProxy(address) {
			continue
		}
		if c.warned.CompareAndSwap(false, true) {
			c.log.Warn("a function can pretend to be any caller, because its address is in EDGE_TRUSTED_PROXIES; "+
				"name the addresses of proxies only",
				"fn", record.GetName(), "replica", replica.GetName(), "address", address.String())
		}
		return
	}
}
