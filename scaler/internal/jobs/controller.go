package jobs

import (
	"cmp"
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
	"uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// pollInterval is the longest time between two passes, in case a change notice from the queue is lost.
	// The functions that runs depend on are also kept awake at this interval.
	pollInterval = time.Second
	// idlePollInterval replaces pollInterval while there are no jobs or runs, since the queue then accepts no
	// runs.
	idlePollInterval = 30 * time.Second
	// epochWaitInterval is how often a new leader checks whether it has an epoch yet.
	epochWaitInterval = 100 * time.Millisecond
	// requestTimeout bounds one request to the queue or to the orchestrator.
	requestTimeout = 10 * time.Second
	// maxConcurrentRequests limits concurrent requests to the orchestrator.
	maxConcurrentRequests = 32
	// queuedRunsReadAhead is how many queued runs of a job are read beyond its concurrency limit.
	queuedRunsReadAhead = 100
)

// Queue is what jobs need of the queue.
type Queue interface {
	ListJobWork(ctx context.Context, request *wire.JobWorkRequest) (*wire.JobWorkResponse, error)
	ChangeJobs(ctx context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error)
}

// Options configures a Controller. All fields are required except SetDependencies, UnavailableReason and
// NamespacesTrustEachOther.
type Options struct {
	Runner orchestrator.Runner // nil if jobs cannot run here; UnavailableReason says why
	Queue  Queue
	// IsFunctionReady reports whether a function is ready for a job. An unknown function counts as ready.
	IsFunctionReady func(function, job string) bool
	// IsStartingOrHeldBack reports whether it is normal that a function is not ready, as during a start or a pause.
	IsStartingOrHeldBack func(function string) bool
	// ResolveDependencies returns the functions that a DependsOn list written in namespace refers to.
	ResolveDependencies func(namespace string, dependsOn []string) []string
	// CheckDependencies returns an error if the functions can never be ready at the same time.
	CheckDependencies func(functions []string) error
	// DependencyWarnings returns the warnings about a dependency, for Explain.
	DependencyWarnings func(function string) []string
	// Wake wakes functions. It is called repeatedly for as long as they are needed.
	Wake func(functions []string)
	// SetDependencies is told Plan.Dependencies in every pass, before a run begins. It must not block.
	SetDependencies func(map[string]string)
	// PublishedJobs, if not nil, returns the namespace of each job that has addresses in the function table.
	PublishedJobs func() map[string]string
	// PublishAddresses tells edges the addresses of a job's runs. An empty list withdraws them.
	PublishAddresses func(ctx context.Context, name, namespace string, runs []*wire.Replica) error
	// IsWithheld, if not nil, reports whether the jobs of a namespace must be neither published nor run at the moment.
	IsWithheld        func(namespace string) bool
	UnavailableReason string // message for callers, with a remedy
	// NamespacesTrustEachOther makes functions and runs of jobs internal callers of the jobs in every namespace.
	NamespacesTrustEachOther bool
	// NamespaceRules, if not nil, says what an operator's short name of a job means.
	NamespaceRules func() environment.Rules
	Log            *slog.Logger
}

// Controller starts and tracks job runs. On a standby scaler it only watches the orchestrator.
type Controller struct {
	Options
	cache        *orchestratorCache
	queueChanged notify.Signal
	lastPass     atomic.Pointer[reconcileResult]
	waitClock    waitClock // owned by Lead; it outlasts a term, which may end because the queue elects a leader
}

// New makes a controller.
func New(o Options) *Controller {
	if o.SetDependencies == nil {
		o.SetDependencies = func(map[string]string) {}
	}
	return &Controller{Options: o, cache: newOrchestratorCache(), queueChanged: notify.NewSignal()}
}

// NotifyQueueChanged signals that jobs or runs have changed in the queue. It never blocks.
func (c *Controller) NotifyQueueChanged() { c.queueChanged.Send() }

// Watch follows the orchestrator until ctx ends.
func (c *Controller) Watch(ctx context.Context) error {
	if c.Runner == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	return c.Runner.WatchRuns(ctx, c.cache)
}

