// Package dockeragent runs functions in containers. It is the only part of SlimFaas that reaches the Docker engine, and it offers
// scalers the API that bin/local offers them on a laptop (ADR 33).
//
// Package plan decides; this package reads the engine, carries out, and tells whoever watches.
package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	defaultNamespace = "default"
	// atOnce bounds the requests that change something on the engine at one time. More make none of them faster.
	atOnce = 16
)

// Options of a Driver. Only Log is required.
type Options struct {
	Host      string             // of the engine, as in DOCKER_HOST; empty: that variable, else the usual socket
	Namespace string             // functions whose label SlimFaas/Namespace says so; empty: default
	Networks  []string           // the edges are on them too, the best first; empty: those of the container this runs in, else all
	StateDir  string             // where the names of what the user stopped are kept; empty: nowhere
	Jobs      job.Configurations // those that no container describes
	Log       *slog.Logger
}

// Driver runs the functions of one engine. It implements localapi.Backend.
type Driver struct {
	o        Options
	engine   *engine
	ledger   *ledger.Functions // written only under mu
	runs     *runs
	networks []string      // nil: all are reached
	project  string        // of compose, that this program runs in; empty: none
	self     string        // the id of the container that this program runs in; empty: none
	first    chan struct{} // closed once everything was looked at
	work     sync.WaitGroup
	slots    chan struct{} // requests under way that change something
	checks   chan struct{} // health checks that run

	mu         sync.Mutex // guards what follows; never held while waiting
	root       context.Context
	synced     bool // everything was looked at once
	away       bool // the engine does not answer: nothing is asked of it
	stopping   bool
	stops      stops
	workloads  map[key]*workload
	by         map[string]*workload // by container
	names      map[string]*workload // the one that counts of each name
	looks      map[string]*look
	dependents map[string]dependent  // by container
	causes     map[string]plan.Cause // who ended containers, as remembered from the last run
	saved      map[string]plan.Cause
	lives      map[string]time.Time // of servers, by container: the beginning of the life that was saved last
}

// key of a workload: two projects may use one name.
type key struct{ project, name string }

// workload is one function: the containers, and what is to become of the containers.
type workload struct {
	key
	plan     plan.Function
	facts    map[string]*facts
	ready    map[string]*readiness
	timer    *time.Timer
	reported string // problems and warnings last logged
}

// New makes a driver; Run does the work.
func New(o Options) (*Driver, error) {
	o.Namespace = cmp.Or(o.Namespace, defaultNamespace)
	engine, err := connect(o.Host)
	if err != nil {
		return nil, err
	}
	// Scalers remember revisions over a restart of this program, so no revision may be given twice.
	lastRevision := uint64(time.Now().UnixMicro()) //nolint:gosec // positive until the year 294247
	d := &Driver{
		o: o, engine: engine, ledger: ledger.NewFunctions(o.Log, lastRevision), first: make(chan struct{}),
		slots: make(chan struct{}, atOnce), checks: make(chan struct{}, checksAtOnce),
		away:       true,
		stops:      stops{},
		dependents: map[string]dependent{},
		workloads:  map[key]*workload{}, by: map[string]*workload{}, names: map[string]*workload{}, looks: map[string]*look{},
	}
	d.runs = newRuns(o, engine, func() (string, []string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.project, d.networks
	})
	d.runs.dependedOn = func(ctx context.Context, project, label string) []string {
		select {
		case <-d.first: // before, no function is known
		case <-ctx.Done():
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.dependedOn(project, label)
	}
	return d, nil
}

// Scale implements localapi.Backend.
func (d *Driver) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.find(s.Function)
	before := d.ledger.Scaled(s.Function)
	if err != nil {
		return before, fmt.Errorf("scaling %q: %w", s.Function, err)
	}
	change, err := d.ledger.AdmitScale(s)
	if change {
		d.o.Log.Info("a function is scaled",
			"fn", s.Function, "from", before.Wanted, "to", s.Replicas, "epoch", s.Epoch)
		w.plan.Scale(time.Now(), s.Replicas, s.Victims)
		if s.End {
			w.plan.End()
		}
		d.reconcile(w)
	}
	return d.ledger.Scaled(s.Function), err
}

