package dockeragent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runs runs jobs: each run is a container of its own, which the engine starts again when it fails. It implements localapi.Runs.
//
// The engine remembers everything that counts. A goroutine for each run looks at its container whenever something has happened to it, and
// does the next step. So nothing is lost when this program ends at any moment, and nothing begins twice.
type runs struct {
	engine     *engine
	log        *slog.Logger
	stateDir   string // see endsFile; empty: nothing is kept
	namespace  string
	configured job.Configurations                                                    // jobs without a container
	place      func() (project string, networks []string)                            // where this program runs
	dependedOn func(ctx context.Context, project, label string) (functions []string) // see Driver
	functions  notify.Signal                                                         // some have come or gone, and jobs may depend on them

	ledger *ledger.Runs  // has the state of each run; written only under mu
	first  chan struct{} // closed once everything was looked at
	work   sync.WaitGroup
	slots  chan struct{} // requests under way that the engine answers at once

	mu       sync.Mutex // guards what follows; never held while waiting
	root     context.Context
	away     bool // the engine does not answer: everything is looked at when it does again
	stopping bool
	tasks    map[string]*task
	runs     map[string]*run
}

func newRuns(o Options, e *engine, place func() (string, []string)) *runs {
	return &runs{
		engine: e, log: o.Log, stateDir: o.StateDir, namespace: o.Namespace, configured: o.Jobs, place: place,
		ledger: ledger.NewRuns(o.Log), first: make(chan struct{}), slots: make(chan struct{}, atOnce),
		functions: notify.New(), tasks: map[string]*task{}, runs: map[string]*run{},
	}
}

// StartRun implements localapi.Runs.
func (r *runs) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	refuse := func(because error, why string, args ...any) (wire.LocalRun, error) {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w: %s", request.Name, because, fmt.Sprintf(why, args...))
	}
	var what job.Run
	if err := json.Unmarshal(request.Run, &what); err != nil {
		return refuse(localapi.ErrInvalid, "%v", err)
	}
	id, err := uuid.Parse(request.ID)
	if err != nil || request.Name != job.RunName(request.Job, id) {
		return refuse(localapi.ErrInvalid, "a run %q of the job %q has another name", request.ID, request.Job)
	}
	project, networks := r.place()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping || r.away {
		return refuse(localapi.ErrStopping, "the Docker engine does not answer")
	}
	if err := r.ledger.AdmitStart(request.Name, request.Epoch); err != nil {
		return wire.LocalRun{}, err
	}
	t := r.tasks[request.Job]
	switch {
	case t == nil:
		return refuse(localapi.ErrUnknown, "there is no job %q", request.Job)
	case r.runs[request.Name] != nil:
		return r.ledger.Run(request.Name), nil
	}
	made, err := t.container(request.Name, request.ID, r.namespace, project, what, networks)
	if err != nil {
		return refuse(localapi.ErrInvalid, "%v", err)
	}
	pending := wire.LocalRun{Name: request.Name, ID: request.ID, Job: request.Job, State: wire.LocalRunPending}
	r.ledger.Publish(pending)
	r.begin(pending, made)
	return pending, nil
}

// DropRun implements localapi.Runs.
func (r *runs) DropRun(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.ledger.AdmitDrop(name, epoch); err != nil {
		return err
	}
	if dropped := r.runs[name]; dropped != nil {
		dropped.drop()
		dropped.news.Send()
	}
	return nil
}

// WatchRuns implements localapi.Runs.
func (r *runs) WatchRuns() *localapi.Watcher { return r.ledger.Watch() }

// UnwatchRuns implements localapi.Runs.
func (r *runs) UnwatchRuns(w *localapi.Watcher) { r.ledger.Unwatch(w) }

// Output implements localapi.Runs.
func (r *runs) Output(ctx context.Context, w io.Writer, name string, lines int, follow bool) error {
	r.mu.Lock()
	known := r.runs[name]
	r.mu.Unlock()
	if known == nil {
		return fmt.Errorf("reading the output of %q: %w", name, localapi.ErrUnknown)
	}
	return r.engine.lives(ctx, w, name, lines, func(c *container.InspectResponse) bool {
		_, wait := stateOf(c, nil)
		return follow && c.Config.Labels[labelRun] != "" && (c.State.Status != container.StateExited || wait > 0)
	})
}

// Run follows the engine until ctx ends.
func (r *runs) Run(ctx context.Context) error {
	r.mu.Lock()
	r.root = ctx
	r.mu.Unlock()
	r.recall()
	defer r.work.Wait()
	defer r.set(&r.stopping, true)
	return again(ctx, r.log, r.follow, func() { r.set(&r.away, true) })
}

