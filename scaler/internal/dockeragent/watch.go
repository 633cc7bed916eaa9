package dockeragent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// wholeEvery paces the full look behind the events.
	wholeEvery = 30 * time.Second
	// lookers bounds the containers that are inspected at one time in a full look.
	lookers = 8

	firstPause = 50 * time.Millisecond
	maxPause   = time.Second

	// engineEnds is how long an engine takes to end, unless a container takes longer (see stops). Stops just before it
	// went away were its own, and not the user's.
	engineEnds = 15 * time.Second
)

// look serialises what is read of one container, so that an old answer never comes after a newer one.
type look struct {
	mu      sync.Mutex // held while the engine is asked and the answer is taken
	waiting bool       // somebody waits for mu and will ask anew; guarded by Driver.mu
}

// Run follows the engine until ctx ends.
func (d *Driver) Run(ctx context.Context) error {
	d.mu.Lock()
	d.root = ctx
	d.causes, d.lives = d.remember()
	d.mu.Unlock()
	defer d.work.Wait()
	return again(ctx, d.o.Log, d.follow, d.lost)
}

// again follows the engine until ctx ends: each time that the connection ends, lost is called, and follow again after a pause. follow says
// whether it got as far as having seen everything.
func again(ctx context.Context, log *slog.Logger, follow func(context.Context) (synced bool, err error), lost func()) error {
	pause := firstPause
	for {
		synced, err := follow(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if synced {
			pause = firstPause
		}
		if pause < maxPause { // the same again each second says nothing new
			log.Warn("the Docker engine does not answer, asking again", "err", err, "pause", pause)
		}
		lost()
		if !notify.Pause(ctx, pause) {
			return ctx.Err()
		}
		pause = min(2*pause, maxPause)
	}
}

// lost takes that the engine is gone.
func (d *Driver) lost() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.away {
		return
	}
	d.away = true
	since := d.stops.endBegan(time.Now())
	for _, w := range d.workloads {
		w.plan.Interrupted(since)
	}
}

var errStreamEnded = errors.New("the engine ended the stream of events")

// follow looks at everything and then follows events, until the connection ends. synced says whether it got as far as that.
func (d *Driver) follow(ctx context.Context) (synced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Events first: what happens during the look is not missed.
	if err := d.engine.recognise(ctx); err != nil {
		return false, err
	}
	stream := d.engine.events(ctx, time.Now())
	if err := d.place(ctx); err != nil {
		return false, err
	}
	if err := d.whole(ctx, true); err != nil {
		return false, err
	}
	ticker := time.NewTicker(wholeEvery)
	defer ticker.Stop()
	saving := time.NewTicker(saveEvery)
	defer saving.Stop()
	for {
		select {
		case e := <-stream.Messages:
			d.take(ctx, e)
		case err := <-stream.Err:
			return true, fmt.Errorf("following the engine's events: %w", errors.Join(err, errStreamEnded))
		case <-ticker.C:
			if err := d.whole(ctx, false); err != nil {
				return true, err
			}
		case <-saving.C:
			d.save(time.Now().Add(-engineEnds))
		}
	}
}

// take notes an event and looks at its container.
func (d *Driver) take(ctx context.Context, e events.Message) {
	id, at := e.Actor.ID, time.Unix(0, e.TimeNano)
	d.mu.Lock()
	d.stops.take(&e)
	d.trackDependent(&e)
	if e.Type == events.NetworkEventType {
		id = e.Actor.Attributes["container"]
		// Each start connects a container. Only a remedy is news.
		if w := d.by[id]; w == nil || len(w.facts[id].problems) == 0 {
			d.mu.Unlock()
			return
		}
	} else if !about(&e, labelFunction) {
		d.mu.Unlock()
		return
	}
	if w := d.by[id]; w != nil {
		switch e.Action { //nolint:exhaustive // the others only say that something changed
		case events.ActionKill:
			if signal, said := e.Actor.Attributes["signal"]; !said { // Podman
				w.plan.Killed(id, at)
			} else if ends(signal, w.facts[id]) {
				w.plan.Signalled(id, at)
			}
		case podmanCleanup:
			w.plan.CleanedUp(time.Now(), id, at)
		case events.ActionStop:
			w.plan.Stopped(time.Now(), id, at)
		case events.ActionDie:
			w.plan.Died(id, at)
		}
	}
	l := d.lookAt(id)
	again := l.waiting
	l.waiting = true
	d.mu.Unlock()
	if !again {
		d.work.Go(func() { d.look(ctx, id, false, nil) })
	}
}

