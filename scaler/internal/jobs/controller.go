package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// pollInterval is the longest time between two passes, in case a change notice from the queue is lost.
	// The functions that runs depend on are also kept awake at this interval.
	pollInterval = time.Second
	// idlePollInterval replaces pollInterval while there are no jobs or runs, since the queue then accepts no
	// runs.
	idlePollInterval = 5 * time.Second
	// epochWaitInterval is how often a new leader checks whether it has an epoch yet.
	epochWaitInterval = 100 * time.Millisecond
	// requestTimeout bounds one request to the queue or to the orchestrator.
	requestTimeout = 10 * time.Second
	// maxRequests limits concurrent requests to the orchestrator.
	maxRequests = 32
	// queuedAhead is how many queued runs of a job are read beyond its concurrency limit.
	queuedAhead = 100
)

// Queue is what jobs need of the queue.
type Queue interface {
	JobWork(ctx context.Context, request *wire.JobWorkRequest) (*wire.JobWorkResponse, error)
	ChangeJobs(ctx context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error)
}

// Options configures a Controller. All fields are required except Unavailable and NamespacesTrustEachOther.
type Options struct {
	Runner orchestrator.Runner // nil if jobs cannot run here; Unavailable says why
	Queue  Queue
	// Ready reports whether a function is ready. An unknown function counts as ready.
	Ready func(function string) bool
	// Resolve returns the functions that a DependsOn list written in namespace refers to.
	Resolve func(namespace string, dependsOn []string) []string
	// Wake wakes functions. It is called repeatedly for as long as they are needed.
	Wake func(functions []string)
	// PublishAddresses tells edges the addresses of a job's runs. An empty list withdraws them.
	PublishAddresses func(ctx context.Context, name, namespace string, runs []*wire.Replica) error
	Unavailable      string // message for callers, with a remedy
	// NamespacesTrustEachOther makes functions and runs of jobs internal callers of the jobs in every namespace.
	NamespacesTrustEachOther bool
	Log                      *slog.Logger
}

// Controller starts and tracks job runs. On a standby scaler it only watches the orchestrator.
type Controller struct {
	Options
	view         *view
	queueChanged notify.Signal
	lastPass     atomic.Pointer[passResult]
}

// New makes a controller.
func New(o Options) *Controller {
	return &Controller{Options: o, view: newView(), queueChanged: notify.New()}
}

// Changed signals that jobs or runs have changed in the queue. It never blocks.
func (c *Controller) Changed() { c.queueChanged.Send() }

// Watch follows the orchestrator until ctx ends.
func (c *Controller) Watch(ctx context.Context) error {
	if c.Runner == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	return c.Runner.WatchRuns(ctx, c.view)
}

// term is the state of one period of leadership. Its goroutine owns all fields except those guarded by mu.
type term struct {
	*Controller
	images          map[string]ImageBackoff
	sentJobsVersion uint64 // the view.jobsVersion last sent to the queue
	sentUnavailable string // the view.unavailable last sent to the queue
	waiting         map[string]string
	runSpecs        map[[16]byte]job.Run // of the runs in the queue's last response, by run ID
	calendar        Calendar
	scheduleCursor  uint64                  // position of the last schedule read from the queue
	blockedInstants map[[16]byte]time.Time  // due instants that could not start a run yet, by schedule ID
	addresses       map[string]runAddresses // last published, by job
	requests        sync.WaitGroup
	slots           chan struct{}

	mu       sync.Mutex
	inFlight map[string]bool // names of runs with a request under way
}

// Lead manages runs until ctx is done. epoch returns the leader's epoch, or 0 until it publishes the function
// table.
func (c *Controller) Lead(ctx context.Context, epoch func() uint64) {
	t := &term{
		Controller: c, images: map[string]ImageBackoff{}, blockedInstants: map[[16]byte]time.Time{},
		addresses: map[string]runAddresses{}, slots: make(chan struct{}, maxRequests), inFlight: map[string]bool{},
	}
	defer t.requests.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-c.queueChanged:
		case <-c.view.changed:
		}
		pause := epochWaitInterval
		if current := epoch(); current != 0 {
			next, err := t.reconcile(ctx, current)
			switch {
			case err == nil:
				pause = next
			case ctx.Err() == nil:
				c.Log.Warn("job reconciliation failed; retrying", "err", err)
				pause = pollInterval
			}
		}
		timer.Reset(pause)
	}
}

