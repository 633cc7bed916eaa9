package app

import (
	"context"
	"net"

	"github.com/slimfaas/slimfaas/edge/internal/sockowner"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// newLocalProcessFinder returns the finder for the processes that the supervisor declares internal, or nil outside a
// local stack. The function table would not do, because a process can call before it is listed there.
func (a *App) newLocalProcessFinder() *sockowner.Finder {
	if a.options.Listen.StackDir == "" {
		return nil
	}
	supervisor := localapi.NewClient(a.options.Listen.StackDir, "")
	return sockowner.NewFinder(func(ctx context.Context) ([]int, error) {
		groups, err := supervisor.InternalProcessGroups(ctx)
		if err != nil {
			a.log.Warn("local callers count as external, because the supervisor has not listed its processes", "err", err)
		}
		return groups, err
	})
}

// localInternalPort returns httpapi.Options.InternalPort, which is nil outside a local stack. In a container, the
// caller's machine has other ports than the edge.
func (a *App) localInternalPort() func() int {
	if a.projects == nil {
		return nil
	}
	return func() int { return a.servers.internal.Addr().(*net.TCPAddr).Port }
}
