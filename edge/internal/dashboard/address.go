package dashboard

import (
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Listeners says where an operator reaches this edge.
type Listeners struct {
	// Public is the address of the public port, without a host name.
	Public statusview.Address
	// InternalPort returns the number of the internal port. It is nil outside a local stack.
	InternalPort func() int
}

// AddressOf returns where an operator can call f, for both `slimfaas ls` and the dashboard. That is the internal
// listener if the public one would refuse the call, and its port is known. Pages are sandboxed there.
func (l Listeners) AddressOf(f *replica.Function) statusview.Address {
	host := HostOf(f)
	isRefused := f.Spec().DefaultVisibility == function.Private || (f.HasOwnAddress() && host == "")
	if isRefused && l.InternalPort != nil {
		return statusview.Address{Port: l.InternalPort()}
	}
	return l.Public.WithHost(host)
}

// HostOf returns the first of a function's host names that is not a wildcard, or "" if there is none.
func HostOf(f *replica.Function) string {
	for _, host := range f.Spec().Hosts {
		if !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return ""
}
