package runs

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

// NoteStopSignal records that this process has been told to stop, which may be seconds before Run returns.
func (r *Manager) NoteStopSignal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopSignalAt = time.Now()
}

// Interrupt stops the runs in the given containers, after Run has returned. Each gets its stop signal, and is killed
// stopTimeout after NoteStopSignal. Their results say that they were interrupted, and the caller must save them. The
// containers can then be removed.
func (r *Manager) Interrupt(ctx context.Context, containerIDs []string, stopTimeout time.Duration) {
	r.mu.Lock()
	killAt := cmp.Or(r.stopSignalAt, time.Now()).Add(stopTimeout)
	r.mu.Unlock()
	var running []*container.InspectResponse
	for _, id := range containerIDs {
		c, err := r.engine.InspectContainer(ctx, id)
		if err != nil || c == nil || c.State.Status == container.StateCreated {
			continue
		}
		state, _ := runStateOf(c, nil)
		state.Name, state.ID = strings.TrimPrefix(c.Name, "/"), c.Config.Labels[label.RunID]
		state.Job = c.Config.Labels[label.JobName]
		if !state.Ended() {
			state = state.AsInterrupted(time.Now().UnixMilli())
		}
		r.publishedState.Publish(state)
		running = append(running, c)
	}
	// This process may be killed while it waits. A run that exits with 0 must not look like a success then.
	if _, err := r.SaveResults(); err != nil {
		r.log.Warn("cannot save that runs are interrupted", "err", err)
	}
	var wg sync.WaitGroup
	for _, c := range running {
		wg.Go(func() { r.stopBy(ctx, c, killAt) })
	}
	wg.Wait()
}

// stopBy stops the container of an interrupted run, and completes its result.
func (r *Manager) stopBy(ctx context.Context, c *container.InspectResponse, killAt time.Time) {
	seconds := max(1, int(time.Until(killAt).Round(time.Second)/time.Second))
	if own, ok := engine.StopTimeoutFromLabel(c.Config); ok {
		seconds = min(seconds, int(own/time.Second))
	} else if c.Config.StopTimeout != nil && *c.Config.StopTimeout >= 0 {
		seconds = min(seconds, *c.Config.StopTimeout)
	}
	name := strings.TrimPrefix(c.Name, "/")
	if _, err := r.engine.API().ContainerStop(ctx, c.ID, client.ContainerStopOptions{Timeout: &seconds}); err != nil {
		r.log.Warn("cannot stop an interrupted run", "run", name, "err", err)
	}
	result := r.withExit(ctx, r.publishedState.Run(name), c)
	if result.Interrupted {
		result.EndedUnixMs = time.Now().UnixMilli()
	}
	r.publishedState.Publish(result)
}