// Wake implements localapi.Backend.
func (d *Driver) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.find(s.Function)
	before := d.ledger.Scaled(s.Function)
	if err != nil {
		return before, fmt.Errorf("waking %q: %w", s.Function, err)
	}
	if sleeps, err := d.ledger.AdmitWake(s); !sleeps {
		return before, err
	}
	n := w.atStart()
	d.o.Log.Info("a function is woken", "fn", s.Function, "to", n)
	w.plan.Scale(time.Now(), n, nil)
	d.reconcile(w)
	after := d.ledger.Scaled(s.Function)
	if after.Wanted > 0 {
		return after, nil
	}
	why := "compose is replacing its container at this moment"
	if w.plan.Finished() {
		why = "it has finished with exit code 0; if it is a server, add to its service: restart: unless-stopped"
	}
	return after, fmt.Errorf("waking %s: %w: %s", s.Function, localapi.ErrInvalid, why)
}

// find is the workload that may be changed. The lock is held.
func (d *Driver) find(name string) (*workload, error) {
	w := d.names[name]
	switch {
	case w == nil || w.plan.Orphaned():
		return nil, localapi.ErrUnknown
	case d.stopping:
		return w, localapi.ErrStopping
	case d.away:
		return w, fmt.Errorf("%w: the Docker engine does not answer", localapi.ErrStopping)
	}
	if problems := w.problems(); len(problems) > 0 {
		return w, fmt.Errorf("%w: %s", localapi.ErrInvalid, problems[0])
	}
	return w, nil
}

// atStart is how many replicas the function has when it wakes.
func (w *workload) atStart() int {
	spec, _ := function.Parse(w.name, w.annotations())
	return max(1, spec.ReplicasAtStart, spec.ReplicasMin)
}

// reconcile carries out what follows from a change of a workload, and tells of it. The lock is held.
func (d *Driver) reconcile(w *workload) {
	if w.timer != nil {
		w.timer.Stop()
	}
	if w.plan.Empty() {
		d.forget(w)
		return
	}
	w.plan.Podman = d.engine.podman.Load()
	if first := w.original(); first != nil {
		w.plan.Pauses = first.pauses()
		w.plan.Unclonable = first.unclonable()
		w.plan.Hash = first.cloned("", 0).options.Config.Labels[labelHash]
	}
	if !d.away && !d.stopping && d.synced && d.names[w.name] == w && len(w.problems()) == 0 {
		actions, next := w.plan.Act(time.Now())
		for _, a := range actions {
			d.do(w, a)
		}
		if !next.IsZero() {
			w.timer = time.AfterFunc(time.Until(next), func() {
				d.mu.Lock()
				defer d.mu.Unlock()
				if d.workloads[w.key] == w {
					d.reconcile(w)
				}
			})
		}
	}
	d.publish(w)
}

