package controller

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// leaderTerm is one period of leadership. All fields belong to the goroutine that runs Lead.
type leaderTerm struct {
	*Controller
	holdsLock        func() bool
	epoch            uint64
	startedAt        time.Time
	queueState       queueState
	lastWorkloads    *workload.Snapshot // as of the last pass
	states           map[string]*functionState
	savedActivity    map[string]time.Time // last activity stored in the queue, by function
	activityToSave   map[string]time.Time // last activity observed, by function; see unsavedActivity
	results          chan taskResult
	requestsInFlight int       // to the orchestrator
	scaleUps         []scaleUp // collected during the current pass
	tasks            sync.WaitGroup
	resignErr        error

	// lastWorkerSpec is the last specification published for a function whose workers (processes that connect
	// to an edge to serve it) have all disconnected. Records with an equal specification share its memory.
	lastWorkerSpec []byte

	idleChecksInFlight int
	loadRequestedAt    time.Time // see requestMissingLoadReports

	inheritedKeepAwake bool // the previous leader kept every function awake
	followsLeader      bool // an earlier leader has published a function table

	inheritedStops map[string]*wire.FunctionRecord // the previous leader's records that have an OperatorStop
	// inheritedJobs holds the previous leader's records of job runs.
	inheritedJobs []*wire.FunctionRecord

	groups    decide.Groups
	followers map[string]*followerGroup // by namespace

	publishedServices []orchestrator.ServiceStatus
	// publishedEnvironments is what the orchestrator listed in the last pass.
	publishedEnvironments map[string]*orchestrator.Environment
	// unassignedAddressesSyncedAt is when syncUnassignedAddresses last updated its record.
	unassignedAddressesSyncedAt time.Time
	// unassignedPods is what it has listed then. packedUnassignedPods saves sorting them again in an idle cluster.
	unassignedPods       []string
	packedUnassignedPods [][]byte
}

// Lead leads until ctx ends, or until another leader has contacted the orchestrator. fencingToken comes from
// the leader lock. holdsLock reports whether that lock is still held, and is checked before every side
// effect.
func (c *Controller) Lead(ctx context.Context, fencingToken uint64, holdsLock func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	t := &leaderTerm{
		Controller:     c,
		holdsLock:      holdsLock,
		startedAt:      time.Now(),
		states:         map[string]*functionState{},
		savedActivity:  map[string]time.Time{},
		activityToSave: map[string]time.Time{},
		followers:      map[string]*followerGroup{},
		results:        make(chan taskResult),
	}
	defer t.tasks.Wait()
	defer cancel()

	poller := newQueuePoller(c.Queue, c.Log)
	t.tasks.Go(func() { poller.run(ctx, c.queueStateChanged) })
	t.tasks.Go(func() { t.pollDemand(ctx) })

	workloadsChanged := make(chan struct{}, 1)
	c.Workloads.NotifyOnChange(workloadsChanged)
	defer c.Workloads.StopNotify(workloadsChanged)
	if !t.waitForSync(ctx, workloadsChanged) {
		return ctx.Err()
	}
	t.epoch = t.chooseEpoch(ctx, fencingToken)
	if ctx.Err() != nil || !holdsLock() {
		return context.Cause(ctx)
	}
	c.Publisher.BeginTerm(t.epoch)
	defer c.Publisher.EndTerm()
	c.Publisher.InheritJobs(time.Now(), t.inheritedJobs)
	defer c.Workloads.StopTrackingWorkerChanges()
	defer c.epoch.Store(0)
	defer c.metrics.Store(nil)
	defer c.followerDecisions.Store(nil)
	c.Log.Info("publishing the function table", "epoch", t.epoch)

	t.runLoop(ctx, workloadsChanged, poller)
	// Active functions must not look idle to the next leader. flushActivity has its own timeout.
	t.flushActivity(context.WithoutCancel(ctx))
	if t.resignErr != nil {
		return t.resignErr
	}
	return context.Cause(ctx)
}

// runLoop runs a reconcile pass after each event.
func (t *leaderTerm) runLoop(ctx context.Context, workloadsChanged <-chan struct{}, poller *queuePoller) {
	digestTicker := notify.NewTicker(wire.DigestInterval)
	defer digestTicker.Stop()
	saveTicker := notify.NewTicker(activitySaveInterval)
	defer saveTicker.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	isFirstPass := true
	for {
		passStartedAt := time.Now()
		nextPassAt, refreshQueueState := t.reconcile(ctx, passStartedAt, isFirstPass)
		elapsed := time.Since(passStartedAt)
		t.totals.Passes++
		t.totals.TotalPassTime += elapsed
		t.totals.LongestPass = max(t.totals.LongestPass, elapsed)
		if isFirstPass {
			isFirstPass = false
			t.Controller.epoch.Store(t.epoch)
			t.publishDigest()
		}
		if refreshQueueState {
			poller.refreshRequested.Send()
		}
		if t.resignErr != nil {
			return
		}
		if t.throttle(ctx, min(4*time.Since(passStartedAt), maxPassDelay), workloadsChanged) {
			nextPassAt = passStartedAt // reconcile again at once
		}
		if deadline := passStartedAt.Add(2 * wire.DigestInterval); nextPassAt.IsZero() || nextPassAt.After(deadline) {
			nextPassAt = deadline // the digest ticker triggers a pass before then
		}
		timer.Reset(max(time.Until(nextPassAt), time.Millisecond))
		if !t.waitForEvent(ctx, nextPassAt, timer, digestTicker.C, saveTicker.C, workloadsChanged, poller) {
			return
		}
	}
}

