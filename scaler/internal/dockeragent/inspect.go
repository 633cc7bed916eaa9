package dockeragent

import (
	"context"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// inspect returns the current state of a container, or nil if it does not exist. It first reconnects a stopped function
// whose networks were recreated. The caller holds the container's refreshLock.
func (d *Driver) inspect(ctx context.Context, id string) (*containerInfo, error) {
	inspected, err := d.engine.InspectContainer(ctx, id)
	if inspected == nil {
		return nil, err
	}
	owner, err := d.engine.InspectNetworkOwner(ctx, inspected)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	networks := d.networks
	d.mu.Unlock()
	info := newContainerInfo(inspected, owner, networks)
	if d.isManagedFunction(info) {
		if d.engine.IsPodman() && info.state.Status == plan.Exited {
			info.state.WasStopRequested = d.engine.IsStoppedByRequest(ctx, id)
		}
		info.missingProjectDir = d.findMissingProjectDir(ctx, info)
		info.problems = append(info.problems, d.reconnect(ctx, info)...)
		return info, d.keepApartFromNamesake(ctx, info)
	}
	return info, nil
}

// keepApartFromNamesake gives a container its capitals back, and so an invalid name, if it would otherwise become a
// replica of another service in its project.
func (d *Driver) keepApartFromNamesake(ctx context.Context, info *containerInfo) error {
	declared := label.DeclaredName(info.labels, info.state.Name)
	if declared == info.functionName {
		return nil
	}
	list, err := d.engine.ListByLabels(ctx, label.Function)
	for i := range list {
		labels := list[i].Labels
		other := label.DeclaredName(labels, strings.TrimPrefix(firstOrEmpty(list[i].Names), "/"))
		isNamesake := other != declared && strings.EqualFold(other, declared)
		if isNamesake && labels[compose.LabelProject] == info.project && labels[label.CloneOf] == "" {
			info.functionName = declared
		}
	}
	return err
}

// refreshReplacements inspects the unknown containers of a service whose container is being removed. Inspections
// finish in any order, and a function that disappeared for a moment would fail its waiting calls.
func (d *Driver) refreshReplacements(ctx context.Context, removedID string) {
	d.mu.Lock()
	removed, w := d.services[removedID], d.workloadByContainer[removedID]
	d.mu.Unlock()
	if removed == nil || w == nil {
		return
	}
	// After an error, the replacement's own events still report it.
	list, _ := d.engine.ListByLabels(ctx,
		compose.LabelProject+"="+removed.Project, compose.LabelService+"="+removed.Service)
	for i := range list {
		d.mu.Lock()
		isUnknown := d.services[list[i].ID] == nil && isServiceContainer(list[i].Labels)
		d.mu.Unlock()
		if isUnknown {
			d.refreshContainer(ctx, list[i].ID, false, nil)
		}
	}
}

// refreshAll refreshes containers for a full sync, several at a time.
func (d *Driver) refreshAll(ctx context.Context, ids []string) {
	pendingIDs := make(chan string)
	var wg sync.WaitGroup
	for range min(maxConcurrentInspects, len(ids)) {
		wg.Go(func() {
			for id := range pendingIDs {
				d.refreshContainer(ctx, id, true, nil)
			}
		})
	}
	for _, id := range ids {
		pendingIDs <- id
	}
	close(pendingIDs)
	wg.Wait()
}

// refreshMatching refreshes some containers of functions in the background. The caller holds d.mu.
func (d *Driver) refreshMatching(ctx context.Context, matches func(*containerInfo) bool) {
	for id, w := range d.workloadByContainer {
		if matches(w.containers[id]) {
			d.scheduleRefresh(ctx, id)
		}
	}
}

// scheduleRefresh refreshes a container in the background, unless a refresh is already waiting. The caller holds d.mu.
func (d *Driver) scheduleRefresh(ctx context.Context, id string) {
	if lock := d.refreshLockFor(id); !lock.hasWaiter {
		lock.hasWaiter = true
		d.wg.Go(func() { d.refreshContainer(ctx, id, false, nil) })
	}
}
