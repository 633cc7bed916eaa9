package runs

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// jobRun is one execution of a job, in its own container. It exists until a scaler drops (deletes) it with
// DropRun. Its mutable fields belong to the goroutine that superviseRun starts.
type jobRun struct {
	name, id, job string // immutable

	wakeup            notify.Signal   // signaled when its container changes, after a sync, and by DropRun
	ctx               context.Context // canceled by requestDelete
	requestDelete     context.CancelFunc
	initialStateKnown chan struct{} // closed once its state has been read from the engine

	containerID atomic.Value // a string, once the container exists; also read by the event loop
	stopSignal  atomic.Value // a unix.Signal, likewise

	spec    *engine.ContainerSpec // the container to create; nil once it exists
	isFinal bool                  // its state no longer changes; it only waits to be dropped
}

// retryDelay is the wait after a failed engine request.
const retryDelay = time.Second

// adoptRun takes over a run that a previous agent process started. The caller holds r.mu.
func (r *Manager) adoptRun(state wire.LocalRun) *jobRun {
	r.publishedState.Adopt(state)
	return r.superviseRun(state, nil)
}

// superviseRun starts the goroutine that calls advanceRun until the run is deleted. state must already be in
// r.publishedState, which scalers watch. The caller holds r.mu.
func (r *Manager) superviseRun(state wire.LocalRun, spec *engine.ContainerSpec) *jobRun {
	tracked := &jobRun{
		name:              state.Name,
		id:                state.ID,
		job:               state.Job,
		wakeup:            notify.NewSignal(),
		initialStateKnown: make(chan struct{}),
		spec:              spec,
		isFinal:           state.Ended(),
	}
	tracked.ctx, tracked.requestDelete = context.WithCancel(r.rootCtx)
	r.runs[state.Name] = tracked
	ctx := r.rootCtx
	r.wg.Go(func() {
		defer tracked.requestDelete()
		for {
			recheckDelay, deleted := r.advanceRun(ctx, tracked)
			if deleted || ctx.Err() != nil {
				return
			}
			var timer <-chan time.Time
			if recheckDelay > 0 {
				timer = time.After(recheckDelay)
			}
			select {
			case <-ctx.Done():
				return
			case <-timer:
			case <-tracked.wakeup:
			}
		}
	})
	return tracked
}

// publishUninspectable publishes a run whose state is still unknown as pending, unless the engine does not respond at
// all. The sync waits for the first state of each run.
func (r *Manager) publishUninspectable(ctx context.Context, tracked *jobRun, inspectErr error) {
	select {
	case <-tracked.initialStateKnown:
		return
	default:
	}
	if _, err := r.engine.ListByLabels(ctx, job.AnnotationJob); err == nil {
		detail := engine.InspectProblem(tracked.name, inspectErr)
		r.publishRun(tracked, wire.LocalRun{State: wire.LocalRunPending, Detail: detail})
	}
}