// leaderTerm is the state of one period of leadership. Its goroutine owns all fields except those guarded by mu.
type leaderTerm struct {
	*Controller
	imageBackoffs         map[string]ImageBackoff
	sentJobsVersion       uint64 // the cache's jobsVersion that was last sent to the queue
	sentUnavailableReason string // the cache's unavailableReason that was last sent to the queue
	lastWaitReasons       map[string]string
	vanishedRuns          map[string]bool      // by name: started runs that the last pass has started again
	missingSince          map[string]time.Time // see PlanInput
	waits                 []*wire.JobWait      // as of the last pass, for the queue
	runSpecs              map[[16]byte]job.Run // of the runs in the queue's last response, by run ID
	knownDependencies     map[[16]byte]int     // by queued run: how many of its dependencies have existed at one time
	calendar              job.Calendar
	scheduleCursor        uint64                  // position of the last schedule read from the queue
	loadedUnixMs          int64                   // the clock at the last call of loadSchedules
	blockedInstants       map[[16]byte]time.Time  // due instants that could not start a run yet, by schedule ID
	publishedAddresses    map[string]runAddresses // last published, by job
	binding               *wire.JobBinding        // nil unless jobs belong to namespaces
	queueHasBinding       bool
	withheldJobs          []string // sorted
	requests              sync.WaitGroup
	requestSlots          chan struct{}

	mu          sync.Mutex
	inFlight    map[string]bool   // names of runs with a request under way
	startErrors map[string]string // by run name: why the last request to start it failed
}

func (c *Controller) newLeaderTerm() *leaderTerm {
	return &leaderTerm{
		Controller:        c,
		imageBackoffs:     map[string]ImageBackoff{},
		knownDependencies: map[[16]byte]int{},
		blockedInstants:   map[[16]byte]time.Time{},
		requestSlots:      make(chan struct{}, maxConcurrentRequests),
		inFlight:          map[string]bool{},
		startErrors:       map[string]string{},
	}
}

// Lead manages runs while this scaler is the leader, until ctx is done. epoch returns the fencing token of
// this term of leadership, or 0 until the term has been assigned one.
func (c *Controller) Lead(ctx context.Context, epoch func() uint64) {
	t := c.newLeaderTerm()
	defer t.requests.Wait()
	defer c.SetDependencies(nil)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-c.queueChanged:
		case <-c.cache.changed:
		}
		delay := epochWaitInterval
		if currentEpoch := epoch(); currentEpoch != 0 {
			nextDelay, err := t.reconcile(ctx, currentEpoch)
			switch {
			case err == nil:
				delay = nextDelay
			case ctx.Err() == nil:
				c.Log.Warn("job reconciliation failed; retrying", "err", err)
				delay = pollInterval
			}
		}
		timer.Reset(delay)
	}
}

