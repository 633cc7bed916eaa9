package synccall

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// nestedOrigin returns the function that has sent the request, if the called function takes only nested calls.
// Otherwise, and for a new standing connection, it returns nil.
func nestedOrigin(r *http.Request, info *httpapi.RequestInfo) *replica.Function {
	if !info.Function.TakesNested() || opensConnection(r) {
		return nil
	}
	return info.Function.FindOrigin(r.Context(), info.Caller.Addr, connOf(r))
}

// isFromGroupHolder reports whether f waits for its caller to stop, so that the caller could never get a response.
// It detects only the holder's own calls. One from a third function or a dependent waits until it times out.
func isFromGroupHolder(ctx context.Context, f *replica.Function, caller netip.Addr, conn sockowner.Conn) bool {
	if !f.AwaitsTurn() {
		return false
	}
	origin := f.FindOrigin(ctx, caller, conn)
	return origin != nil && origin.Name() == f.GroupHolder() && !origin.HasSharedAddress()
}

func connOf(r *http.Request) sockowner.Conn {
	client, server := httpserver.ConnEnds(r)
	return sockowner.Conn{Client: client, Server: server}
}
