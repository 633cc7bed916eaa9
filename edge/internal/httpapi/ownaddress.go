package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
)

// bypassesOwnAddress reports whether a request calls f at an address that its owner has not given it, although it has
// one. The NAME.localhost that a local stack adds is such an address, except for this machine under `slimfaas up`.
func (a *API) bypassesOwnAddress(r *http.Request, info *RequestInfo, f *replica.Function) bool {
	isCall := info.Family == route.Function || info.Family == route.AsyncFunction
	switch {
	case !isCall || info.portConn != nil || !f.HasOwnAddress():
		return false
	case !info.RoutedByHost:
		return true
	}
	addedHost := f.Spec().AddedHost
	if addedHost == "" || function.NormalizeHost(r.Host) != addedHost {
		return false
	}
	return !a.Projects.AcceptsProjects() || !info.Caller.IsLocal()
}
