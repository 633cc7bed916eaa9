package dockeragent

import (
	"maps"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

// serviceContainer is a container of any Compose service, function or not. The agent tracks them to know who connects
// to a function directly, and which DNS names projects share.
type serviceContainer struct {
	compose.Container
	name       string
	state      container.ContainerState
	stopSignal unix.Signal
	aliases    map[string][]string // by network
	// oneOff is set, instead of aliases, for a container of `docker compose run`.
	oneOff       *containerInfo
	isOnlyListed bool // see containerInfo
	sidecar      sidecar
}

// isServiceContainer reports whether Compose created the container. Clones and job runs only imitate its labels.
func isServiceContainer(labels map[string]string) bool {
	return labels[compose.LabelService] != "" && labels[label.CloneOf] == "" && labels[label.RunID] == ""
}

func newServiceContainer(info *containerInfo) *serviceContainer {
	s := &serviceContainer{
		Container:    info.compose,
		name:         info.state.Name,
		state:        info.inspected.State.Status,
		stopSignal:   engine.StopSignal(info.inspected.Config),
		aliases:      map[string][]string{},
		isOnlyListed: info.isOnlyListed,
		sidecar:      info.asSidecar(),
	}
	if s.Kind == compose.OneOff {
		s.oneOff = info
		return s
	}
	for name, endpoint := range info.inspected.NetworkSettings.Networks {
		s.aliases[name] = slices.Sorted(slices.Values(endpoint.Aliases))
	}
	return s
}

// storeService stores a container if it belongs to a Compose service, and otherwise forgets it. info is nil if it is
// gone. before and after are zero while it is not stored.
func (inv *inventory) storeService(
	id string, info *containerInfo,
) (before, after serviceContainer, hasOtherAmbiguousNames bool) {
	if known := inv.services[id]; known != nil {
		before = *known
	}
	delete(inv.services, id)
	if info != nil && isServiceContainer(info.labels) {
		inv.services[id] = newServiceContainer(info)
		after = *inv.services[id]
	}
	if before.name != after.name || !maps.EqualFunc(before.aliases, after.aliases, slices.Equal) {
		names := findAmbiguousNames(inv.services)
		hasOtherAmbiguousNames = !reflect.DeepEqual(names, inv.ambiguousNames)
		inv.ambiguousNames = names
	}
	return before, after, hasOtherAmbiguousNames
}

// servicesToInspect returns the containers of Compose services that are new, changed or gone. After a reconnect,
// events may have been lost, so it returns all.
func (inv *inventory) servicesToInspect(list []container.Summary, isFirstSyncOfConnection bool) (ids []string) {
	unlisted := maps.Clone(inv.services)
	for i := range list {
		c := &list[i]
		delete(unlisted, c.ID)
		known := inv.services[c.ID]
		if isServiceContainer(c.Labels) && (isFirstSyncOfConnection || known == nil || !known.matchesListing(c)) {
			ids = append(ids, c.ID)
		}
	}
	return slices.AppendSeq(ids, maps.Keys(unlisted))
}

func (s *serviceContainer) matchesListing(listed *container.Summary) bool {
	if s.oneOff != nil {
		return s.state == listed.State
	}
	return s.state == listed.State && !s.AwaitsHealth && listed.NetworkSettings != nil &&
		maps.EqualFunc(s.aliases, listed.NetworkSettings.Networks,
			func([]string, *network.EndpointSettings) bool { return true })
}
