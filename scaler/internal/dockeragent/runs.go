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

// runManager runs jobs, and implements localapi.Runs. Each run has its own container, which the engine
// restarts on failure.
//
// The engine holds all essential state. One goroutine per run inspects the container after each event and
// takes the next step, so the agent can exit at any moment without losing a run or starting it twice.
type runManager struct {
	engine     *engine
	log        *slog.Logger
	stateDir   string // see resultsFileName; empty if nothing is saved
	namespace  string
	configured job.Configurations // jobs without a container
	// location returns the agent's own Compose project and networks.
	location func() (project string, networks []string)
	// functionDependencies calls Driver.functionDependencies once the functions are known.
	functionDependencies func(ctx context.Context, project, label string) (functions []string)
	// functionsChanged signals that a function, which jobs may depend on, was added or removed.
	functionsChanged notify.Signal

	ledger       *ledger.Runs  // has the state of each run; written only under mu
	initialSync  chan struct{} // closed after the first full sync
	work         sync.WaitGroup
	requestSlots chan struct{} // semaphore for short engine requests

	mu           sync.Mutex // guards the fields below; never held while blocking
	rootCtx      context.Context
	disconnected bool // the engine is unreachable; a full sync follows the reconnect
	stopping     bool
	templates    map[string]*jobTemplate
	runs         map[string]*run
}

func newRunManager(o Options, e *engine, location func() (string, []string)) *runManager {
	return &runManager{
		engine: e, log: o.Log, stateDir: o.StateDir, namespace: o.Namespace, configured: o.Jobs, location: location,
		ledger: ledger.NewRuns(o.Log), initialSync: make(chan struct{}),
		requestSlots:     make(chan struct{}, maxConcurrentRequests),
		functionsChanged: notify.New(), templates: map[string]*jobTemplate{}, runs: map[string]*run{},
	}
}

// StartRun implements localapi.Runs.
func (r *runManager) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	refuse := func(sentinel error, why string, args ...any) (wire.LocalRun, error) {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w: %s", request.Name, sentinel, fmt.Sprintf(why, args...))
	}
	var requested job.Run
	if err := json.Unmarshal(request.Run, &requested); err != nil {
		return refuse(localapi.ErrInvalid, "%v", err)
	}
	id, err := uuid.Parse(request.ID)
	if err != nil || request.Name != job.RunName(request.Job, id) {
		return refuse(localapi.ErrInvalid, "a run %q of the job %q has another name", request.ID, request.Job)
	}
	project, networks := r.location()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping || r.disconnected {
		return refuse(localapi.ErrStopping, "the Docker engine does not answer")
	}
	if err := r.ledger.AdmitStart(request.Name, request.Epoch); err != nil {
		return wire.LocalRun{}, err
	}
	t := r.templates[request.Job]
	switch {
	case t == nil:
		return refuse(localapi.ErrUnknown, "there is no job %q", request.Job)
	case r.runs[request.Name] != nil:
		return r.ledger.Run(request.Name), nil
	}
	spec, err := t.runSpec(request.Name, request.ID, r.namespace, project, requested, networks)
	if err != nil {
		return refuse(localapi.ErrInvalid, "%v", err)
	}
	pending := wire.LocalRun{Name: request.Name, ID: request.ID, Job: request.Job, State: wire.LocalRunPending}
	r.ledger.Publish(pending)
	r.superviseRun(pending, spec)
	return pending, nil
}

// DropRun implements localapi.Runs.
func (r *runManager) DropRun(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.ledger.AdmitDrop(name, epoch); err != nil {
		return err
	}
	if dropped := r.runs[name]; dropped != nil {
		dropped.drop()
		dropped.wakeup.Send()
	}
	return nil
}

// WatchRuns implements localapi.Runs.
func (r *runManager) WatchRuns() *localapi.Watcher { return r.ledger.Watch() }

// UnwatchRuns implements localapi.Runs.
func (r *runManager) UnwatchRuns(w *localapi.Watcher) { r.ledger.Unwatch(w) }

// Output implements localapi.Runs.
func (r *runManager) Output(ctx context.Context, w io.Writer, name string, lines int, follow bool) error {
	r.mu.Lock()
	known := r.runs[name]
	r.mu.Unlock()
	if known == nil {
		return fmt.Errorf("reading the output of %q: %w", name, localapi.ErrUnknown)
	}
	return r.engine.streamLogs(ctx, w, name, lines, func(c *container.InspectResponse) bool {
		_, wait := runStateOf(c, nil)
		return follow && c.Config.Labels[labelRun] != "" && (c.State.Status != container.StateExited || wait > 0)
	})
}

// Run follows the engine's events, reconnecting as needed, until ctx is done.
func (r *runManager) Run(ctx context.Context) error {
	r.mu.Lock()
	r.rootCtx = ctx
	r.mu.Unlock()
	r.restoreResults()
	defer r.work.Wait()
	defer r.setFlag(&r.stopping, true)
	return followWithReconnect(ctx, r.log, r.followEvents, func() { r.setFlag(&r.disconnected, true) })
}

func (r *runManager) setFlag(flag *bool, value bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*flag = value
}

