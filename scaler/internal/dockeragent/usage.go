package dockeragent

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// Every SlimFaas image has this label, and its containers inherit it (deploy/Dockerfile).
const labelImageTitle, slimfaasImageTitle = "org.opencontainers.image.title", "SlimFaas"

// slimfaasEntryPoints are the entry points of the images that make up an installation.
var slimfaasEntryPoints = []string{"/edge", "/queue", "/scaler"}

// listConsumers returns the containers whose memory and CPU usage is measured: SlimFaas's own, and the
// replicas that have started. One that has become unready counts too, because it may be too busy for its health check.
func (d *Driver) listConsumers(ctx context.Context) (consumers []agentapi.Consumer) {
	d.mu.Lock()
	isUnreachable := d.engineUnreachable
	d.mu.Unlock()
	if isUnreachable {
		return nil
	}
	add := func(id string, c agentapi.Consumer) {
		c.Read = func(ctx context.Context) (agentapi.Reading, error) { return d.engine.ReadStats(ctx, id) }
		consumers = append(consumers, c)
	}
	for _, id := range d.own.slimfaasContainerIDs(ctx) {
		add(id, agentapi.Consumer{ID: id})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.engineUnreachable {
		return nil
	}
	for name, w := range d.inventory.workloadByName {
		for _, r := range w.planner.Replicas() {
			if r.Phase == plan.Up && w.containers[r.ID] != nil && w.readiness[r.ID].WasReady {
				// KeepsMemory means that sleeping frees no memory, because the container is only paused.
				add(r.ID, agentapi.Consumer{ID: w.replicaToWire(r).Instance, Function: name, KeepsMemory: w.planner.PausesToSleep})
			}
		}
	}
	return consumers
}

// slimfaasContainerIDs returns the IDs of this process's container and of the edges, queue nodes and scalers
// in its Compose project. It returns nil if they are unknown.
func (o *ownContainer) slimfaasContainerIDs(ctx context.Context) []string {
	own := o.identity()
	ownID, project := own.containerID, own.project
	if ownID == "" {
		return nil
	}
	labels := []string{labelImageTitle + "=" + slimfaasImageTitle}
	if project != "" {
		labels = append(labels, compose.LabelProject+"="+project)
	}
	containers, err := o.engine.ListByLabels(ctx, labels...)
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
