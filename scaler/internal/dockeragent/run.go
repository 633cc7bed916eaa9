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

// run is one run of a job. What has no guard belongs to the goroutine of live.
type run struct {
	name, id, job string // never change

	news   notify.Signal   // something has happened to its container, or to the engine, or it was dropped
	wanted context.Context // ends when it is dropped
	drop   context.CancelFunc
	seen   chan struct{} // closed once told is true

	made    *clone // its container, where that is not there yet
	settled bool   // nothing more will happen to it, until it is dropped
}

// retry is the pause after a request that the engine did not answer.
const retry = time.Second

// adopt looks after a run that an earlier driver has begun. The lock is held.
func (r *runs) adopt(state wire.LocalRun) *run {
	r.ledger.Adopt(state)
	return r.begin(state, nil)
}

// begin looks after a run of the ledger from now on. The lock is held.
func (r *runs) begin(published wire.LocalRun, made *clone) *run {
	begun := &run{
		name:    published.Name,
		id:      published.ID,
		job:     published.Job,
		news:    notify.New(),
		seen:    make(chan struct{}),
		made:    made,
		settled: published.Ended(),
	}
	begun.wanted, begun.drop = context.WithCancel(r.root)
	r.runs[published.Name] = begun
	ctx := r.root
	r.work.Go(func() {
		defer begun.drop()
		for {
			pause, over := r.step(ctx, begun)
			if over || ctx.Err() != nil {
				return
			}
			var later <-chan time.Time
			if pause > 0 {
				later = time.After(pause)
			}
			select {
			case <-ctx.Done():
				return
			case <-later:
			case <-begun.news:
			}
		}
	})
	return begun
}

// step looks at the container of a run and does what is next. Then it waits for news, or for pause where that is not 0. over: the run is
// forgotten.
func (r *runs) step(ctx context.Context, one *run) (pause time.Duration, over bool) {
	name := one.name
	if one.settled && one.wanted.Err() == nil {
		return 0, false
	}
	found, err := r.inspect(ctx, name)
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.away { // there is news for every run when it is back
			return 0, false
		}
		r.log.Warn("the container of a run cannot be read", "run", name, "err", err)
		return retry, false
	}
	ours := found != nil && found.Config.Labels[labelRun] == one.id
	switch {
	case one.wanted.Err() != nil:
		if !ours {
			r.forget(one)
			return 0, true
		}
		if err := r.end(ctx, found); err != nil {
			r.log.Warn("the container of a run cannot be removed", "run", name, "err", err)
			return retry, false
		}
		r.forget(one)
		return 0, true
	case found == nil && one.made == nil: // somebody has removed it
		r.forget(one)
		return 0, true
	case found == nil:
		return r.prepare(ctx, one), false
	case !ours:
		return r.publishOutcome(one, wire.LocalRun{
			State:       wire.LocalRunFailed,
			Detail:      "another container has its name",
			EndedUnixMs: time.Now().UnixMilli(),
		}), false
	}
	one.made = nil
	if found.State.Status == container.StateCreated && found.State.Error == "" {
		r.tell(one, wire.LocalRun{State: wire.LocalRunPending, Arriving: true})
		if err := r.start(ctx, found.ID); err != nil {
			r.log.Warn("the container of a run did not start", "run", name, "err", err)
			refused := ctx.Err() == nil && !client.IsErrConnectionFailed(err) && !errdefs.IsDeadlineExceeded(err)
			if refused && r.engine.podman.Load() { // Docker keeps the reason with the container; Podman tells it once
				return r.publishOutcome(one, wire.LocalRun{
					State: wire.LocalRunFailed, EndedUnixMs: time.Now().UnixMilli(),
					Detail: "the engine could not start it: " + err.Error(),
				}), false
			}
			return retry, false
		}
		one.news.Send()
		return 0, false
	}
	_, networks := r.place()
	now, wait := stateOf(found, networks)
	if now.EndedUnixMs == 0 {
		r.tell(one, now)
		late, after := overdue(found)
		if !late {
			return cmp.Or(wait, after), false
		}
		if err := r.engine.stop(ctx, found.ID, found.Config); err != nil && ctx.Err() == nil {
			r.log.Warn("the container of a run that has had its time does not stop", "run", name, "err", err)
			return retry, false
		}
		one.news.Send()
		return 0, false
	}
	var end lastBytes
	if err := r.engine.output(ctx, &end, found, client.ContainerLogsOptions{Tail: strconv.Itoa(wire.LocalRunOutput)}); err != nil { // so many lines have as many bytes
		if ctx.Err() != nil {
			return 0, false
		}
		r.log.Warn("the output of a run cannot be read", "run", name, "err", err)
	}
	now.Output = strings.ToValidUTF8(string(end), "\uFFFD")
	return r.publishOutcome(one, now), false
}

