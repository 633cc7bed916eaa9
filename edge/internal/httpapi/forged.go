package httpapi

import (
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

// unbelieved warns the operator the first time a header is hidden from functions because the sender
// is not a trusted proxy. Behind an unlisted proxy, applications take every caller for the proxy,
// and only this warning says why. A proxy sends such headers in every request, so checking the
// requests whose caller must be judged is enough. Warm calls cost nothing extra.
type unbelieved struct {
	log    *slog.Logger
	warned atomic.Bool
}

func (u *unbelieved) look(r *http.Request, caller *access.Caller) {
	if u.warned.Load() || caller.ViaProxy || u.log == nil {
		return
	}
	for name := range r.Header {
		if header.OfProxies(name) && u.warned.CompareAndSwap(false, true) {
			u.log.Warn("functions do not see what this caller says in the name of a proxy; if it is a proxy of yours, "+
				"name its address in EDGE_TRUSTED_PROXIES; this is said once", "header", name, "caller", caller.Addr.String())
		}
	}
}
