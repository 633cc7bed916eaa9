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

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Every SlimFaas image has this label, and its containers inherit it (deploy/Dockerfile).
const labelImageTitle, slimfaasImageTitle = "org.opencontainers.image.title", "SlimFaas"

// slimfaasEntryPoints are the entry points of the images that make up an installation.
var slimfaasEntryPoints = []string{"/edge", "/queue", "/scaler"}

// maxStatsBytes limits Docker's stats response for one container.
const maxStatsBytes = 1 << 20

// listConsumers returns the containers whose memory and CPU usage is measured: SlimFaas's own, and the
// replicas that have started. One that has become unready counts too, because it may be too busy for its health check.
func (d *Driver) listConsumers(ctx context.Context) (consumers []localapi.Consumer) {
	add := func(id string, c localapi.Consumer) {
		c.Read = func(ctx context.Context) (localapi.Reading, error) { return d.engine.readStats(ctx, id) }
		consumers = append(consumers, c)
	}
	for _, id := range d.slimfaasContainerIDs(ctx) {
		add(id, localapi.Consumer{ID: id})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.engineUnreachable {
		return nil
	}
	for name, w := range d.workloadByName {
		for _, r := range w.planner.Replicas() {
			if r.Phase == plan.Up && w.containers[r.ID] != nil && w.readiness[r.ID].wasReady {
				// KeepsMemory means that sleeping frees no memory, because the container is only paused.
				add(r.ID, localapi.Consumer{ID: w.replicaToWire(r).Instance, Function: name, KeepsMemory: w.planner.PausesToSleep})
			}
		}
	}
	return consumers
}

// slimfaasContainerIDs returns the IDs of this process's container and of the edges, queue nodes and scalers
// in its Compose project. It returns nil if they are unknown.
func (d *Driver) slimfaasContainerIDs(ctx context.Context) []string {
	d.mu.Lock()
	ownID, project, disconnected := d.ownContainerID, d.ownProject, d.engineUnreachable
	d.mu.Unlock()
	if ownID == "" || disconnected {
		return nil
	}
	labels := []string{labelImageTitle + "=" + slimfaasImageTitle}
	if project != "" {
		labels = append(labels, compose.LabelProject+"="+project)
	}
	containers, err := d.engine.listByLabels(ctx, labels...)
	if err != nil {
		return nil // the event loop already logs an unreachable engine
	}
	ids := []string{ownID}
	for i := range containers {
		c := &containers[i]
		// Podman reports the command without the entry point, so match the service name as well.
		program, _, _ := strings.Cut(c.Command, " ")
		service, _, _ := strings.Cut(c.Labels[compose.LabelService], "-")
		isSlimFaas := slices.Contains(slimfaasEntryPoints, program) || slices.Contains(slimfaasEntryPoints, "/"+service)
		if isSlimFaas && c.ID != ownID && c.State == container.StateRunning && c.Labels[compose.LabelProject] == project {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// containerStats is the part of container.StatsResponse that the agent uses. Decoding all of it costs more.
type containerStats struct {
	Read time.Time `json:"read"`
	CPU  struct {
		Usage struct {
			TotalNanoseconds uint64 `json:"total_usage"`
		} `json:"cpu_usage"`
	} `json:"cpu_stats"`
	Memory struct {
		Usage uint64 `json:"usage"`
		Stats struct {
			InactiveFileV1 uint64 `json:"total_inactive_file"`
			InactiveFileV2 uint64 `json:"inactive_file"`
		} `json:"stats"`
	} `json:"memory_stats"`
}

// readStats returns a container's resource usage. Docker 20.10 takes up to a second to respond.
func (e *engine) readStats(ctx context.Context, id string) (localapi.Reading, error) {
	response, err := e.api().ContainerStats(ctx, id, client.ContainerStatsOptions{})
	if err != nil {
		return localapi.Reading{}, fmt.Errorf("getting stats of container %s: %w", shortID(id), err)
	}
	defer response.Body.Close()
	var stats containerStats
	body := io.LimitReader(response.Body, maxStatsBytes)
	if err := json.NewDecoder(body).Decode(&stats); err != nil {
		return localapi.Reading{}, fmt.Errorf("decoding stats of container %s: %w", shortID(id), err)
	}
	_, _ = io.Copy(io.Discard, body) // the connection is reused only after the end of the body
	return localapi.Reading{
		At:        stats.Read,
		Memory:    stats.workingSetBytes(),
		Processor: time.Duration(stats.CPU.Usage.TotalNanoseconds),
	}, nil
}

// workingSetBytes returns the memory that `docker stats` shows, which excludes the inactive page cache.
// cgroups v1 and v2 use different names for that cache.
func (s *containerStats) workingSetBytes() int64 {
	m := &s.Memory
	if inactiveCacheBytes := cmp.Or(m.Stats.InactiveFileV1, m.Stats.InactiveFileV2); inactiveCacheBytes < m.Usage {
		return int64(m.Usage - inactiveCacheBytes)
	}
	return int64(m.Usage)
}