// reconcile makes one pass over all jobs, runs and schedules, and returns the longest time to wait before the
// next.
func (t *term) reconcile(ctx context.Context, epoch uint64) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	jobs, seen, jobsVersion, synced := t.view.snapshot()
	if t.Runner != nil && !synced {
		return pollInterval, t.reportUnavailable(ctx, epoch) // the first sync triggers another pass
	}
	if err := t.publishAddresses(ctx, jobs, seen); err != nil {
		return 0, err
	}
	if t.sentJobsVersion != jobsVersion || jobsVersion == 0 {
		if err := t.sendConfigurations(ctx, epoch, jobs); err != nil {
			return 0, err
		}
		t.sentJobsVersion, t.sentUnavailable = max(jobsVersion, 1), ""
	}
	if t.Runner == nil {
		return time.Minute, nil
	}
	facts := Facts{Now: time.Now(), Jobs: map[string]job.Configuration{}, Seen: seen, Ready: t.Ready, Images: t.images}
	request := &wire.JobWorkRequest{Queued: queuedAhead, SchedulesAfter: t.scheduleCursor}
	for name, one := range jobs {
		facts.Jobs[name] = one.Configuration
		//nolint:gosec // at most job.MaxParallel
		request.Queued = max(request.GetQueued(), uint32(one.Configuration.NumberParallelJob+queuedAhead))
	}
	for _, run := range seen {
		if id, err := uuid.Parse(run.ID); err == nil {
			request.Also = append(request.Also, id[:])
		}
	}
	for id := range t.runSpecs {
		request.Read = append(request.Read, id[:])
	}
	work, err := t.Queue.JobWork(ctx, request)
	if err != nil {
		return 0, fmt.Errorf("read runs from the queue: %w", err)
	}
	records, before := map[string]*wire.JobRun{}, t.runSpecs
	t.runSpecs = make(map[[16]byte]job.Run, len(work.GetRuns()))
	for _, run := range work.GetRuns() {
		one, err := decodeRun(run, before)
		if err != nil {
			t.Log.Error("skipping unreadable run in the queue", "job", run.GetJob(), "err", err)
			continue
		}
		if !one.SpecMissing {
			t.runSpecs[one.ID] = one.Spec
		}
		one.Spec.DependsOn = t.Resolve(jobs[one.Job].Namespace, one.Spec.DependsOn)
		facts.Runs = append(facts.Runs, one)
		records[one.Name] = run
	}
	plan := NewPlan(facts)
	if err := t.executePlan(ctx, epoch, plan, facts, records); err != nil {
		return 0, err
	}
	if len(plan.Wake) > 0 {
		t.Wake(plan.Wake)
	}
	t.lastPass.Store(&passResult{facts: facts, waiting: plan.Waiting})
	t.logWaitReasons(plan.Waiting)
	if t.loadSchedules(work) {
		return 0, nil
	}
	if err := t.fireDueSchedules(ctx, epoch); err != nil {
		return 0, fmt.Errorf("fire due schedules: %w", err)
	}
	interval := pollInterval
	if len(jobs)+len(seen)+len(work.GetRuns()) == 0 {
		interval = idlePollInterval
	}
	pause := time.Until(notify.AlignedDeadline(interval))
	for _, at := range []time.Time{plan.Next, t.calendar.Next()} {
		if !at.IsZero() {
			pause = max(0, min(pause, time.Until(at)))
		}
	}
	return pause, nil
}

