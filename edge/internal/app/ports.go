package app

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/shared/function"
)

// setUpPorts creates the manager of the functions' ports.
func (a *App) setUpPorts(calls *call.Handler) {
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

// startPorts serves the ports of functions and projects until closePorts is called, which returns once they are closed.
// The task that it adds to servingTasks goes on until their TCP connections have drained.
func (a *App) startPorts(ctx context.Context, servingTasks *errgroup.Group) (closePorts func()) {
	ctx, cancel := context.WithCancel(ctx)
	closed := make(chan struct{})
	servingTasks.Go(func() error {
		var projectPorts sync.WaitGroup
		projectPorts.Go(func() { a.projects.Run(ctx, a.servers.public) })
		a.functionPorts.Run(ctx, a.portAddresses())
		projectPorts.Wait()
		close(closed)
		a.functionPorts.Drain(a.options.Drain.Timeout)
		return nil
	})
	return func() {
		cancel()
		<-closed
	}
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