// reconcile makes one pass over all jobs, runs and schedules, and returns the longest time to wait before the
// next.
func (t *leaderTerm) reconcile(ctx context.Context, epoch uint64) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	jobs, observedRuns, jobsVersion, synced := t.cache.snapshot()
	if t.Runner != nil && !synced {
		return pollInterval, t.reportUnavailable(ctx, epoch) // the first sync triggers another pass
	}
	t.qualifyRuns(observedRuns)
	if err := t.publishAddresses(ctx, jobs, observedRuns); err != nil {
		return 0, err
	}
	stoppingUntil := takeDeletedRuns(observedRuns)
	isWithheld := t.withhold(jobs, observedRuns)
	if err := t.syncJobs(ctx, epoch, jobs, jobsVersion); err != nil {
		return 0, err
	}
	if t.Runner == nil {
		return time.Minute, nil
	}
	input := PlanInput{
		Now:             time.Now(),
		Jobs:            map[string]job.Configuration{},
		ObservedRuns:    observedRuns,
		StoppingUntil:   stoppingUntil,
		IsFunctionReady: t.IsFunctionReady,
		ImageBackoffs:   t.imageBackoffs,
	}
	for name, configured := range jobs {
		input.Jobs[name] = configured.Configuration
	}
	work, err := t.Queue.ListJobWork(ctx, t.workRequest(input))
	if err != nil {
		return 0, fmt.Errorf("read runs from the queue: %w", err)
	}
	t.adoptBinding(work)
	work.Runs = slices.DeleteFunc(work.GetRuns(), func(run *wire.JobRun) bool { return isWithheld(run.GetJob()) })
	records, cachedSpecs := map[string]*wire.JobRun{}, t.runSpecs
	t.runSpecs = make(map[[16]byte]job.Run, len(work.GetRuns()))
	for _, run := range work.GetRuns() {
		decoded, err := decodeRun(run, cachedSpecs)
		if err != nil {
			t.Log.Error("skipping unreadable run in the queue", "job", run.GetJob(), "err", err)
			continue
		}
		if !decoded.SpecMissing {
			t.runSpecs[decoded.ID] = decoded.Spec
		}
		decoded.Spec.DependsOn = t.ResolveDependencies(jobs[decoded.Job].Namespace, decoded.Spec.DependsOn)
		if !decoded.HasBegun && len(decoded.Spec.DependsOn) > 0 {
			decoded.DependencyErr = cmp.Or(t.trackDependencies(decoded, jobs[decoded.Job]),
				t.CheckDependencies(decoded.Spec.DependsOn))
		}
		input.Runs = append(input.Runs, decoded)
		records[decoded.Name] = run
	}
	maps.DeleteFunc(t.knownDependencies, func(id [16]byte, _ int) bool {
		_, isListed := t.runSpecs[id]
		return !isListed
	})
	t.cache.keepCancelled(input.Runs)
	input.MissingSince = t.trackMissingRuns(input)
	plan := NewPlan(input)
	for function, name := range plan.Dependencies {
		plan.Dependencies[function] = t.listedName(jobs, name)
	}
	t.SetDependencies(plan.Dependencies)
	plan.startErrors = t.keepStartErrors(plan.ToRetryStart)
	t.waits = t.trackWaits(input, plan)
	t.logVanishedRuns(jobs, plan.ToRetryStart)
	if err := t.executePlan(ctx, epoch, plan, input, records); err != nil {
		return 0, err
	}
	if len(plan.FunctionsToWake) > 0 {
		t.Wake(plan.FunctionsToWake)
	}
	t.lastPass.Store(&reconcileResult{input: input, waitReasons: plan.WaitReasons, startErrors: plan.startErrors})
	t.logWaitReasons(plan.WaitReasons)
	now := time.Now()
	if t.loadSchedules(work, now) {
		return 0, nil
	}
	if err := t.fireDueSchedules(ctx, epoch, now); err != nil {
		return 0, fmt.Errorf("fire due schedules: %w", err)
	}
	interval := pollInterval
	if len(jobs)+len(observedRuns)+len(work.GetRuns()) == 0 {
		interval = idlePollInterval
	}
	delay := time.Until(notify.AlignedDeadline(interval))
	for _, at := range []time.Time{plan.ReplanAt, t.calendar.NextCheckAt()} {
		if !at.IsZero() {
			delay = max(0, min(delay, time.Until(at)))
		}
	}
	return delay, nil
}

// workRequest returns the request for the runs and schedules that a pass over input needs from the queue.
func (t *leaderTerm) workRequest(input PlanInput) *wire.JobWorkRequest {
	request := &wire.JobWorkRequest{
		Queued:         queuedRunsReadAhead,
		SchedulesAfter: t.scheduleCursor,
		KnowsBinding:   t.binding != nil,
		Waits:          t.waits,
	}
	for _, configuration := range input.Jobs {
		// NumberParallelJob is at most job.MaxParallelRuns, so the sum fits in a uint32.
		request.Queued = max(request.GetQueued(), uint32(configuration.NumberParallelJob+queuedRunsReadAhead))
	}
	// The queue returns the records of these runs even if they have ended.
	for _, run := range input.ObservedRuns {
		if id, err := uuid.Parse(run.ID); err == nil {
			request.ExistingRuns = append(request.ExistingRuns, id[:])
		}
	}
	for id := range t.runSpecs {
		request.CachedRuns = append(request.CachedRuns, id[:])
	}
	return request
}

