package dockeragent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

// ownContainer knows the container in which the agent runs, if any. It is safe for concurrent use.
type ownContainer struct {
	engine             *engine.Client
	log                *slog.Logger
	configuredNetworks []string      // see Options.Networks
	socket             socketMonitor // used only by the goroutine of Driver.Run

	mu         sync.Mutex // guards discovered
	discovered identity
}

// identity says where the agent runs.
type identity struct {
	containerID string   // ID of the agent's own container, if any
	project     string   // the agent's own Compose project, if any
	networks    []string // networks shared with the edges; nil means all
}

func newOwnContainer(e *engine.Client, log *slog.Logger, configuredNetworks []string) *ownContainer {
	return &ownContainer{
		engine:             e,
		log:                log,
		configuredNetworks: configuredNetworks,
		socket:             socketMonitor{log: log},
	}
}

// identity returns what discover has last found.
func (o *ownContainer) identity() identity {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.discovered
}

// discover finds this process's own container, its Compose project, and the networks that functions must
// be on. Outside a container, every network counts as reachable.
func (o *ownContainer) discover(ctx context.Context) error {
	networks, project, id := o.configuredNetworks, "", ""
	resolverID := readResolverID() // before the request, so that it is not that of a later engine
	inspected, err := o.engine.InspectSelf(ctx)
	if err != nil {
		return err
	}
	o.socket.recordConnected(resolverID, inspected != nil && restartsAfterFailure(inspected))
	if inspected != nil {
		project = inspected.Config.Labels[compose.LabelProject]
		id = inspected.ID
		if len(networks) == 0 {
			networks = slices.Sorted(maps.Keys(inspected.NetworkSettings.Networks))
			networks = slices.DeleteFunc(networks, func(name string) bool { return name == "host" || name == "none" })
		}
	}
	if len(networks) == 0 {
		networks = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.Equal(o.discovered.networks, networks) || o.discovered.project != project {
		o.log.Info("discovered own project and networks", "project", project, "networks", networks)
	}
	o.discovered = identity{
		containerID: id,
		project:     project,
		networks:    networks,
	}
	return nil
}

// mayHaveChanged reports whether e concerns the restart policy or the networks of the agent's container.
func (o *ownContainer) mayHaveChanged(e *events.Message) bool {
	id := o.identity().containerID
	isUpdate := e.Action == events.ActionUpdate && e.Actor.ID == id
	isNetworkChange := e.Type == events.NetworkEventType && e.Actor.Attributes["container"] == id
	return id != "" && (isUpdate || isNetworkChange)
}

// recordEngineFailure notes a failed attempt to reach the engine, and reports whether the agent should exit, so that
// its container is restarted.
func (o *ownContainer) recordEngineFailure() (shouldExit bool) {
	return o.socket.recordFailure(time.Now(), isDeletedSocket(o.engine.API().DaemonHost()), readResolverID())
}

// publishedPorts implements Driver.PublishedPorts.
func (o *ownContainer) publishedPorts(ctx context.Context) (mappings []string, err error) {
	inspected, err := o.engine.InspectSelf(ctx)
	if inspected == nil {
		return nil, err
	}
	for port, bindings := range inspected.NetworkSettings.Ports {
		for _, b := range bindings {
			isOnLoopback := !b.HostIP.IsValid() || (b.HostIP.Is4() && (b.HostIP.IsLoopback() || b.HostIP.IsUnspecified()))
			if isOnLoopback && port.Proto() == network.TCP {
				mappings = append(mappings, fmt.Sprintf("%s:%d", b.HostPort, port.Num()))
			}
		}
	}
	slices.Sort(mappings)
	return mappings, nil
}

// stopTimeout returns how long after its stop signal the engine kills the agent's container.
func (o *ownContainer) stopTimeout(ctx context.Context) time.Duration {
	id := o.identity().containerID
	if id == "" {
		return compose.DefaultStopTimeout
	}
	c, err := o.engine.InspectContainer(ctx, id)
	if err != nil || c == nil || c.Config.StopTimeout == nil || *c.Config.StopTimeout < 0 {
		return compose.DefaultStopTimeout
	}
	return time.Duration(*c.Config.StopTimeout) * time.Second
}

// hasSuccessor reports whether Compose is replacing the agent's container. Compose creates the new one first, under a
// name that begins with the old one's ID.
func (o *ownContainer) hasSuccessor(ctx context.Context) bool {
	prefix := engine.ShortID(o.identity().containerID) + "_"
	containers, err := o.engine.ListByLabels(ctx, compose.LabelProject)
	return err == nil && slices.ContainsFunc(containers, func(c container.Summary) bool {
		return strings.HasPrefix(engine.ListedName(&c), prefix)
	})
}
