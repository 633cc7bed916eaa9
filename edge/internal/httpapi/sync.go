package httpapi

import "github.com/slimfaas/slimfaas/edge/internal/route"

// HandleSync registers the handler for synchronous calls, which arrive at /function/{name} or at a function's
// own host name. Package call provides the handler.
func (a *API) HandleSync(handler Handler) { a.Handle(route.Function, handler) }