// syncJobs tells the queue about changed jobs, and settles their claims. It removes those with a claim from jobs.
func (t *leaderTerm) syncJobs(
	ctx context.Context, epoch uint64, jobs map[string]orchestrator.Job, version uint64,
) error {
	pending := takePendingClaims(jobs)
	if t.sentJobsVersion == version && version != 0 {
		return nil
	}
	if err := t.sendConfigurations(ctx, epoch, jobs); err != nil {
		return err
	}
	if err := t.settleClaims(ctx, pending); err != nil {
		return err
	}
	for image, backoff := range t.imageBackoffs { // the change may be the repair
		backoff.RetryAt = time.Time{}
		t.imageBackoffs[image] = backoff
	}
	t.sentJobsVersion = max(version, 1)
	t.sentUnavailableReason = ""
	return nil
}

// reportUnavailable tells the queue why the orchestrator cannot run jobs, if it has given a reason.
func (t *leaderTerm) reportUnavailable(ctx context.Context, epoch uint64) error {
	reason := t.cache.currentUnavailableReason()
	if reason == "" || reason == t.sentUnavailableReason {
		return nil
	}
	configure := &wire.JobConfigure{Epoch: epoch, Unavailable: reason, IsolatesNamespaces: !t.NamespacesTrustEachOther}
	if _, err := t.applyChanges(ctx,
		&wire.JobChange{Change: &wire.JobChange_Configure{Configure: configure}}); err != nil {
		return fmt.Errorf("report jobs as unavailable: %w", err)
	}
	t.sentJobsVersion = 0
	t.sentUnavailableReason = reason
	return nil
}

// sendConfigurations sends the configurations of all jobs to the queue.
func (t *leaderTerm) sendConfigurations(ctx context.Context, epoch uint64, jobs map[string]orchestrator.Job) error {
	configure := &wire.JobConfigure{
		Epoch:              epoch,
		Unavailable:        t.UnavailableReason,
		IsolatesNamespaces: !t.NamespacesTrustEachOther,
		Namespaces:         t.jobScope(),
	}
	if scope := configure.GetNamespaces(); scope != nil {
		t.binding = extendBinding(t.binding, jobs, scope.GetOwn())
	}
	totalScheduleBytes := 0
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		configured := jobs[name]
		if t.binding != nil {
			name = job.StoredName(t.binding, name, configured.Namespace)
		}
		schedules, scheduleBytes, err := encodeSchedules(name, configured.Configuration.Schedules)
		if err != nil {
			return err
		}
		totalScheduleBytes += scheduleBytes
		if totalScheduleBytes > maxSchedulesBytes {
			schedules = nil
			t.Log.Error("job's schedules skipped: total size of all schedules exceeds the limit",
				"job", name, "bytes", totalScheduleBytes, "limit", maxSchedulesBytes)
		}
		configured.Configuration.Schedules = nil
		encoded, err := json.Marshal(configured.Configuration.WithoutEnvValues())
		if err != nil {
			return fmt.Errorf("encode the configuration of job %s: %w", name, err)
		}
		entry := &wire.JobConfiguration{
			Name:          name,
			Namespace:     configured.Namespace,
			Configuration: encoded,
			Problems:      configured.ConfigWarnings,
		}
		if rest := configure.GetNamespaces(); rest != nil && name != job.ShortName(name) {
			rest.Jobs = append(rest.Jobs, entry)
			rest.Schedules = append(rest.Schedules, schedules...)
		} else {
			configure.Jobs = append(configure.Jobs, entry)
			configure.Schedules = append(configure.Schedules, schedules...)
		}
		for _, problem := range configured.ConfigWarnings {
			t.Log.Warn("invalid job setting", "job", name, "problem", problem)
		}
	}
	if _, err := t.applyChanges(ctx,
		&wire.JobChange{Change: &wire.JobChange_Configure{Configure: configure}}); err != nil {
		return fmt.Errorf("send job configurations: %w", err)
	}
	return nil
}

