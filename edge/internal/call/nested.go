package call

import (
	"context"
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
	return findOrigin(r.Context(), info.Function, info.Caller.Addr, r.RemoteAddr)
}

// isFromGroupHolder reports whether f waits for its caller to stop, so that the caller could never get a response.
// It detects only the holder's own calls. One from a third function or a dependent waits until it times out.
func isFromGroupHolder(ctx context.Context, f *replica.Function, caller netip.Addr, remoteAddr string) bool {
	if !f.AwaitsTurn() {
		return false
	}
	origin := findOrigin(ctx, f, caller, remoteAddr)
	return origin != nil && origin.Name() == f.GroupHolder() && !origin.HasSharedAddress()
}

// findOrigin returns the function that calls f over the connection from remoteAddr, or nil.
func findOrigin(ctx context.Context, f *replica.Function, caller netip.Addr, remoteAddr string) *replica.Function {
	origin, byProcessGroup := f.OriginsAt(caller)
	peer, err := netip.ParseAddrPort(remoteAddr)
	if err != nil || len(byProcessGroup) == 0 || !peer.Addr().IsLoopback() {
		return origin
	}
	return byProcessGroup[sockowner.Find(ctx, peer, slices.Sorted(maps.Keys(byProcessGroup)))]
}