// ends says whether a signal is one that ends a container: reloads use others. The event has a number, and the image mostly a name.
func ends(signal string, f *facts) bool {
	switch sent := signalNumber(signal); sent {
	case 0:
		return false
	case unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGKILL, unix.SIGTERM:
		return true
	default:
		return f != nil && sent == signalNumber(f.inspected.Config.StopSignal)
	}
}

// signalNumber reads a signal as the engine takes it: 28, SIGWINCH, WINCH, SIGRTMIN+3. 0: it is none.
func signalNumber(text string) unix.Signal {
	const firstRealTime = 34 // SIGRTMIN as programs see it
	if n, err := strconv.Atoi(text); err == nil && n > 0 {
		return unix.Signal(n)
	}
	name := "SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if behind, ok := strings.CutPrefix(name, "SIGRTMIN"); ok {
		n, _ := strconv.Atoi(behind) // none: SIGRTMIN itself
		return firstRealTime + unix.Signal(n)
	}
	return unix.SignalNum(name)
}

// lookAt is the look of a container. The lock is held.
func (d *Driver) lookAt(id string) *look {
	l := d.looks[id]
	if l == nil {
		l = &look{}
		d.looks[id] = l
	}
	return l
}

// look asks the engine about a container and takes the answer; then, if any, is called with the lock held before anything follows from it.
func (d *Driver) look(ctx context.Context, id string, whole bool, then func()) {
	d.mu.Lock()
	l := d.lookAt(id)
	d.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	d.mu.Lock()
	l.waiting = false
	d.mu.Unlock()

	found, err := d.engine.inspect(ctx, id)
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	before := d.by[id]
	switch {
	case err != nil:
		d.o.Log.Warn("a container cannot be read", "container", short(id), "err", err)
	case found == nil:
		d.learn(id, nil, whole)
	default:
		d.learn(id, read(found, d.networks), whole)
	}
	if then != nil {
		then()
	}
	for _, w := range []*workload{before, d.by[id]} {
		if w != nil {
			d.reconcile(w)
		}
	}
}

// learn takes what a container is now; nil: it does not exist. The lock is held.
func (d *Driver) learn(id string, f *facts, whole bool) {
	if f != nil && !d.ours(f) {
		if why := function.Unclear(f.labels); why != "" && !(whole && d.synced) {
			d.o.Log.Warn("a container is no function", "container", f.function, "reason", why)
		}
		f = nil
	}
	if old := d.by[id]; old != nil && (f == nil || old.key != f.key()) {
		old.plan.Gone(id)
		if r := old.ready[id]; r != nil && r.cancel != nil {
			r.cancel()
		}
		delete(old.facts, id)
		delete(old.ready, id)
		delete(d.by, id)
	}
	if f == nil {
		delete(d.looks, id)
		return
	}
	w := d.workloads[f.key()]
	met := w == nil
	if met {
		w = &workload{key: f.key(), facts: map[string]*facts{}, ready: map[string]*readiness{}}
		d.workloads[w.key] = w
	}
	old := w.facts[id]
	d.by[id], w.facts[id] = w, f
	d.judge(w, f)
	f.plan.Served = w.ready[id].was
	w.plan.Idle = f.idle()
	before := w.plan.Wanted()
	w.plan.Observe(time.Now(), f.plan, d.causes[id], whole)
	if !d.synced {
		return
	}
	if !f.plan.Clone {
		w.plan.Accompany(time.Now(), before, w.atStart(), old == nil || old.plan.Started.IsZero())
	}
	if met {
		d.siblings(w)
	}
	d.elect(w.name)
	if winner := d.names[w.name]; winner != w {
		d.reconcile(winner) // it has a rival to tell of
	}
}