// advanceRun inspects a run's container and takes the next step: it creates, starts, stops or removes the
// container, or publishes its state. The caller then waits for a wakeup, or at most for recheckDelay if that
// is not 0.
func (r *Manager) advanceRun(ctx context.Context, tracked *jobRun) (recheckDelay time.Duration, deleted bool) {
	name := tracked.name
	if tracked.isFinal && tracked.ctx.Err() == nil {
		return 0, false
	}
	ctr, err := r.inspectContainer(ctx, name)
	if err != nil {
		r.publishUninspectable(ctx, tracked, err)
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.engineUnreachable { // every run gets a wakeup on reconnect
			return 0, false
		}
		r.log.Warn("cannot inspect the container of a run", "run", name, "err", err)
		return retryDelay, false
	}
	belongsToRun := ctr != nil && ctr.Config.Labels[label.RunID] == tracked.id
	switch {
	case ctx.Err() != nil: // the agent is stopping, which also cancels tracked.ctx
		return 0, false
	case tracked.ctx.Err() != nil:
		if belongsToRun {
			err = r.stopAndRemove(ctx, tracked, ctr)
		}
		if err == nil {
			err = r.forgetInterruption(name)
		}
		if err != nil {
			r.log.Warn("cannot remove a run", "run", name, "err", err)
			return retryDelay, false
		}
		r.deleteRun(tracked)
		return 0, true
	case ctr == nil && tracked.spec == nil: // the container was removed externally
		r.deleteRun(tracked)
		return 0, true
	case ctr == nil:
		return r.createRunContainer(ctx, tracked), false
	case !belongsToRun:
		return r.publishFinalState(tracked, wire.LocalRun{
			State:       wire.LocalRunFailed,
			Detail:      "another container has its name",
			EndedUnixMs: time.Now().UnixMilli(),
		}), false
	}
	tracked.spec = nil
	tracked.containerID.Store(ctr.ID)
	tracked.stopSignal.Store(engine.StopSignal(ctr.Config))
	if ctr.State.Status == container.StateCreated && ctr.State.Error == "" {
		// Arriving tells scalers that the run is about to get an address and may use it before it is
		// published.
		r.publishRun(tracked, wire.LocalRun{State: wire.LocalRunPending, Arriving: true})
		if err := r.startContainer(ctx, ctr.ID); err != nil {
			r.log.Warn("cannot start the container of a run", "run", name, "err", err)
			engineRefused := ctx.Err() == nil && !client.IsErrConnectionFailed(err) && !errdefs.IsDeadlineExceeded(err)
			if engineRefused && r.engine.IsPodman() { // Docker stores the error in the container; Podman does not
				return r.publishFinalState(tracked, wire.LocalRun{
					State:       wire.LocalRunFailed,
					EndedUnixMs: time.Now().UnixMilli(),
					Detail:      "Docker could not start it: " + err.Error(),
				}), false
			}
			return retryDelay, false
		}
		tracked.wakeup.Send()
		return 0, false
	}
	_, networks := r.agent.OwnProjectAndNetworks()
	state, stateRecheckDelay := runStateOf(ctr, networks)
	if state.EndedUnixMs == 0 {
		r.publishRun(tracked, state)
		expired, timeToDeadline := checkDeadline(ctr)
		if !expired {
			return cmp.Or(stateRecheckDelay, timeToDeadline), false
		}
		if err := r.engine.StopContainer(ctx, ctr.ID, ctr.Config); err != nil && ctx.Err() == nil {
			r.log.Warn("cannot stop a run that exceeded its deadline", "run", name, "err", err)
			return retryDelay, false
		}
		tracked.wakeup.Send()
		return 0, false
	}
	state = r.failIfStopped(state, ctr)
	// The engine may be shutting down, and would stop the next attempt too.
	if delay := time.Until(time.UnixMilli(state.EndedUnixMs).Add(engine.ShutdownWindow)); state.Interrupted &&
		HasRetryLeft(ctr) && delay > 0 {
		state.State, state.Interrupted, state.EndedUnixMs = wire.LocalRunRetrying, false, 0
		r.publishRun(tracked, state)
		return delay, false
	}
	state.Output = r.readOutput(ctx, ctr)
	if ctx.Err() != nil {
		return 0, false
	}
	return r.publishFinalState(tracked, state), false
}

// readOutput returns the end of what a run has printed, or as much as can be read.
func (r *Manager) readOutput(ctx context.Context, c *container.InspectResponse) string {
	var tail engine.TailBuffer
	// Docker tails by lines, not bytes. A line has at least one byte, so asking for MaxLocalRunOutputBytes
	// lines is enough to fill tail.
	err := r.engine.CopyLogs(ctx, &tail, c, client.ContainerLogsOptions{Tail: strconv.Itoa(wire.MaxLocalRunOutputBytes)})
	if err != nil && ctx.Err() == nil {
		r.log.Warn("cannot read the output of a run", "run", strings.TrimPrefix(c.Name, "/"), "err", err)
	}
	return strings.ToValidUTF8(string(tail), "\uFFFD")
}

