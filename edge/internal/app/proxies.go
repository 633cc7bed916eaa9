package app

import (
	"log/slog"
	"net/netip"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// proxyOverlapWarner warns if a replica has the address of a trusted proxy. Such a replica can impersonate any caller
// with X-Forwarded-For, and so call any private function. This happens when EDGE_TRUSTED_PROXIES lists the
// pod network instead of the proxy's own address.
type proxyOverlapWarner struct {
	rules     access.Rules
	log       *slog.Logger
	hasWarned atomic.Bool // one warning is enough, since the setting cannot change at run time
}

// warnIfReplicaIsProxy warns about the first replica of a function whose address is also that of a trusted
// proxy. It ignores loopback addresses, because on a laptop the proxy and all functions share them.
func (w *proxyOverlapWarner) warnIfReplicaIsProxy(record *wire.FunctionRecord) {
	if len(w.rules.TrustedProxies) == 0 || w.hasWarned.Load() {
		return
	}
	for _, replica := range record.GetReplicas() {
		address, err := netip.ParseAddr(replica.GetHost())
		if err != nil || address.IsLoopback() || !w.rules.TrustsProxy(address) {
			continue
		}
		if w.hasWarned.CompareAndSwap(false, true) {
			w.log.Warn("a function can impersonate any caller because its address is in EDGE_TRUSTED_PROXIES; list only the "+
				"addresses of proxies there",
				"fn", record.GetName(), "replica", replica.GetName(), "address", address.String())
		}
		return
	}
}