// reportUnavailable tells the queue why the orchestrator cannot run jobs, if it has given a reason.
func (t *term) reportUnavailable(ctx context.Context, epoch uint64) error {
	reason := t.view.unavailable()
	if reason == "" || reason == t.sentUnavailable {
		return nil
	}
	setup := &wire.JobConfigure{Epoch: epoch, Unavailable: reason, NamespacesApart: !t.NamespacesTrustEachOther}
	if _, err := t.applyChanges(ctx, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}}); err != nil {
		return fmt.Errorf("report jobs as unavailable: %w", err)
	}
	t.sentJobsVersion, t.sentUnavailable = 0, reason
	return nil
}

// sendConfigurations sends the configurations of all jobs to the queue.
func (t *term) sendConfigurations(ctx context.Context, epoch uint64, jobs map[string]orchestrator.Job) error {
	setup := &wire.JobConfigure{Epoch: epoch, Unavailable: t.Unavailable, NamespacesApart: !t.NamespacesTrustEachOther}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		one := jobs[name]
		schedules, bytes, err := encodeSchedules(name, one.Configuration.Schedules)
		if err != nil {
			return err
		}
		size += bytes
		if size <= maxSchedulesBytes {
			setup.Schedules = append(setup.Schedules, schedules...)
		} else {
			t.Log.Error("job's schedules skipped: total size of all schedules exceeds the limit",
				"job", name, "bytes", size, "limit", maxSchedulesBytes)
		}
		one.Configuration.Schedules = nil
		text, err := json.Marshal(one.Configuration.WithoutValues())
		if err != nil {
			return fmt.Errorf("encode the configuration of job %s: %w", name, err)
		}
		setup.Jobs = append(setup.Jobs, &wire.JobConfiguration{
			Name: name, Namespace: one.Namespace, Configuration: text, Problems: one.Problems,
		})
		for _, problem := range one.Problems {
			t.Log.Warn("invalid job setting", "job", name, "problem", problem)
		}
	}
	if _, err := t.applyChanges(ctx, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}}); err != nil {
		return fmt.Errorf("send job configurations: %w", err)
	}
	return nil
}

// errDeposed means that another scaler leads. The election will end this term.
var errDeposed = errors.New("another scaler leads")

// applyChanges applies changes in the queue. A change is rejected in its result if the run's state has
// changed meanwhile, which the next pass sees.
func (t *term) applyChanges(ctx context.Context, changes ...*wire.JobChange) ([]*wire.OpResult, error) {
	var all []*wire.OpResult
	for batch := range slices.Chunk(changes, wire.MaxBatchOps/2) {
		results, err := t.Queue.ChangeJobs(ctx, batch)
		if err != nil {
			return nil, fmt.Errorf("change jobs in the queue: %w", err)
		}
		for _, result := range results {
			if result.GetCode() == wire.Code_CODE_STALE {
				return nil, errDeposed
			}
		}
		all = append(all, results...)
	}
	return all, nil
}

// decodeRun converts the queue's record of a run. specs supplies the specifications that the queue does not
// send again.
func decodeRun(run *wire.JobRun, specs map[[16]byte]job.Run) (Run, error) {
	id, err := uuid.FromBytes(run.GetId())
	if err != nil {
		return Run{}, fmt.Errorf("decode run ID: %w", err)
	}
	one := Run{
		ID: id, Name: job.RunName(run.GetJob(), id), Job: run.GetJob(), Cancel: run.GetCancel(),
		EndedAt: time.UnixMilli(run.GetEndedUnixMs()),
	}
	one.Ended = run.GetState() > wire.JobRunState_JOB_RUN_STATE_BEGUN
	one.Begun = run.GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN
	if run.GetRequestSeq() > 0 {
		spec, known := specs[id]
		one.Spec, one.SpecMissing = spec, !known
		return one, nil
	}
	if err := json.Unmarshal(run.GetRequest(), &one.Spec); err != nil {
		return one, fmt.Errorf("decode run request: %w", err)
	}
	return one, nil
}

// logWaitReasons logs why each run is waiting, whenever the reason changes.
func (t *term) logWaitReasons(waiting map[string]string) {
	for name, reason := range waiting {
		if t.waiting[name] != reason {
			t.Log.Debug("run is waiting", "run", name, "reason", reason)
		}
	}
	t.waiting = waiting
}
