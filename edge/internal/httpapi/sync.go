package httpapi

import "github.com/slimfaas/slimfaas/edge/internal/route"

// HandleSync registers serve for sync calls, which arrive at /function/{name} or at a function's own host name.
// Package call implements serve: it picks a replica and proxies the request, so there is nothing to decode here.
func (a *API) HandleSync(serve Handler) { a.Handle(route.Function, serve) }
