package dockeragent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Every SlimFaas image has this label, and its containers inherit it (deploy/Dockerfile).
const labelTitle, ourTitle = "org.opencontainers.image.title", "SlimFaas"

// ourPrograms are the entry points of the images that make up an installation.
var ourPrograms = []string{"/edge", "/queue", "/scaler"}

// maxStatsBytes limits the engine's stats response for one container.
const maxStatsBytes = 1 << 20

// listConsumers returns the containers whose resource usage is measured: SlimFaas's own, and the ready
// replicas.
func (d *Driver) listConsumers(ctx context.Context) (all []localapi.Consumer) {
	add := func(id string, c localapi.Consumer) {
		c.Read = func(ctx context.Context) (localapi.Reading, error) { return d.engine.readStats(ctx, id) }
		all = append(all, c)
	}
	for _, id := range d.ownContainerIDs(ctx) {
		add(id, localapi.Consumer{ID: id})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.disconnected {
		return nil
	}
	for name, w := range d.byName {
		for _, r := range w.plan.Replicas() {
			if r.Phase == plan.Up && w.containers[r.ID] != nil && w.readiness[r.ID].ready {
				add(r.ID, localapi.Consumer{ID: w.replicaToWire(r).Instance, Function: name, KeepsMemory: w.plan.Pauses})
			}
		}
	}
	return all
}

// ownContainerIDs returns the agent's container and the edges, queue nodes and scalers of its Compose
// project. It returns nil if they are unknown.
func (d *Driver) ownContainerIDs(ctx context.Context) []string {
	d.mu.Lock()
	self, project, disconnected := d.selfID, d.project, d.disconnected
	d.mu.Unlock()
	if self == "" || disconnected {
		return nil
	}
	labels := []string{labelTitle + "=" + ourTitle}
	if project != "" {
		labels = append(labels, composeProject+"="+project)
	}
	list, err := d.engine.listByLabels(ctx, labels...)
	if err != nil {
		return nil // the event loop already logs an unreachable engine
	}
	ids := []string{self}
	for i := range list {
		c := &list[i]
		// Podman reports the command without the entry point, so match the service name as well.
		program, _, _ := strings.Cut(c.Command, " ")
		service, _, _ := strings.Cut(c.Labels[composeService], "-")
		ours := slices.Contains(ourPrograms, program) || slices.Contains(ourPrograms, "/"+service)
		if ours && c.ID != self && c.State == container.StateRunning && c.Labels[composeProject] == project {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// readStats returns a container's resource usage. Docker 20.10 takes up to a second to respond.
func (e *engine) readStats(ctx context.Context, id string) (localapi.Reading, error) {
	response, err := e.api().ContainerStats(ctx, id, client.ContainerStatsOptions{})
	if err != nil {
		return localapi.Reading{}, fmt.Errorf("getting stats of container %s: %w", shortID(id), err)
	}
	defer response.Body.Close()
	var stats container.StatsResponse
	if err := json.NewDecoder(io.LimitReader(response.Body, maxStatsBytes)).Decode(&stats); err != nil {
		return localapi.Reading{}, fmt.Errorf("decoding stats of container %s: %w", shortID(id), err)
	}
	return localapi.Reading{
		At: stats.Read, Memory: workingSetBytes(&stats.MemoryStats),
		Processor: time.Duration(stats.CPUStats.CPUUsage.TotalUsage),
	}, nil
}

// workingSetBytes returns the memory that `docker stats` shows, which excludes the inactive page cache.
// cgroups v1 and v2 use different names for that cache.
func workingSetBytes(m *container.MemoryStats) int64 {
	if cached := cmp.Or(m.Stats["total_inactive_file"], m.Stats["inactive_file"]); cached < m.Usage {
		return int64(m.Usage - cached)
	}
	return int64(m.Usage)
}