// createRunContainer creates a run's container, pulling its image if necessary. It returns the delay before a
// retry, or 0.
func (r *Manager) createRunContainer(ctx context.Context, tracked *jobRun) (recheckDelay time.Duration) {
	name, image := tracked.name, tracked.spec.Options.Config.Image
	if r.engine.IsDirMissing(ctx, tracked.spec.ProjectDir) {
		return r.publishFinalState(tracked, wire.LocalRun{
			State:       wire.LocalRunFailed,
			Detail:      engine.MissingDirProblem(tracked.spec.ProjectDir, tracked.spec.SourceName),
			EndedUnixMs: time.Now().UnixMilli(),
		})
	}
	r.requestSlots <- struct{}{}
	_, err := r.engine.CreateContainer(ctx, tracked.spec)
	<-r.requestSlots
	switch {
	case err == nil:
		tracked.wakeup.Send()
		return 0
	case ctx.Err() != nil, errdefs.IsConflict(err), client.IsErrConnectionFailed(err), errdefs.IsDeadlineExceeded(err):
		r.log.Warn("cannot create the container of a run, retrying", "run", name, "err", err)
		return retryDelay
	case errdefs.IsNotFound(err):
		localImage, inspectErr := r.engine.InspectImageOr(ctx, image, tracked.spec.FallbackImage)
		if inspectErr != nil {
			return retryDelay
		}
		if localImage != nil {
			break // something else is missing, such as a network
		}
		detail := missingImageDetail(tracked.spec)
		// A container's image is never pulled, because its name may belong to someone else in a registry.
		if tracked.spec.FallbackImage == "" && !strings.HasPrefix(image, "sha256:") {
			r.publishRun(tracked, wire.LocalRun{State: wire.LocalRunPending, Detail: "pulling the image " + image})
			err := r.engine.PullImage(tracked.ctx, image)
			if err == nil {
				tracked.wakeup.Send()
				return 0
			}
			detail = "cannot pull the image " + image + ": " + err.Error()
		}
		if tracked.ctx.Err() != nil {
			return retryDelay
		}
		return r.publishFinalState(tracked, wire.LocalRun{State: wire.LocalRunPending, NoImage: true, Detail: detail})
	}
	return r.publishFinalState(tracked, wire.LocalRun{
		State:       wire.LocalRunFailed,
		Detail:      "Docker could not create its container: " + err.Error(),
		EndedUnixMs: time.Now().UnixMilli(),
	})
}

func (r *Manager) inspectContainer(ctx context.Context, name string) (*container.InspectResponse, error) {
	r.requestSlots <- struct{}{}
	defer func() { <-r.requestSlots }()
	return r.engine.InspectContainer(ctx, name)
}

func (r *Manager) startContainer(ctx context.Context, id string) error {
	r.requestSlots <- struct{}{}
	defer func() { <-r.requestSlots }()
	return r.engine.StartContainer(ctx, id)
}

// stopAndRemove stops a run's container gracefully if it is running, publishes its output, and removes it.
func (r *Manager) stopAndRemove(ctx context.Context, tracked *jobRun, c *container.InspectResponse) error {
	var stopErr error
	if c.State.Running || c.State.Restarting {
		stopErr = r.engine.StopContainer(ctx, c.ID, c.Config)
	}
	if !tracked.isFinal && c.State.Status != container.StateCreated {
		r.publishRun(tracked, r.withExit(ctx, r.publishedState.Run(tracked.name), c))
	}
	if err := r.engine.RemoveContainer(ctx, c.ID); err != nil { // also kills it if the stop failed
		return errors.Join(stopErr, err)
	}
	return nil
}

// withExit adds the exit code and the output of a container that has just been stopped to its run's state.
func (r *Manager) withExit(ctx context.Context, state wire.LocalRun, c *container.InspectResponse) wire.LocalRun {
	if stopped, err := r.engine.InspectContainer(ctx, c.ID); err == nil && stopped != nil {
		state.ExitCode = stopped.State.ExitCode
	}
	state.Output = r.readOutput(ctx, c)
	return state
}

// publishFinalState publishes a run's result, or that its image is unavailable. Either way, nothing more happens
// until the run is dropped.
func (r *Manager) publishFinalState(tracked *jobRun, state wire.LocalRun) (recheckDelay time.Duration) {
	tracked.isFinal = true
	r.publishRun(tracked, state)
	return 0
}

// publishRun makes a run's state visible to scalers.
func (r *Manager) publishRun(tracked *jobRun, state wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state.Name = tracked.name
	state.ID = tracked.id
	state.Job = tracked.job
	// An engine restart resets the count.
	state.Attempts = max(state.Attempts, r.publishedState.Run(tracked.name).Attempts)
	r.publishedState.Publish(state)
	tracked.markInitialStateKnown()
}

// markInitialStateKnown closes initialStateKnown if it is still open, which releases those who wait for the
// run's state. The caller holds Manager.mu.
func (tracked *jobRun) markInitialStateKnown() {
	select {
	case <-tracked.initialStateKnown:
	default:
		close(tracked.initialStateKnown)
	}
}

func (r *Manager) deleteRun(tracked *jobRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tracked.markInitialStateKnown()
	delete(r.runs, tracked.name)
	r.publishedState.Delete(tracked.name)
}
