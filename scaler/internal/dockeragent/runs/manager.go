// Package runs runs the jobs of the Docker agent.
//
// A job run's container is started only from the state "created", so a finished run is never repeated, and the engine
// retries its failures (on-failure:N). A run that is stopped from outside fails only after 15 s, because the engine may
// be restarting. The engine does not retry an exit with 0, so after a stop signal the scaler does.
package runs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Agent is what jobs need to know of their installation. dockeragent.Driver implements it.
type Agent interface {
	// OwnProjectAndNetworks returns the agent's own Compose project and networks.
	OwnProjectAndNetworks() (project string, networks []string)
	// JobDependencies resolves the dependencies of a job with these labels, once the functions are known.
	JobDependencies(ctx context.Context, labels map[string]string, dependsOn []string) (functions []string)
	// NameJobs takes all jobs that have a container, and returns them under the names that belong to their projects.
	NameJobs(ctx context.Context, found []*Template) ([]*Template, error)
}

// Options configures a Manager.
type Options struct {
	Engine    *engine.Client
	Agent     Agent
	Log       *slog.Logger
	StateDir  string // empty if nothing is saved
	Namespace string
	Jobs      job.Configurations // in addition to those that containers define
	// JobProblems says what is ignored of the setting that Jobs come from.
	JobProblems []string
}

// Manager runs jobs, and implements agentapi.Runs. Each run has its own container, which the engine (Docker or Podman)
// restarts on failure.
//
// The engine holds all essential state. One goroutine per run inspects the container after each event and
// takes the next step, so this process, the agent, can exit at any moment without losing a run or starting it
// twice.
type Manager struct {
	engine         *engine.Client
	log            *slog.Logger
	stateDir       string // see runResultsFileName; empty if nothing is saved
	namespace      string
	configuredJobs job.Configurations // jobs defined in the settings rather than by a container
	jobProblems    []string           // see Options
	agent          Agent
	syncRequested  notify.Signal

	publishedState  *agentstate.Runs // what scalers watch; written only under mu
	initialSyncDone chan struct{}    // closed after the first full sync
	wg              sync.WaitGroup
	requestSlots    chan struct{} // semaphore for short engine requests

	resultsMu        sync.Mutex     // orders the writes of the results file
	uninspectableIDs []string       // of templates; only loadJobs uses it
	templateImages   templateImages // likewise

	mu                sync.Mutex // guards the fields below; never held while blocking
	rootCtx           context.Context
	engineUnreachable bool // the engine is unreachable; a full sync follows the reconnect
	shuttingDown      bool
	stopSignalAt      time.Time // when this process was told to stop; zero if that is unknown
	jobTemplates      map[string]*Template
	runs              map[string]*jobRun
	stoppedAt         map[string]time.Time // by run name: when it last got its stop signal, by the engine's clock
}

// NewManager returns a Manager. It does not contact the engine until Run is called.
func NewManager(o Options) *Manager {
	return &Manager{
		engine:          o.Engine,
		log:             o.Log,
		stateDir:        o.StateDir,
		namespace:       o.Namespace,
		configuredJobs:  o.Jobs,
		jobProblems:     o.JobProblems,
		agent:           o.Agent,
		publishedState:  agentstate.NewRuns(o.Log),
		initialSyncDone: make(chan struct{}),
		requestSlots:    make(chan struct{}, engine.MaxConcurrentRequests),
		syncRequested:   notify.NewSignal(),
		jobTemplates:    map[string]*Template{},
		runs:            map[string]*jobRun{},
		stoppedAt:       map[string]time.Time{},
	}
}

// Synced returns a channel that is closed once all jobs and runs are known.
func (r *Manager) Synced() <-chan struct{} { return r.initialSyncDone }

// RequestSync makes the Manager read all jobs and runs again, after a change of what its Agent returns.
func (r *Manager) RequestSync() { r.syncRequested.Send() }

