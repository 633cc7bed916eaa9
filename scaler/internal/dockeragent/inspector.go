package dockeragent

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// inspector turns what the engine says of a container into a containerInfo. It is safe for concurrent use.
type inspector struct {
	engine       *engine.Client
	log          *slog.Logger
	namespace    string
	own          *ownContainer
	networkCache engine.NetworkCache
	// pathDeadline is set during the first sync of a connection, which every function waits for.
	pathDeadline atomic.Pointer[time.Time]
}

func newInspector(o Options, e *engine.Client, own *ownContainer) *inspector {
	return &inspector{
		engine:    e,
		log:       o.Log,
		namespace: o.Namespace,
		own:       own,
	}
}

// forgetNetworks makes the next inspection of a stopped container list the engine's networks again.
func (in *inspector) forgetNetworks() { in.networkCache.Reset() }

// inspect returns the current state of a container, or nil if it does not exist. It first reconnects a stopped function
// whose networks were recreated. The caller holds the container's refreshLock.
func (in *inspector) inspect(ctx context.Context, id string) (*containerInfo, error) {
	inspected, err := in.engine.InspectContainer(ctx, id)
	if inspected == nil {
		return nil, err
	}
	owner, err := in.engine.InspectNetworkOwner(ctx, inspected)
	if err != nil {
		return nil, err
	}
	networks := in.own.identity().networks
	info := newContainerInfo(inspected, owner, networks)
	if info.isManagedFunction(in.namespace) {
		if in.engine.IsPodman() && info.state.Status == plan.Exited {
			info.state.WasStopRequested = in.engine.IsStoppedByRequest(ctx, id)
		}
		if info.isStopped() {
			in.checkPaths(ctx, info)
		}
		info.problems = append(info.problems, in.reconnect(ctx, info)...)
		return info, in.keepApartFromNamesake(ctx, info)
	}
	return info, nil
}

// checkPaths finds out whether a path that a stopped container mounts is missing. The engine does not respond while the
// path's network share is silent.
func (in *inspector) checkPaths(ctx context.Context, info *containerInfo) {
	if deadline := in.pathDeadline.Load(); deadline != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, *deadline)
		defer cancel()
	}
	info.missing = in.engine.FindMissingPath(ctx, info.inspected)
	info.hasUncheckedPaths = ctx.Err() != nil
}

// keepApartFromNamesake gives a container its capitals back, and so an invalid name, if it would otherwise become a
// replica of another service in its project.
func (in *inspector) keepApartFromNamesake(ctx context.Context, info *containerInfo) error {
	declared := label.DeclaredName(info.labels, info.state.Name)
	if declared == info.functionName {
		return nil
	}
	list, err := in.engine.ListByLabels(ctx, label.Function)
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
