package app

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/function"
)

// setUpPorts creates the manager of the functions' ports.
func (a *App) setUpPorts(calls *synccall.Handler) {
	allowed, _ := function.ParsePortRanges(a.options.Listen.FunctionPorts) // checked by Listen.Validate
	a.functionPorts = ports.New(ports.Options{
		Functions:   a.functions,
		AccessRules: a.options.AccessRules,
		Allowed:     allowed,
		Calls:       calls,
		HTTPServer:  a.servers.public,
		OnChange:    a.loadTracker.RequestFullReport,
		Log:         a.log,
	})
}

// portAddresses returns where the functions' ports are opened, and the addresses that they must not lead to. The
// edge's own listeners must be open.
func (a *App) portAddresses() ports.Addresses {
	var addresses ports.Addresses
	addresses.Host, _, _ = net.SplitHostPort(a.options.Listen.PublicAddress) // checked by Listen
	for _, s := range a.servers.all() {
		if addr, ok := s.Addr().(*net.TCPAddr); ok {
			addresses.OwnPorts = append(addresses.OwnPorts, addr.Port)
		}
	}
	for _, raw := range slices.Concat(a.options.Links.QueueAPIURLs, a.options.Links.BusURLs) {
		if u, err := url.Parse(strings.TrimSpace(raw)); err == nil {
			addresses.Programs = append(addresses.Programs, u.Host)
		}
	}
	return addresses
}