// StartRun implements agentapi.Runs.
func (r *Manager) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	refuse := func(sentinel error, format string, args ...any) (wire.LocalRun, error) {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w: %s", request.Name, sentinel, fmt.Sprintf(format, args...))
	}
	var requested job.Run
	if err := json.Unmarshal(request.Run, &requested); err != nil {
		return refuse(agentapi.ErrInvalid, "%v", err)
	}
	id, err := uuid.Parse(request.ID)
	if err != nil || request.Name != job.RunName(request.Job, id) {
		return refuse(agentapi.ErrInvalid, "a run %q of the job %q has another name", request.ID, request.Job)
	}
	project, networks := r.agent.OwnProjectAndNetworks()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shuttingDown {
		return wire.LocalRun{}, agentapi.ErrStopping
	}
	if r.engineUnreachable {
		return wire.LocalRun{}, engine.ErrUnreachable
	}
	if err := r.publishedState.AdmitStart(request.Name, request.Epoch); err != nil {
		return wire.LocalRun{}, err
	}
	t := r.jobTemplates[request.Job]
	switch {
	case t == nil:
		return refuse(agentapi.ErrUnknownFunction, "there is no job %q", request.Job)
	case r.runs[request.Name] != nil:
		return r.publishedState.Run(request.Name), nil
	}
	spec, err := t.RunSpec(request.Name, request.ID, r.namespace, project, requested, networks)
	if err != nil {
		return refuse(agentapi.ErrInvalid, "%v", err)
	}
	if request.PriorAttempts > 0 {
		spec.Options.Config.Labels[label.PriorAttempts] = strconv.Itoa(request.PriorAttempts)
	}
	pending := wire.LocalRun{Name: request.Name, ID: request.ID, Job: request.Job, State: wire.LocalRunPending}
	r.publishedState.Publish(pending)
	r.superviseRun(pending, spec)
	return pending, nil
}

// DropRun implements agentapi.Runs. It stops and deletes a run. epoch is the fencing token of the calling
// scaler.
func (r *Manager) DropRun(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.publishedState.AdmitDrop(name, epoch); err != nil {
		return err
	}
	if tracked := r.runs[name]; tracked != nil {
		tracked.requestDelete()
		tracked.wakeup.Send()
	}
	return nil
}

// WatchRuns implements agentapi.Runs.
func (r *Manager) WatchRuns() *agentapi.Watcher { return r.publishedState.Watch() }

// UnwatchRuns implements agentapi.Runs.
func (r *Manager) UnwatchRuns(w *agentapi.Watcher) { r.publishedState.Unwatch(w) }

// CopyRunLog implements agentapi.Runs.
func (r *Manager) CopyRunLog(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	r.mu.Lock()
	tracked := r.runs[name]
	r.mu.Unlock()
	if tracked == nil {
		return fmt.Errorf("reading the output of %q: %w", name, agentapi.ErrUnknownFunction)
	}
	return r.engine.StreamLogs(ctx, w, name, options, func(c *container.InspectResponse) bool {
		_, recheckDelay := runStateOf(c, nil)
		return c.Config.Labels[label.RunID] != "" && (c.State.Status != container.StateExited || recheckDelay > 0)
	})
}

// Run follows the engine's events, reconnecting as needed, until ctx is done.
func (r *Manager) Run(ctx context.Context) error {
	r.mu.Lock()
	r.rootCtx = ctx
	r.mu.Unlock()
	r.restoreResults()
	r.restoreStops()
	r.restoreImages()
	defer r.wg.Wait()
	defer r.setUnderLock(&r.shuttingDown, true)
	return engine.FollowWithReconnect(ctx, r.log, r.followEvents, func() { r.setUnderLock(&r.engineUnreachable, true) })
}

func (r *Manager) setUnderLock(flag *bool, value bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*flag = value
}

