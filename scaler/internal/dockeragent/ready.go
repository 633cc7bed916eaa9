package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// Paces of the questions to a starting container: soon at first, seldom when it takes long.
const (
	askEarly    = 25 * time.Millisecond
	earlyFor    = 3 * time.Second
	askLater    = 250 * time.Millisecond
	answerAfter = 2 * time.Second // bounds one question
	quietFor    = time.Second     // most functions are ready by then; after it the last answer is told

	// settledIn is how long a container runs before it is taken to be ready without having been asked.
	settledIn = 10 * time.Second
)

// readiness is what is known of one life of a container.
type readiness struct {
	instance string
	ready    bool
	was      bool
	cancel   context.CancelFunc // of the questions; nil: nobody asks
	detail   string             // what its last answer lacked, once it has not been ready for quietFor
}

// judge says whether a container is ready. Its health check decides once it has passed or failed. Before that, and
// where there is none, it is ready when it first answers, or when the same check passes here: the engine runs the first
// one only after its interval. The lock is held.
func (d *Driver) judge(w *workload, f *facts) {
	id := f.plan.ID
	r := w.ready[id]
	if r == nil || r.instance != f.instance() {
		if r != nil && r.cancel != nil {
			r.cancel()
		}
		// What ran before this program did is taken to be ready: calls to it go on while this program is replaced.
		r = &readiness{instance: f.instance(), was: !d.synced && f.health != checking && time.Since(f.plan.Started) > settledIn}
		w.ready[id] = r
	}
	running := f.plan.Status == plan.Running
	switch {
	case !running:
		r.ready = false
	case f.health == unhealthy:
		r.ready = false
	case f.health == healthy && (r.was || !f.asked):
		r.ready = true
	case f.health == noCheck && (f.port == 0 || f.address == "") || f.asked && f.ask.None:
		r.ready = true // there is nothing to ask
	case r.was:
		r.ready = true // it was paused, or its health check has not run yet
	case r.cancel == nil && f.address != "" && f.ask != nil && (f.asked || f.health == noCheck || f.early):
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.root)
		d.work.Go(func() { d.ask(ctx, w, r, f) })
		return
	case r.cancel == nil && f.health == checking && f.ask == nil && f.early && len(f.command.argv) > 0:
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.root)
		d.work.Go(func() { d.check(ctx, w, r, f) })
		return
	}
	r.was = r.was || r.ready
	if r.cancel != nil && (r.was || !running || f.health == unhealthy && f.ask == nil) {
		r.cancel()
		r.cancel = nil
	}
}

// ask asks a starting container until it has given as many good answers in a row as it takes.
func (d *Driver) ask(ctx context.Context, w *workload, r *readiness, f *facts) {
	began, good := time.Now(), 0
	for pause := time.Duration(0); good < max(f.ask.SuccessThreshold, 1); {
		if !f.early { // one question each period, as a kubelet does
			pause = f.ask.Period
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		question, cancel := context.WithTimeout(ctx, cmp.Or(f.ask.Timeout, answerAfter))
		err := f.asker().Ask(question, f.address, f.port, f.ask)
		cancel()
		if err != nil && time.Since(began) > quietFor {
			d.complain(ctx, w, r, f, f.lacks(err))
		}
		switch {
		case err == nil:
			good++
			pause = f.ask.Period
		case time.Since(began) > earlyFor:
			good, pause = 0, askLater
		default:
			good, pause = 0, askEarly
		}
	}
	d.answered(ctx, w, r, f)
}

// answered says that a starting container is ready.
func (d *Driver) answered(ctx context.Context, w *workload, r *readiness, f *facts) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.ready[f.plan.ID] != r {
		return
	}
	r.ready, r.was, r.detail = true, true, ""
	r.cancel()
	r.cancel = nil
	if known := w.facts[f.plan.ID]; known != nil {
		known.plan.Served = true
	}
	d.reconcile(w)
}

// complain tells why a container is not ready yet.
func (d *Driver) complain(ctx context.Context, w *workload, r *readiness, f *facts, text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.ready[f.plan.ID] != r || r.detail == text {
		return
	}
	if r.detail == "" {
		d.o.Log.Warn("a function is not ready yet", "fn", w.name, "container", f.plan.Name, "reason", text)
	}
	r.detail = text
	d.publish(w)
}

// lacks says what a container has to do to be ready, by how it answered.
func (f *facts) lacks(err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Sprintf(`nothing takes connections on its port %d: if it listens on another, add to its labels: %s; `+
			`if it listens on 127.0.0.1 only, let it listen on 0.0.0.0`,
			f.port, function.PortLine(f.port))
	}
	if errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) {
		return fmt.Sprintf(`%v; if this is not an HTTP/1 server, set the label %s: '{"tcp": true}'`, err, function.AnnotationHealth)
	}
	return err.Error()
}

func (f *facts) asker() probe.Asker {
	return probe.Asker{UserAgent: "slimfaas-docker-driver", Stays: f.stays}
}
