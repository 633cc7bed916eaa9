package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// stopsFileName is the file with Manager.stoppedAt. An engine that shuts down stops the agent together with the runs,
// and afterwards knows only their exit codes.
const stopsFileName = "runstops.json"

// engineStopSpread is how much later than the agent a run may get its stop signal from an engine that shuts down.
const engineStopSpread = 500 * time.Millisecond

// recordStop remembers that a run has got its stop signal. Only the event loop calls it.
func (r *Manager) recordStop(name string, at time.Time) {
	r.mu.Lock()
	r.stoppedAt[name] = at
	maps.DeleteFunc(r.stoppedAt, func(name string, _ time.Time) bool { return r.runs[name] == nil })
	text, err := json.Marshal(r.stoppedAt)
	r.mu.Unlock()
	if err == nil && r.stateDir != "" {
		err = atomicfile.Write(filepath.Join(r.stateDir, stopsFileName), text)
	}
	if err != nil {
		r.log.Warn("cannot save that a run got its stop signal", "run", name, "err", err)
	}
}

// restoreStops loads what recordStop has saved.
func (r *Manager) restoreStops() {
	if r.stateDir == "" {
		return
	}
	var saved map[string]time.Time
	text, err := os.ReadFile(filepath.Join(r.stateDir, stopsFileName))
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("cannot read which runs got their stop signal; their exit codes count", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.stoppedAt, saved)
}

// failIfStopped turns a success into an interruption if the container got its stop signal during its last attempt.
func (r *Manager) failIfStopped(state wire.LocalRun, c *container.InspectResponse) wire.LocalRun {
	r.mu.Lock()
	stoppedAt := r.stoppedAt[strings.TrimPrefix(c.Name, "/")]
	r.mu.Unlock()
	if state.State != wire.LocalRunSucceeded || !stoppedAt.After(engine.ParseTime(c.State.StartedAt)) {
		return state
	}
	state = state.AsInterrupted(state.EndedUnixMs)
	state.Detail = "it was interrupted, because its container or the Docker engine was stopped"
	return state
}

// AwaitEngineStop gives an engine that may be shutting down the time to report the stop signals of the runs in
// progress. It is called before Run is told to return.
func (r *Manager) AwaitEngineStop() {
	r.mu.Lock()
	deadline := cmp.Or(r.stopSignalAt, time.Now()).Add(engineStopSpread)
	isAnyRunning := false
	for name := range r.runs {
		isAnyRunning = isAnyRunning || r.publishedState.Run(name).State == wire.LocalRunRunning
	}
	r.mu.Unlock()
	if isAnyRunning {
		time.Sleep(time.Until(deadline))
	}
}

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
		state = r.failIfStopped(state, c)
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
