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

// Every image of SlimFaas has this label, and so has each container of it (deploy/Dockerfile).
const labelTitle, ourTitle = "org.opencontainers.image.title", "SlimFaas"

// ourPrograms are the entry points of those images that are parts of an installation.
var ourPrograms = []string{"/edge", "/queue", "/scaler"}

// maxStats is the largest answer of the engine about one container, in bytes.
const maxStats = 1 << 20

// consumers lists the containers of SlimFaas itself, and the ready replicas.
func (d *Driver) consumers(ctx context.Context) (all []localapi.Consumer) {
	add := func(id string, c localapi.Consumer) {
		c.Read = func(ctx context.Context) (localapi.Reading, error) { return d.engine.stats(ctx, id) }
		all = append(all, c)
	}
	for _, id := range d.own(ctx) {
		add(id, localapi.Consumer{ID: id})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.away {
		return nil
	}
	for name, w := range d.names {
		for _, r := range w.plan.Replicas() {
			if r.Phase == plan.Up && w.facts[r.ID] != nil && w.ready[r.ID].ready {
				add(r.ID, localapi.Consumer{ID: w.replica(r).Instance, Function: name, KeepsMemory: w.plan.Pauses})
			}
		}
	}
	return all
}

// own lists the containers of this installation: the one that this program runs in, and the edges, queue nodes and
// scalers of its compose project. Nil: they are not known.
func (d *Driver) own(ctx context.Context) []string {
	d.mu.Lock()
	self, project, away := d.self, d.project, d.away
	d.mu.Unlock()
	if self == "" || away {
		return nil
	}
	labels := []string{labelTitle + "=" + ourTitle}
	if project != "" {
		labels = append(labels, composeProject+"="+project)
	}
	list, err := d.engine.labelled(ctx, labels...)
	if err != nil {
		return nil // who follows the engine says that it does not answer
	}
	ids := []string{self}
	for i := range list {
		c := &list[i]
		// Podman tells the arguments without the entry point, so the name of the service counts, too.
		program, _, _ := strings.Cut(c.Command, " ")
		service, _, _ := strings.Cut(c.Labels[composeService], "-")
		ours := slices.Contains(ourPrograms, program) || slices.Contains(ourPrograms, "/"+service)
		if ours && c.ID != self && c.State == container.StateRunning && c.Labels[composeProject] == project {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// stats reads what a container uses. Docker 20.10 takes up to a second for it.
func (e *engine) stats(ctx context.Context, id string) (localapi.Reading, error) {
	answer, err := e.api().ContainerStats(ctx, id, client.ContainerStatsOptions{})
	if err != nil {
		return localapi.Reading{}, fmt.Errorf("asking what container %s uses: %w", short(id), err)
	}
	defer answer.Body.Close()
	var stats container.StatsResponse
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxStats)).Decode(&stats); err != nil {
		return localapi.Reading{}, fmt.Errorf("reading what container %s uses: %w", short(id), err)
	}
	return localapi.Reading{
		At: stats.Read, Memory: held(&stats.MemoryStats), Processor: time.Duration(stats.CPUStats.CPUUsage.TotalUsage),
	}, nil
}

// held is the memory that `docker stats` shows: without the files in the cache that nobody has used lately. Versions
// 1 and 2 of cgroups each have a name for those.
func held(m *container.MemoryStats) int64 {
	if cached := cmp.Or(m.Stats["total_inactive_file"], m.Stats["inactive_file"]); cached < m.Usage {
		return int64(m.Usage - cached)
	}
	return int64(m.Usage)
}