func (r *runs) set(what *bool, to bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*what = to
}

// follow looks at every job and run, and then follows events, until the connection ends.
func (r *runs) follow(ctx context.Context) (synced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.engine.recognise(ctx); err != nil {
		return false, err
	}
	stream := r.engine.events(ctx, time.Now()) // first: what happens during the look is not missed
	if err := r.look(ctx); err != nil {
		return false, err
	}
	select {
	case <-r.first:
	default:
		close(r.first)
	}
	ticker := time.NewTicker(wholeEvery)
	defer ticker.Stop()
	for {
		select {
		case e := <-stream.Messages:
			if !about(&e, job.AnnotationJob) {
				continue
			}
			if e.Actor.Attributes[labelRun] != "" {
				r.mu.Lock()
				if known := r.runs[e.Actor.Attributes["name"]]; known != nil {
					known.news.Send()
				}
				r.mu.Unlock()
				continue
			}
		case err := <-stream.Err:
			return true, fmt.Errorf("following the engine's events: %w", errors.Join(err, errStreamEnded))
		case <-r.functions:
		case <-ticker.C:
		}
		if err := r.look(ctx); err != nil {
			return true, err
		}
	}
}

// look finds all jobs and runs, and lets every run look at its container.
func (r *runs) look(ctx context.Context) error {
	list, err := r.engine.labelled(ctx, job.AnnotationJob)
	if err != nil {
		return err
	}
	var found []*run
	var templates []string
	r.mu.Lock()
	r.away = false
	for i := range list {
		labels := list[i].Labels
		switch {
		case !isOurs(labels, r.namespace) || len(list[i].Names) == 0:
		case labels[labelRun] != "":
			name := list[i].Names[0][1:]
			if r.runs[name] == nil {
				found = append(found, r.adopt(wire.LocalRun{
					Name: name, ID: labels[labelRun], Job: labels[labelRunOf], State: wire.LocalRunPending,
				}))
			}
		case job.Annotated(labels) && labels[composeOneOff] != "True" && !replacing(list[i].Names[0][1:]):
			templates = append(templates, list[i].ID)
		}
	}
	for _, known := range r.runs {
		known.news.Send()
	}
	r.mu.Unlock()
	for _, one := range found {
		select {
		case <-one.seen:
		case <-time.After(startWithin):
			return fmt.Errorf("the engine does not say how run %s is", one.name)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.learn(ctx, templates)
}

// learn reads the jobs from their containers and tells what is new.
func (r *runs) learn(ctx context.Context, ids []string) error {
	tasks := map[string]*task{}
	for name, configuration := range r.configured {
		tasks[name] = &task{name: name, configuration: configuration}
	}
	project, _ := r.place()
	for _, id := range ids {
		c, err := r.engine.inspect(ctx, id)
		if err != nil {
			return err
		}
		if c == nil {
			continue
		}
		image, err := r.engine.image(ctx, c.Image)
		if err != nil {
			r.log.Warn("the image of a job cannot be read", "container", c.Name, "err", err)
		}
		t, err := taskOf(c, image)
		if err != nil {
			r.log.Warn("a container cannot be a job", "container", c.Name, "err", err)
			continue
		}
		if _, said := c.Config.Labels[job.AnnotationDependsOn]; !said && c.Config.Labels[composeDepends] != "" {
			t.configuration.DependsOn = r.dependedOn(ctx, c.Config.Labels[composeProject], c.Config.Labels[composeDepends])
		}
		if rival := tasks[t.name]; rival != nil && rival.from != nil {
			if !comesFirst(t.from, rival.from, project) {
				t, rival = rival, t
			}
			t.problems = append(t.problems, fmt.Sprintf("container %s has this name, too, and is left alone; give it one of its own with the label %s", rival.from.Name[1:], labelApp))
		}
		tasks[t.name] = t
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks = tasks
	for _, t := range tasks {
		now, err := t.published(r.namespace)
		if err != nil {
			return err
		}
		r.ledger.PublishJob(*now)
	}
	for _, published := range r.ledger.Jobs() {
		if tasks[published.Name] == nil {
			r.ledger.DeleteJob(published.Name)
		}
	}
	return nil
}

// comesFirst decides between two containers of one name: this program's own project first, then the older one.
func comesFirst(a, b *container.InspectResponse, project string) bool {
	if mine := a.Config.Labels[composeProject] == project; mine != (b.Config.Labels[composeProject] == project) {
		return mine
	}
	return a.Created < b.Created
}

// isOurs says whether a container belongs to this installation.
func isOurs(labels map[string]string, namespace string) bool {
	of := labels[labelNamespace]
	return of == namespace || of == "" && namespace == defaultNamespace
}