// followEvents syncs all jobs and runs, and then handles events until the connection ends. synced reports
// whether the first sync completed.
func (r *Manager) followEvents(ctx context.Context) (synced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.engine.DetectPodman(ctx); err != nil {
		return false, err
	}
	stream := r.engine.SubscribeEvents(ctx, time.Now()) // subscribe first, to miss nothing during the sync
	if err := r.syncAll(ctx); err != nil {
		return false, err
	}
	select {
	case <-r.initialSyncDone:
	default:
		close(r.initialSyncDone)
	}
	ticker := time.NewTicker(engine.FullSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case e := <-stream.Messages:
			if e.Type == events.NetworkEventType {
				r.wakeRunIn(e.Actor.Attributes["container"])
			}
			if !engine.IsContainerEventWithLabel(&e, job.AnnotationJob) {
				continue
			}
			if e.Actor.Attributes[label.RunID] != "" {
				r.handleRunEvent(&e)
				continue
			}
		case err := <-stream.Err:
			return true, fmt.Errorf("following the engine's events: %w", errors.Join(err, engine.ErrStreamEnded))
		case <-r.syncRequested:
		case <-ticker.C:
		}
		if err := r.syncAll(ctx); err != nil {
			return true, err
		}
	}
}

// handleRunEvent makes a run inspect its container again.
func (r *Manager) handleRunEvent(e *events.Message) {
	r.mu.Lock()
	tracked := r.runs[e.Actor.Attributes["name"]]
	r.mu.Unlock()
	if tracked == nil {
		return
	}
	if e.Action == events.ActionKill && tracked.stopSignal.Load() == engine.SignalNumber(e.Actor.Attributes["signal"]) {
		r.recordStop(tracked.name, time.Unix(0, e.TimeNano))
	}
	tracked.wakeup.Send()
}

// wakeRunIn makes the run in a container, if there is one, inspect it again.
func (r *Manager) wakeRunIn(containerID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, tracked := range r.runs {
		if tracked.containerID.Load() == containerID {
			tracked.wakeup.Send()
		}
	}
}