// prepare makes the container of a run, and gets its image where that is missing.
func (r *runs) prepare(ctx context.Context, one *run) (pause time.Duration) {
	name, image := one.name, one.made.options.Config.Image
	r.slots <- struct{}{}
	_, err := r.engine.create(ctx, one.made)
	<-r.slots
	switch {
	case err == nil:
		one.news.Send()
		return 0
	case ctx.Err() != nil, errdefs.IsConflict(err), client.IsErrConnectionFailed(err), errdefs.IsDeadlineExceeded(err):
		r.log.Warn("the container of a run could not be made, trying again", "run", name, "err", err)
		return retry
	case errdefs.IsNotFound(err):
		there, unknown := r.engine.image(ctx, image)
		if unknown != nil {
			return retry
		}
		if there != nil {
			break // it was something else: a network
		}
		detail := "its image " + image +
			" is not on this machine any more: make the job's container anew, with: docker compose up --no-start " +
			one.job
		if !strings.HasPrefix(image, "sha256:") {
			r.tell(one, wire.LocalRun{State: wire.LocalRunPending, Detail: "the engine pulls its image " + image})
			err := r.engine.pull(one.wanted, image)
			if err == nil {
				one.news.Send()
				return 0
			}
			detail = "the engine cannot pull its image " + image + ": " + err.Error()
		}
		if one.wanted.Err() != nil {
			return retry
		}
		return r.publishOutcome(one, wire.LocalRun{State: wire.LocalRunPending, NoImage: true, Detail: detail})
	}
	return r.publishOutcome(one, wire.LocalRun{
		State:       wire.LocalRunFailed,
		Detail:      "the engine would not make its container: " + err.Error(),
		EndedUnixMs: time.Now().UnixMilli(),
	})
}

func (r *runs) inspect(ctx context.Context, name string) (*container.InspectResponse, error) {
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	return r.engine.inspect(ctx, name)
}

func (r *runs) start(ctx context.Context, id string) error {
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	return r.engine.start(ctx, id)
}

// end removes a run's container. One that runs has its time to end by itself.
func (r *runs) end(ctx context.Context, c *container.InspectResponse) error {
	var stopped error
	if c.State.Running || c.State.Restarting {
		stopped = r.engine.stop(ctx, c.ID, c.Config)
	}
	if err := r.engine.remove(ctx, c.ID); err != nil { // it kills what would not stop
		return errors.Join(stopped, err)
	}
	return nil
}

// publishOutcome tells how a run has ended, or that it waits for its image:
// there is nothing more to do until it is dropped.
func (r *runs) publishOutcome(one *run, now wire.LocalRun) (pause time.Duration) {
	one.settled = true
	r.tell(one, now)
	return 0
}

// tell tells how a run is, where that is new.
func (r *runs) tell(one *run, now wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now.Name, now.ID, now.Job = one.name, one.id, one.job
	now.Attempts = max(now.Attempts, r.ledger.Run(one.name).Attempts) // another engine counts anew
	r.ledger.Publish(now)
	one.known()
}

// known ends the wait for the first true word. The lock of runs is held.
func (one *run) known() {
	select {
	case <-one.seen:
	default:
		close(one.seen)
	}
}

func (r *runs) forget(one *run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	one.known()
	delete(r.runs, one.name)
	r.ledger.Delete(one.name)
}

// lastBytes keeps the end of what is written to it.
type lastBytes []byte

func (l *lastBytes) Write(p []byte) (int, error) {
	*l = append(*l, p...)
	if over := len(*l) - wire.LocalRunOutput; over > 0 {
		*l = append((*l)[:0], (*l)[over:]...)
	}
	return len(p), nil
}