// waitForEvent waits for a reason to reconcile and applies the event to the term's state. It returns false
// when ctx is done.
func (t *leaderTerm) waitForEvent(
	ctx context.Context, nextPassAt time.Time, timer *time.Timer, digestTicks, saveTicks <-chan time.Time,
	workloadsChanged <-chan struct{},
	poller *queuePoller,
) bool {
	busEvents := t.demandChanged
	for {
		select {
		case <-ctx.Done():
			return false
		case <-busEvents:
			busEvents = nil
			timer.Reset(max(min(time.Until(nextPassAt), t.debounce()), time.Millisecond))
			continue
		case <-workloadsChanged:
		case <-timer.C:
		case <-digestTicks:
			t.publishDigest()
			t.Publisher.PruneDeletions(time.Now(), wire.DeletionRetention)
			t.NotifyDemandChanged() // the periodic reports are due now too, and share the pass
			continue
		case <-saveTicks:
			t.saveActivityAsync(ctx)
		case snapshot := <-poller.snapshots:
			t.applySnapshot(snapshot)
		case result := <-t.results:
			t.handleResult(result)
			t.handlePendingResults()
		case task := <-t.leaderTasks:
			t.runLeaderTasks(ctx, task)
			return true
		}
		t.runLeaderTasks(ctx) // do not let other events starve waiting tasks
		return true
	}
}

// throttle sleeps for delay after an expensive pass, so that the leader does not monopolize the CPU. Replica
// changes are cheap to publish and still go out immediately. It reports whether there were any.
func (t *leaderTerm) throttle(
	ctx context.Context, delay time.Duration, workloadsChanged <-chan struct{},
) (replicasChanged bool) {
	const minDelay = 5 * time.Millisecond
	if delay < minDelay {
		return false
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return replicasChanged
		case <-workloadsChanged:
			replicasChanged = true
			t.publishReplicaChanges()
		}
	}
}

// waitForSync waits for the orchestrator's first complete list of workloads. It returns false if ctx is done
// first.
func (t *leaderTerm) waitForSync(ctx context.Context, workloadsChanged <-chan struct{}) bool {
	for !t.Workloads.Snapshot().Synced {
		select {
		case <-ctx.Done():
			return false
		case <-workloadsChanged:
		}
	}
	return true
}

// chooseEpoch returns the number of this term of leadership, which is above fencingToken and every epoch that
// other programs report. If an earlier leader published a function table, it also inherits state from that
// table.
func (t *leaderTerm) chooseEpoch(ctx context.Context, fencingToken uint64) uint64 {
	highestEpoch, tableExists := max(fencingToken, t.lastEpoch), false
	responses, err := t.Bus.RequestMany(ctx, wire.SubjectDigestRequest, &wire.TableAsk{Scaler: t.Name},
		digestRequestTimeout)
	if err != nil {
		t.Log.Warn("cannot request table digests from other programs", "err", err)
	}
	for _, response := range responses {
		var digest wire.TableDigest
		if err := proto.Unmarshal(response, &digest); err == nil {
			highestEpoch = max(highestEpoch, digest.GetVersion().GetEpoch())
			tableExists = tableExists || digest.GetVersion().GetEpoch() > 0
		}
	}
	t.followsLeader = tableExists || t.lastEpoch > 0
	if tableExists {
		t.inheritFromTable(ctx)
	}
	t.lastEpoch = highestEpoch + 1
	return t.lastEpoch
}

// pollDemand polls the queue for the async call counts of all functions. Changes come over the bus, and
// polling makes up for lost messages.
func (t *leaderTerm) pollDemand(ctx context.Context) {
	for ctx.Err() == nil {
		requestedAt := time.Now()
		requestCtx, cancel := context.WithTimeout(ctx, queueTimeout)
		report, err := t.Queue.Demand(requestCtx)
		cancel()
		if err != nil {
			notify.Sleep(ctx, demandInterval/2)
			continue
		}
		if t.QueueDemand.ApplySnapshot(requestedAt, time.Now(), report) {
			t.NotifyDemandChanged()
		}
		if t.MayHaveQueuedCalls == nil || len(report.GetFunctions()) > 0 {
			notify.Sleep(ctx, time.Until(notify.AlignedDeadline(demandInterval)))
			continue
		}
		select {
		case <-t.MayHaveQueuedCalls:
		case <-time.After(time.Until(notify.AlignedDeadline(idleDemandInterval))):
		case <-ctx.Done():
		}
	}
}