// syncAll lists the containers of jobs and runs, adopts unknown runs, wakes every run's goroutine and reloads
// the jobs.
func (r *Manager) syncAll(ctx context.Context) error {
	containers, err := r.engine.ListByLabels(ctx, job.AnnotationJob)
	if err != nil {
		return err
	}
	var adopted []*jobRun
	var templateIDs []string
	r.mu.Lock()
	r.engineUnreachable = false
	for i := range containers {
		labels := containers[i].Labels
		switch {
		case !label.InNamespace(labels, r.namespace) || len(containers[i].Names) == 0:
		case labels[label.RunID] != "":
			name := containers[i].Names[0][1:]
			if r.runs[name] == nil {
				adopted = append(adopted, r.adoptRun(wire.LocalRun{
					Name:  name,
					ID:    labels[label.RunID],
					Job:   labels[label.JobName],
					State: wire.LocalRunPending,
				}))
			}
		case job.IsJob(labels) && labels[compose.LabelOneOff] != "True":
			templateIDs = append(templateIDs, containers[i].ID)
		}
	}
	for _, tracked := range r.runs {
		tracked.wakeup.Send()
	}
	r.mu.Unlock()
	for _, tracked := range adopted {
		select {
		case <-tracked.initialStateKnown:
		case <-time.After(engine.StartTimeout + 2*engine.RequestTimeout): // longer than a failed inspection and a listing
			return fmt.Errorf("timed out reading the state of run %s", tracked.name)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.loadJobs(ctx, templateIDs)
}

// loadJobs reads the jobs from the containers with the given IDs, and publishes the changes.
func (r *Manager) loadJobs(ctx context.Context, ids []string) error {
	templates := map[string]*Template{}
	for name, configuration := range r.configuredJobs {
		image, err := r.engine.InspectImageOr(ctx, configuration.Image, "")
		if err != nil {
			r.log.Warn("cannot inspect the image of a job", "job", name, "err", err)
		}
		templates[name] = templateFromSetting(name, configuration, image)
	}
	var found []*Template
	jobs := map[string]wire.LocalJob{} // to publish, by name
	if len(r.jobProblems) > 0 {
		jobs[job.SettingName] = wire.LocalJob{
			Name:      job.SettingName,
			Namespace: r.namespace,
			IsIgnored: true,
			Problems:  r.jobProblems,
		}
	}
	ignore := func(labels map[string]string, containerName, problem string) {
		name := label.ShortName(labels, containerName)
		jobs[name] = wire.LocalJob{
			Name:      name,
			Namespace: r.namespace,
			IsIgnored: true,
			Problems:  []string{"it is ignored: " + problem},
		}
	}
	var uninspectableIDs []string
	images := templateImages{}
	for _, id := range ids {
		c, err := r.inspectTemplate(ctx, id)
		var problems []string
		if err != nil {
			uninspectableIDs = append(uninspectableIDs, id)
			r.log.Warn("cannot inspect the container of a job", "container", engine.ShortID(id), "err", err)
			listed, listErr := r.engine.FindListed(ctx, id, job.AnnotationJob)
			if listErr != nil {
				return listErr
			}
			if listed == nil {
				continue
			}
			problems = []string{engine.InspectProblem(engine.ListedName(listed), err)}
			c = r.lastInspection(id)
			if c == nil {
				ignore(listed.Labels, engine.ListedName(listed), problems[0])
			}
		}
		if c == nil || compose.Read(engine.ToComposeInspection(c)).Kind == compose.Hook {
			continue
		}
		image, err := r.imageOf(ctx, c, images)
		if err != nil {
			r.log.Warn("cannot inspect the image of a job", "container", c.Name, "err", err)
		}
		t, err := TemplateFromContainer(c, image)
		if err != nil {
			r.log.Warn("container is not a valid job", "container", c.Name, "err", err)
			ignore(c.Config.Labels, strings.TrimPrefix(c.Name, "/"),
				fmt.Sprintf("%v; give it a valid name with the label %s", err, label.App))
			continue
		}
		t.Problems = append(t.Problems, problems...)
		if labelled := t.Configuration.DependsOn; len(labelled) > 0 || c.Config.Labels[compose.LabelProject] != "" {
			t.Configuration.DependsOn = r.agent.JobDependencies(ctx, c.Config.Labels, labelled)
			t.ComposeDependencies = t.Configuration.DependsOn[len(labelled):]
		}
		found = append(found, t)
	}
	r.uninspectableIDs = uninspectableIDs
	r.saveImages(images)
	named, err := r.agent.NameJobs(ctx, found)
	if err != nil {
		return err
	}
	for _, t := range named {
		templates[t.Name] = t
	}
	for name, t := range templates {
		published, err := t.toWire(r.namespace)
		if err != nil {
			return err
		}
		jobs[name] = *published
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobTemplates = templates
	// Deletions come first, so that no scaler sees a claim together with the job whose name is claimed.
	for _, published := range r.publishedState.Jobs() {
		if _, exists := jobs[published.Name]; !exists {
			r.publishedState.DeleteJob(published.Name)
		}
	}
	for _, published := range jobs {
		r.publishedState.PublishJob(published)
	}
	return nil
}

// lastInspection returns the container that has defined a job until now, or nil. A brief failure to inspect it must not
// remove the job and its schedules.
func (r *Manager) lastInspection(id string) *container.InspectResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.jobTemplates {
		if t.SourceContainer != nil && t.SourceContainer.ID == id {
			return t.SourceContainer
		}
	}
	return nil
}

// inspectTemplate inspects the container that defines a job. One that failed last time may hang again, and must not
// delay the events of every run at every sync.
func (r *Manager) inspectTemplate(ctx context.Context, id string) (*container.InspectResponse, error) {
	if !slices.Contains(r.uninspectableIDs, id) {
		return r.engine.InspectContainer(ctx, id)
	}
	ctx, cancel := context.WithTimeout(ctx, engine.MaxSyncStall)
	defer cancel()
	return r.engine.InspectContainer(ctx, id)
}
