package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// run is one run of a job. Its mutable fields belong to the goroutine that superviseRun starts.
type run struct {
	name, id, job string // immutable

	wakeup     notify.Signal   // its container or the engine changed, or it was dropped
	ctx        context.Context // canceled by drop
	drop       context.CancelFunc
	firstState chan struct{} // closed once its state has been read from the engine

	spec    *containerSpec // the container to create; nil once it exists
	settled bool           // nothing more happens until it is dropped
}

// retryDelay is the wait after a failed engine request.
const retryDelay = time.Second

// adoptRun takes over a run that an earlier agent started. The caller holds r.mu.
func (r *runManager) adoptRun(state wire.LocalRun) *run {
	r.ledger.Adopt(state)
	return r.superviseRun(state, nil)
}

// superviseRun starts the goroutine that drives a published run until it is dropped. The caller holds r.mu.
func (r *runManager) superviseRun(published wire.LocalRun, spec *containerSpec) *run {
	tracked := &run{
		name:       published.Name,
		id:         published.ID,
		job:        published.Job,
		wakeup:     notify.New(),
		firstState: make(chan struct{}),
		spec:       spec,
		settled:    published.Ended(),
	}
	tracked.ctx, tracked.drop = context.WithCancel(r.rootCtx)
	r.runs[published.Name] = tracked
	ctx := r.rootCtx
	r.work.Go(func() {
		defer tracked.drop()
		for {
			pause, done := r.advanceRun(ctx, tracked)
			if done || ctx.Err() != nil {
				return
			}
			var timer <-chan time.Time
			if pause > 0 {
				timer = time.After(pause)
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

// advanceRun inspects a run's container and takes the next step. The caller then waits for a wakeup, or at
// most for pause if that is not 0. done means that the run has been deleted.
func (r *runManager) advanceRun(ctx context.Context, tracked *run) (pause time.Duration, done bool) {
	name := tracked.name
	if tracked.settled && tracked.ctx.Err() == nil {
		return 0, false
	}
	found, err := r.inspectContainer(ctx, name)
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.disconnected { // every run gets a wakeup on reconnect
			return 0, false
		}
		r.log.Warn("cannot inspect the container of a run", "run", name, "err", err)
		return retryDelay, false
	}
	ours := found != nil && found.Config.Labels[labelRun] == tracked.id
	switch {
	case tracked.ctx.Err() != nil:
		if !ours {
			r.deleteRun(tracked)
			return 0, true
		}
		if err := r.stopAndRemove(ctx, found); err != nil {
			r.log.Warn("cannot remove the container of a run", "run", name, "err", err)
			return retryDelay, false
		}
		r.deleteRun(tracked)
		return 0, true
	case found == nil && tracked.spec == nil: // the container was removed externally
		r.deleteRun(tracked)
		return 0, true
	case found == nil:
		return r.createRunContainer(ctx, tracked), false
	case !ours:
		return r.publishOutcome(tracked, wire.LocalRun{
			State:       wire.LocalRunFailed,
			Detail:      "another container has its name",
			EndedUnixMs: time.Now().UnixMilli(),
		}), false
	}
	tracked.spec = nil
	if found.State.Status == container.StateCreated && found.State.Error == "" {
		r.publishRun(tracked, wire.LocalRun{State: wire.LocalRunPending, Arriving: true})
		if err := r.startContainer(ctx, found.ID); err != nil {
			r.log.Warn("cannot start the container of a run", "run", name, "err", err)
			refused := ctx.Err() == nil && !client.IsErrConnectionFailed(err) && !errdefs.IsDeadlineExceeded(err)
			if refused && r.engine.podman.Load() { // Docker stores the error in the container; Podman does not
				return r.publishOutcome(tracked, wire.LocalRun{
					State: wire.LocalRunFailed, EndedUnixMs: time.Now().UnixMilli(),
					Detail: "the engine could not start it: " + err.Error(),
				}), false
			}
			return retryDelay, false
		}
		tracked.wakeup.Send()
		return 0, false
	}
	_, networks := r.location()
	state, wait := runStateOf(found, networks)
	if state.EndedUnixMs == 0 {
		r.publishRun(tracked, state)
		expired, remaining := checkDeadline(found)
		if !expired {
			return cmp.Or(wait, remaining), false
		}
		if err := r.engine.stopContainer(ctx, found.ID, found.Config); err != nil && ctx.Err() == nil {
			r.log.Warn("cannot stop a run that exceeded its deadline", "run", name, "err", err)
			return retryDelay, false
		}
		tracked.wakeup.Send()
		return 0, false
	}
	var tail tailBuffer
	// N lines are at least N bytes, so this tail is long enough to fill the buffer.
	if err := r.engine.copyLogs(ctx, &tail, found,
		client.ContainerLogsOptions{Tail: strconv.Itoa(wire.LocalRunOutput)}); err != nil {
		if ctx.Err() != nil {
			return 0, false
		}
		r.log.Warn("cannot read the output of a run", "run", name, "err", err)
	}
	state.Output = strings.ToValidUTF8(string(tail), "\uFFFD")
	return r.publishOutcome(tracked, state), false
}

// createRunContainer creates a run's container, pulling its image if necessary. It returns the delay before a
// retry, or 0.
func (r *runManager) createRunContainer(ctx context.Context, tracked *run) (pause time.Duration) {
	name, image := tracked.name, tracked.spec.options.Config.Image
	r.requestSlots <- struct{}{}
	_, err := r.engine.createContainer(ctx, tracked.spec)
	<-r.requestSlots
	switch {
	case err == nil:
		tracked.wakeup.Send()
		return 0
	case ctx.Err() != nil, errdefs.IsConflict(err), client.IsErrConnectionFailed(err), errdefs.IsDeadlineExceeded(err):
		r.log.Warn("cannot create the container of a run, retrying", "run", name, "err", err)
		return retryDelay
	case errdefs.IsNotFound(err):
		localImage, inspectErr := r.engine.inspectImage(ctx, image)
		if inspectErr != nil {
			return retryDelay
		}
		if localImage != nil {
			break // something else is missing, such as a network
		}
		detail := "its image " + image +
			" is not on this machine any more: make the job's container anew, with: docker compose up --no-start " +
			tracked.job
		if !strings.HasPrefix(image, "sha256:") {
			r.publishRun(tracked, wire.LocalRun{State: wire.LocalRunPending, Detail: "the engine pulls its image " + image})
			err := r.engine.pullImage(tracked.ctx, image)
			if err == nil {
				tracked.wakeup.Send()
				return 0
			}
			detail = "the engine cannot pull its image " + image + ": " + err.Error()
		}
		if tracked.ctx.Err() != nil {
			return retryDelay
		}
		return r.publishOutcome(tracked, wire.LocalRun{State: wire.LocalRunPending, NoImage: true, Detail: detail})
	}
	return r.publishOutcome(tracked, wire.LocalRun{
		State:       wire.LocalRunFailed,
		Detail:      "the engine would not make its container: " + err.Error(),
		EndedUnixMs: time.Now().UnixMilli(),
	})
}

func (r *runManager) inspectContainer(ctx context.Context, name string) (*container.InspectResponse, error) {
	r.requestSlots <- struct{}{}
	defer func() { <-r.requestSlots }()
	return r.engine.inspectContainer(ctx, name)
}

func (r *runManager) startContainer(ctx context.Context, id string) error {
	r.requestSlots <- struct{}{}
	defer func() { <-r.requestSlots }()
	return r.engine.startContainer(ctx, id)
}

// stopAndRemove stops a run's container gracefully if it is running, and removes it.
func (r *runManager) stopAndRemove(ctx context.Context, c *container.InspectResponse) error {
	var stopErr error
	if c.State.Running || c.State.Restarting {
		stopErr = r.engine.stopContainer(ctx, c.ID, c.Config)
	}
	if err := r.engine.removeContainer(ctx, c.ID); err != nil { // also kills it if the stop failed
		return errors.Join(stopErr, err)
	}
	return nil
}

// publishOutcome publishes a run's result, or that its image is unavailable. Either way, nothing more happens
// until the run is dropped.
func (r *runManager) publishOutcome(tracked *run, state wire.LocalRun) (pause time.Duration) {
	tracked.settled = true
	r.publishRun(tracked, state)
	return 0
}

// publishRun writes a run's state to the ledger.
func (r *runManager) publishRun(tracked *run, state wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state.Name, state.ID, state.Job = tracked.name, tracked.id, tracked.job
	state.Attempts = max(state.Attempts, r.ledger.Run(tracked.name).Attempts) // an engine restart resets the count
	r.ledger.Publish(state)
	tracked.signalFirstState()
}

// signalFirstState closes firstState if it is still open. The caller holds the mutex of runs.
func (tracked *run) signalFirstState() {
	select {
	case <-tracked.firstState:
	default:
		close(tracked.firstState)
	}
}

func (r *runManager) deleteRun(tracked *run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tracked.signalFirstState()
	delete(r.runs, tracked.name)
	r.ledger.Delete(tracked.name)
}

// tailBuffer is a writer that keeps the last wire.LocalRunOutput bytes written to it.
type tailBuffer []byte

func (b *tailBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	if excess := len(*b) - wire.LocalRunOutput; excess > 0 {
		*b = append((*b)[:0], (*b)[excess:]...)
	}
	return len(p), nil
}