// followEvents syncs all jobs and runs, and then handles events until the connection ends. synced reports
// whether the first sync completed.
func (r *runManager) followEvents(ctx context.Context) (synced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.engine.detectPodman(ctx); err != nil {
		return false, err
	}
	stream := r.engine.subscribeEvents(ctx, time.Now()) // subscribe first, to miss nothing during the sync
	if err := r.syncAll(ctx); err != nil {
		return false, err
	}
	select {
	case <-r.initialSync:
	default:
		close(r.initialSync)
	}
	ticker := time.NewTicker(fullSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case e := <-stream.Messages:
			if !isContainerEventWithLabel(&e, job.AnnotationJob) {
				continue
			}
			if e.Actor.Attributes[labelRun] != "" {
				r.mu.Lock()
				if known := r.runs[e.Actor.Attributes["name"]]; known != nil {
					known.wakeup.Send()
				}
				r.mu.Unlock()
				continue
			}
		case err := <-stream.Err:
			return true, fmt.Errorf("following the engine's events: %w", errors.Join(err, errStreamEnded))
		case <-r.functionsChanged:
		case <-ticker.C:
		}
		if err := r.syncAll(ctx); err != nil {
			return true, err
		}
	}
}

// syncAll lists the containers of jobs and runs, adopts unknown runs, wakes every run's goroutine and reloads
// the jobs.
func (r *runManager) syncAll(ctx context.Context) error {
	list, err := r.engine.listByLabels(ctx, job.AnnotationJob)
	if err != nil {
		return err
	}
	var adopted []*run
	var templates []string
	r.mu.Lock()
	r.disconnected = false
	for i := range list {
		labels := list[i].Labels
		switch {
		case !inNamespace(labels, r.namespace) || len(list[i].Names) == 0:
		case labels[labelRun] != "":
			name := list[i].Names[0][1:]
			if r.runs[name] == nil {
				adopted = append(adopted, r.adoptRun(wire.LocalRun{
					Name: name, ID: labels[labelRun], Job: labels[labelJob], State: wire.LocalRunPending,
				}))
			}
		case job.Annotated(labels) && labels[composeOneOff] != "True" && !isBeingReplaced(list[i].Names[0][1:]):
			templates = append(templates, list[i].ID)
		}
	}
	for _, known := range r.runs {
		known.wakeup.Send()
	}
	r.mu.Unlock()
	for _, tracked := range adopted {
		select {
		case <-tracked.firstState:
		case <-time.After(startTimeout):
			return fmt.Errorf("timed out reading the state of run %s", tracked.name)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.loadJobs(ctx, templates)
}

// loadJobs reads the jobs from the containers with the given IDs, and publishes the changes.
func (r *runManager) loadJobs(ctx context.Context, ids []string) error {
	templates := map[string]*jobTemplate{}
	for name, configuration := range r.configured {
		templates[name] = &jobTemplate{name: name, configuration: configuration}
	}
	project, _ := r.location()
	for _, id := range ids {
		c, err := r.engine.inspectContainer(ctx, id)
		if err != nil {
			return err
		}
		if c == nil {
			continue
		}
		image, err := r.engine.inspectImage(ctx, c.Image)
		if err != nil {
			r.log.Warn("cannot inspect the image of a job", "container", c.Name, "err", err)
		}
		t, err := jobFromContainer(c, image)
		if err != nil {
			r.log.Warn("container is not a valid job", "container", c.Name, "err", err)
			continue
		}
		if _, explicit := c.Config.Labels[job.AnnotationDependsOn]; !explicit && c.Config.Labels[composeDepends] != "" {
			t.configuration.DependsOn = r.functionDependencies(ctx, c.Config.Labels[composeProject],
				c.Config.Labels[composeDepends])
		}
		if rival := templates[t.name]; rival != nil && rival.source != nil {
			if !takesPrecedence(t.source, rival.source, project) {
				t, rival = rival, t
			}
			t.problems = append(t.problems,
				fmt.Sprintf("container %s has this name, too, and is left alone; give it one of its own with the label %s",
					rival.source.Name[1:], labelApp))
		}
		templates[t.name] = t
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.templates = templates
	for _, t := range templates {
		published, err := t.toWire(r.namespace)
		if err != nil {
			return err
		}
		r.ledger.PublishJob(*published)
	}
	for _, published := range r.ledger.Jobs() {
		if templates[published.Name] == nil {
			r.ledger.DeleteJob(published.Name)
		}
	}
	return nil
}

// takesPrecedence reports whether a wins over b when both define the same job. A container of the agent's own
// project wins, and otherwise the older one.
func takesPrecedence(a, b *container.InspectResponse, project string) bool {
	if mine := a.Config.Labels[composeProject] == project; mine != (b.Config.Labels[composeProject] == project) {
		return mine
	}
	return a.Created < b.Created
}

// inNamespace reports whether a container belongs to the installation with the given namespace.
func inNamespace(labels map[string]string, namespace string) bool {
	labeled := labels[labelNamespace]
	return labeled == namespace || labeled == "" && namespace == defaultNamespace
}
