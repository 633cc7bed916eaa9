package call

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/sockowner"
)

// nestedOrigin returns the function that has sent the request, if the called function takes only nested calls.
// Otherwise, and for a new standing connection, it returns nil.
func nestedOrigin(r *http.Request, info *httpapi.RequestInfo) *replica.Function {
	if !info.Function.TakesNested() || opensConnection(r) {
		return nil
	}
	origin, byProcessGroup := info.Function.OriginsAt(info.Caller.Addr)
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || len(byProcessGroup) == 0 || !peer.Addr().IsLoopback() {
		return origin
	}
	return byProcessGroup[sockowner.Find(r.Context(), peer, slices.Sorted(maps.Keys(byProcessGroup)))]
}
