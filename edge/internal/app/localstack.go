package app

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/util/unixsocket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newLocalProcessFinder returns the finder for the processes that the supervisor declares internal, or nil outside a
// local stack. The function table would not do, because a process can call before it is listed there.
func (a *App) newLocalProcessFinder() *sockowner.Finder {
	if a.options.Listen.StackDir == "" {
		return nil
	}
	supervisor := &http.Client{
		Transport: unixsocket.NewTransport(filepath.Join(a.options.Listen.StackDir, wire.LocalSocket)),
		Timeout:   5 * time.Second,
	}
	return sockowner.NewFinder(func(ctx context.Context) ([]int, error) {
		groups, err := getInternalProcessGroups(ctx, supervisor)
		if err != nil && ctx.Err() == nil {
			a.log.Warn("local callers count as external, because the supervisor has not listed its processes", "err", err)
		}
		return groups, err
	})
}

// getInternalProcessGroups asks the supervisor for the process groups of the trusted functions and job runs.
func getInternalProcessGroups(ctx context.Context, supervisor *http.Client) (groups []int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://local"+wire.LocalPathInternalGroups, nil)
	if err != nil {
		return nil, fmt.Errorf("creating a request: %w", err)
	}
	resp, err := supervisor.Do(req)
	if err != nil {
		return nil, fmt.Errorf("contacting the supervisor: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("getting the process groups: unexpected response %s", resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(&groups); err != nil {
		return nil, fmt.Errorf("reading the process groups: %w", err)
	}
	return groups, nil
}

// localInternalPort returns httpapi.Options.InternalPort, which is nil outside a local stack. In a container, the
// caller's machine has other ports than the edge.
func (a *App) localInternalPort() func() int {
	if a.projects == nil {
		return nil
	}
	return func() int { return a.servers.internal.Addr().(*net.TCPAddr).Port }
}