func (f *facts) key() key { return key{f.project, f.function} }

// ours says whether a container is a function of this installation. One-off containers of compose (`run`) copy the labels of their
// service and are none; clones are marked as one-off, and are.
func (d *Driver) ours(f *facts) bool {
	oneOff := f.labels[composeOneOff] == "True" && !f.plan.Clone
	return isFunction(f.labels) && f.namespace == d.o.Namespace && !oneOff && f.labels[labelTemplate] == ""
}

// whole looks at every function. first: after a connection was made.
func (d *Driver) whole(ctx context.Context, first bool) error {
	list, err := d.engine.labelled(ctx, labelFunction)
	if err != nil {
		return err
	}
	d.listDependents(ctx)
	d.mu.Lock()
	ids := d.unsure(list, first)
	d.mu.Unlock()
	next := make(chan string)
	var wait sync.WaitGroup
	for range min(lookers, len(ids)) {
		wait.Go(func() {
			for id := range next {
				d.look(ctx, id, true, nil)
			}
		})
	}
	for _, id := range ids {
		next <- id
	}
	close(next)
	wait.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !first {
		for _, w := range d.workloads {
			d.publish(w) // what is said of a sleeper depends on other functions, too
		}
		return nil
	}
	if !d.synced {
		for _, w := range d.workloads {
			if d.isNew(w) { // `up` has started it beside this program, or before it
				w.plan.Accompany(time.Now(), 0, w.atStart(), false)
			}
		}
		close(d.first)
	}
	d.away, d.synced = false, true
	d.causes = map[string]plan.Cause{}
	for _, w := range d.workloads {
		w.plan.Resumed()
		d.elect(w.name)
	}
	for _, w := range d.workloads {
		d.reconcile(w)
	}
	d.o.Log.Info("every container was looked at", "functions", len(d.names), "containers", len(d.by))
	return nil
}

// unsure returns the containers that a full look must inspect: those of the engine's list, and those that the list
// lacks. Inspecting sleepers would be most of an idle driver's work. So a sleeper is left out if the list agrees with
// what is known. After a new connection (first), events may be lost, and nothing is left out. The lock is held.
func (d *Driver) unsure(list []container.Summary, first bool) (ids []string) {
	listed := make(map[string]bool, len(list))
	for i := range list {
		id := list[i].ID
		listed[id] = true
		if w := d.by[id]; first || w == nil || !w.plan.Asleep(id) || !w.facts[id].agree(&list[i]) {
			ids = append(ids, id)
		}
	}
	for id := range d.by {
		if !listed[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// agree says that a container has no problem, and that the engine's list shows the known state, name and networks.
func (f *facts) agree(listed *container.Summary) bool {
	known := f.inspected
	if len(f.problems) > 0 || listed.NetworkSettings == nil || known.NetworkSettings == nil {
		return false
	}
	sameNetworks := maps.EqualFunc(listed.NetworkSettings.Networks, known.NetworkSettings.Networks,
		func(_, _ *network.EndpointSettings) bool { return true })
	return sameNetworks && listed.State == known.State.Status && slices.Contains(listed.Names, known.Name)
}

// isNew says that a function runs, and no driver before this one has seen it answer since its start. The lock is held.
func (d *Driver) isNew(w *workload) bool {
	for id, f := range w.facts {
		if !f.plan.Clone && f.plan.Status == plan.Running && !f.plan.Started.Equal(d.lives[id]) {
			return true
		}
	}
	return false
}