// do carries out one action beside everything else. The lock is held.
func (d *Driver) do(w *workload, a plan.Action) {
	var made *clone
	target := w.facts[a.ID]
	if a.Kind == plan.Clone {
		first := w.original()
		if first == nil {
			w.plan.Done(time.Now(), a, "there is no container to make it from")
			return
		}
		made = first.cloned(w.plan.CloneName(a.Number), a.Number)
	}
	ctx := d.root
	d.work.Go(func() {
		select {
		case d.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		id, err := d.act(ctx, a, target, made)
		<-d.slots
		if ctx.Err() != nil {
			return
		}
		log := d.o.Log.With("fn", w.name, "container", short(cmp.Or(id, a.ID)), "took", time.Since(began))
		failure := ""
		if err != nil {
			failure = fmt.Sprintf("the engine would not %v it: %v", a.Kind, err)
			log.Warn("an action failed", "action", a.Kind.String(), "err", err)
		} else {
			log.Info("done", "action", a.Kind.String())
		}
		done := func() { w.plan.Done(time.Now(), a, failure) }
		if id != "" {
			d.look(ctx, id, false, done)
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		done()
		d.reconcile(w)
	})
}

// act asks the engine for one thing and answers which container it was about.
func (d *Driver) act(ctx context.Context, a plan.Action, target *facts, made *clone) (id string, err error) {
	if a.Kind == plan.Clone {
		return d.engine.create(ctx, made)
	}
	// The API names functions, and never a container; this is the last word on what may be touched.
	if target == nil || !isFunction(target.labels) || a.Kind == plan.Remove && !target.plan.Clone {
		return a.ID, errors.New("it is none of ours")
	}
	switch a.Kind {
	case plan.Start:
		return a.ID, d.engine.start(ctx, a.ID)
	case plan.Stop:
		return a.ID, d.engine.stop(ctx, a.ID, target.inspected.Config)
	case plan.Kill:
		return a.ID, d.engine.kill(ctx, a.ID)
	case plan.Pause:
		return a.ID, d.engine.pause(ctx, a.ID)
	case plan.Unpause:
		return a.ID, d.engine.unpause(ctx, a.ID)
	case plan.Remove:
		return a.ID, d.engine.remove(ctx, a.ID)
	case plan.Clone:
	}
	return a.ID, errors.New("no such action")
}

// original is the first of the user's own containers; its labels are the function's. nil: there is none.
func (w *workload) original() *facts {
	var first *facts
	for _, f := range w.facts {
		if f.plan.Clone || f.plan.Status == plan.Removing {
			continue
		}
		if first == nil || precedes(f, first) {
			first = f
		}
	}
	return first
}

func precedes(a, b *facts) bool {
	if a.plan.Replacing != b.plan.Replacing {
		return !a.plan.Replacing
	}
	if a.plan.Number != b.plan.Number {
		return a.plan.Number < b.plan.Number
	}
	return a.created.After(b.created) // the newer of one place
}

func (w *workload) annotations() map[string]string {
	annotations := map[string]string{}
	if first := w.original(); first != nil {
		for name, value := range first.labels {
			if strings.HasPrefix(strings.ToLower(name), "slimfaas/") {
				annotations[name] = value
			}
		}
		annotations[function.AnnotationFunction] = "true"
	}
	return annotations
}

// dependencies adds what compose says a function depends on, where its user wrote no SlimFaas/DependsOn: those services that are functions
// themselves. The others run anyway. The lock is held.
func (d *Driver) dependencies(w *workload, annotations map[string]string) {
	for name := range annotations {
		if strings.EqualFold(name, function.AnnotationDependsOn) {
			return
		}
	}
	first := w.original()
	if first == nil {
		return
	}
	names := slices.DeleteFunc(d.dependedOn(w.project, first.labels[composeDepends]), func(name string) bool { return name == w.name })
	if len(names) > 0 {
		annotations[function.AnnotationDependsOn] = strings.Join(names, ",")
	}
}

// dependedOn are the functions of a compose project among those services that a container depends on, as compose has written them into its
// label. The lock is held.
func (d *Driver) dependedOn(project, label string) (names []string) {
	for entry := range strings.SplitSeq(label, ",") {
		service, _, _ := strings.Cut(entry, ":")
		for _, other := range d.workloads {
			if on := other.original(); service != "" && on != nil && other.project == project && on.labels[composeService] == service {
				names = append(names, other.name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// siblings tells the functions and jobs of a compose project anew: a function has come or gone, and others may depend on it. The lock is
// held.
func (d *Driver) siblings(w *workload) {
	if w.project == "" || !d.synced {
		return
	}
	for _, other := range d.workloads {
		if other != w && other.project == w.project {
			d.publish(other)
		}
	}
	d.runs.functions.Send()
}

func (w *workload) problems() []string {
	if first := w.original(); first != nil {
		return first.problems
	}
	return nil
}

// forget ends a workload without containers. The lock is held.
func (d *Driver) forget(w *workload) {
	delete(d.workloads, w.key)
	d.siblings(w)
	if d.names[w.name] != w {
		return
	}
	d.ledger.Delete(w.name)
	delete(d.names, w.name)
	d.elect(w.name)
}

// elect finds the workload that counts for a name: this program's own project's, else the one whose container is the oldest. One that
// counts already goes on. The lock is held.
func (d *Driver) elect(name string) {
	if d.names[name] != nil {
		return
	}
	rivals := slices.DeleteFunc(slices.Collect(maps.Values(d.workloads)), func(w *workload) bool { return w.name != name })
	if len(rivals) == 0 {
		return
	}
	winner := slices.MinFunc(rivals, func(a, b *workload) int {
		if mine := a.project == d.project; mine != (b.project == d.project) {
			if mine {
				return -1
			}
			return 1
		}
		return a.since().Compare(b.since())
	})
	d.names[name] = winner
	d.reconcile(winner)
}

func (w *workload) since() time.Time {
	oldest := time.Now()
	for _, f := range w.facts {
		if f.created.Before(oldest) {
			oldest = f.created
		}
	}
	return oldest
}
