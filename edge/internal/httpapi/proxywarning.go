package httpapi

import (
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

// untrustedProxyWarner logs one warning the first time that a forwarding header, such as X-Forwarded-For, is
// stripped because its sender is not a trusted proxy. Behind an unlisted proxy, applications see the proxy's
// address for every caller, and only this warning explains why.
//
// A proxy sends such headers with every request, so checking some requests is enough. identifyCaller skips
// the check when it has cached the connection's caller, which keeps the cost off most requests.
type untrustedProxyWarner struct {
	log         *slog.Logger
	firstSender atomic.Pointer[string] // nil until the warning is logged
}

func (u *untrustedProxyWarner) warnIfForwardedByUntrusted(r *http.Request, caller *access.Caller) {
	if u.firstSender.Load() != nil || caller.ViaTrustedProxy || u.log == nil {
		return
	}
	if name := findForwardingHeader(r); name != "" && u.firstSender.CompareAndSwap(nil, new(caller.Addr.String())) {
		u.log.Warn("ignoring forwarding headers from an untrusted caller; if it is your proxy, "+
			"make it set X-Forwarded-For, and add its address or name to EDGE_TRUSTED_PROXIES (logged once)",
			"header", name, "caller", caller.Addr.String())
	}
}

// findForwardingHeader returns the name of one of the request's forwarding headers, or "".
func findForwardingHeader(r *http.Request) string {
	for name := range r.Header {
		if header.IsForwardingHeader(name) {
			return name
		}
	}
	return ""
}

// UntrustedProxy returns the first address whose forwarding headers were ignored, or "" if there is none.
func (a *API) UntrustedProxy() string {
	if address := a.proxyWarner.firstSender.Load(); address != nil {
		return *address
	}
	return ""
}