// errLeadershipLost means that another scaler leads. The election will end this term.
var errLeadershipLost = errors.New("another scaler leads")

// applyChanges applies changes in the queue. If a run's state has changed in the meantime, the result of that
// change carries an error code, and the next pass sees the new state.
func (t *leaderTerm) applyChanges(ctx context.Context, changes ...*wire.JobChange) ([]*wire.OpResult, error) {
	var allResults []*wire.OpResult
	for batch := range slices.Chunk(changes, wire.MaxBatchOps/2) {
		results, err := t.Queue.ChangeJobs(ctx, batch)
		if err != nil {
			return nil, fmt.Errorf("change jobs in the queue: %w", err)
		}
		for _, result := range results {
			if result.GetCode() == wire.Code_CODE_STALE {
				return nil, errLeadershipLost
			}
		}
		allResults = append(allResults, results...)
	}
	return allResults, nil
}

// decodeRun converts the queue's record of a run. cachedSpecs supplies the specifications that the queue does
// not send again.
func decodeRun(run *wire.JobRun, cachedSpecs map[[16]byte]job.Run) (Run, error) {
	if len(run.GetId()) != len(uuid.UUID{}) {
		return Run{}, fmt.Errorf("decode run ID: it has %d bytes", len(run.GetId()))
	}
	id := uuid.UUID(run.GetId())
	decoded := Run{
		ID:              id,
		Name:            job.RunName(run.GetJob(), id),
		Job:             run.GetJob(),
		CancelRequested: run.GetCancel(),
		HasStarted:      run.GetBegunUnixMs() > 0,
		Attempts:        int(run.GetAttempts()),
		EndedAt:         time.UnixMilli(run.GetEndedUnixMs()),
	}
	decoded.HasEnded = run.GetState() > wire.JobRunState_JOB_RUN_STATE_BEGUN
	decoded.HasBegun = run.GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN
	// A RequestSeq means that the specification is stored separately and is not part of this response.
	if run.GetRequestSeq() > 0 {
		spec, known := cachedSpecs[id]
		decoded.Spec = spec
		decoded.SpecMissing = !known
		return decoded, nil
	}
	if err := json.Unmarshal(run.GetRequest(), &decoded.Spec); err != nil {
		return decoded, fmt.Errorf("decode run request: %w", err)
	}
	return decoded, nil
}

// logWaitReasons logs why each run is waiting, whenever the reason changes.
func (t *leaderTerm) logWaitReasons(waitReasons map[string]string) {
	for name, reason := range waitReasons {
		if t.lastWaitReasons[name] != reason {
			t.Log.Debug("run is waiting", "run", name, "reason", reason)
		}
	}
	t.lastWaitReasons = waitReasons
}

// trackMissingRuns returns PlanInput.MissingSince.
func (t *leaderTerm) trackMissingRuns(input PlanInput) map[string]time.Time {
	missingSince := map[string]time.Time{}
	for _, run := range input.Runs {
		if _, exists := input.ObservedRuns[run.Name]; !exists && run.HasStarted && !run.HasEnded {
			missingSince[run.Name] = cmp.Or(t.missingSince[run.Name], input.Now)
		}
	}
	t.missingSince = missingSince
	return missingSince
}

// logVanishedRuns warns once of each run that had started, and starts again because it was stopped or deleted.
func (t *leaderTerm) logVanishedRuns(jobs map[string]orchestrator.Job, missing []Run) {
	var suggest wire.Suggester
	if namespace := t.jobScope().GetOwn(); namespace != "" {
		suggest.Program = "slimfaas -n " + namespace
	}
	vanished := map[string]bool{}
	for _, run := range missing {
		vanished[run.Name] = run.HasStarted
		if run.HasStarted && !t.vanishedRuns[run.Name] {
			t.Log.Warn("a run was interrupted or deleted, and starts again because it has a retry left", "run", run.Name,
				"cancel_with", suggest.Line("jobs rm", t.listedName(jobs, run.Job), uuid.UUID(run.ID).String()))
		}
	}
	t.vanishedRuns = vanished
}
