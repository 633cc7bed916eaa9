// Package controller does the work of the leading scaler: it publishes the function table and carries out the
// decisions of package decide.
//
// A term is one period of leadership, identified by an epoch that is higher than all earlier ones. During a
// term a single goroutine owns all state and runs reconcile passes over all functions. Blocking work runs in
// the background and reports back to it. A hold is a reason why no function may scale down, such as a missing
// load report. A victim is a replica that was chosen to stop.
package controller

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// newLeaderHold is how long a new leader waits before it scales anything down.
	newLeaderHold = 5 * time.Second
	// tableAskWindow is how long the leader collects responses when it asks the other programs for their
	// table digests.
	tableAskWindow = 300 * time.Millisecond
	// queueStateInterval is how often the queue's state is polled, in case a change notice was lost.
	queueStateInterval = 5 * time.Second
	// demandInterval is how often the queue's demand is polled. Without the bus, it is how late a queued call
	// wakes its function, and makes up most of the 2 s delay allowed in that case (TestChaosB1BusGone).
	demandInterval = time.Second
	// idleDemandInterval replaces demandInterval while heartbeats report an empty queue.
	idleDemandInterval = 10 * time.Second
	// queueTimeout bounds one request to the queue.
	queueTimeout = 2 * time.Second
	// maxQueueStateAge is the age of the queue's state beyond which nothing scales down.
	maxQueueStateAge = 15 * time.Second
	// activitySaveInterval is how often activity is saved in the queue.
	activitySaveInterval = 5 * time.Second
	// holdRecheckInterval is how often the leader rechecks what prevents a shrink. Events announce most such
	// changes, but a few depend on time.
	holdRecheckInterval = 250 * time.Millisecond
	// busDebounce is how long bus messages are collected so that they share a reconcile pass. The delay also
	// leaves the CPU to the waker and the orchestrator when a sleeping function is called.
	busDebounce = 20 * time.Millisecond
	// maxInitialAnnouncements is the maximum number of records that a new leader announces individually. With
	// more, the receivers fetch the whole table.
	maxInitialAnnouncements = 1000
	// maxPassDelay limits the pause after a costly reconcile pass. At most a fifth of the time is spent
	// in passes (10,000 functions take 20 ms). Wakes do not wait for the pause.
	maxPassDelay = 100 * time.Millisecond
)

// Bus is what a leader needs of the bus.
type Bus interface {
	// Publish sends a message to all subscribers. The next digest makes up for a lost message.
	Publish(subject string, message proto.Message) error
	// RequestMany gathers answers for a while.
	RequestMany(ctx context.Context, subject string, message proto.Message, wait time.Duration) ([][]byte, error)
}

// Queue is what a leader needs of the queue.
type Queue interface {
	// Do carries out one operation.
	Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error)
	// Facts reads sessions, history and overrides, linearizably.
	Facts(ctx context.Context) (*wire.FactsResponse, error)
	// Demand reads the call counts of all functions from the queue's leader.
	Demand(ctx context.Context) (*wire.DemandReport, error)
}

// Waker scales functions up from zero.
type Waker interface {
	// Raise asks for a function to be woken, and never blocks.
	Raise(function string)
	// LastWakes returns the time of each function's last wake request.
	LastWakes() map[string]time.Time
	// Refusals returns, by function, the error with which the orchestrator refused a wake.
	Refusals() map[string]error
}

// Triggers evaluates the functions' metric queries.
type Triggers interface {
	// Readings returns the newest values of a function's triggers, in their order, and never
	// blocks.
	Readings(now time.Time, function string, rules *function.Scale) []scale.Reading
}

// Options configure a Controller. All are required but MayHaveDemand.
type Options struct {
	Name         string // of this scaler
	Orchestrator orchestrator.Orchestrator
	Workloads    *workload.Set
	Loads        *demand.Loads
	Demand       *demand.Queue
	Publisher    *publisher.Publisher
	Bus          Bus
	Queue        Queue
	Waker        Waker
	Triggers     Triggers
	// MayHaveDemand is signalled every demandInterval unless the queue is known to be empty. If it is nil,
	// demand is always polled at that interval.
	MayHaveDemand <-chan struct{}
	// Table reads the function table from a queue node.
	Table func(ctx context.Context, since *wire.Version) iter.Seq2[*wire.PullResponse, error]
	Log   *slog.Logger
	// IdleDrain and ShrinkDrain are how long a drain waits for edges and open work before going on
	// regardless. IdleDrain is for a function that goes to sleep, where open work cancels the drain
	// anyway. ShrinkDrain is for a shrink that an operator asked for.
	IdleDrain   time.Duration
	ShrinkDrain time.Duration
	// VanishedBlocks is how long an edge that vanished without notice prevents shrinking.
	VanishedBlocks time.Duration
}

// Controller acts as the leader for one term at a time. It is safe for concurrent use.
type Controller struct {
	Options
	changed      notify.Signal // load, demand or a wake arrived on the bus
	factsChanged notify.Signal // the queue's state changed
	epoch        atomic.Uint64 // of the current term; 0 if not leading
	lastEpoch    uint64        // highest epoch of any term of this process
	started      time.Time     // of this process
	termCalls    chan termCall
	metrics      atomic.Pointer[[]FunctionMetrics]
	counters     counters
}

type counters struct {
	scaled, cancelled, drained, failed       atomic.Uint64
	passes, totalPassNanos, longestPassNanos atomic.Uint64 // reconcile passes: count, total time and longest time, in ns
}

func (c *counters) recordPass(took time.Duration) {
	ns := uint64(max(took, 0)) //nolint:gosec // not negative
	c.passes.Add(1)
	c.totalPassNanos.Add(ns)
	for old := c.longestPassNanos.Load(); ns > old && !c.longestPassNanos.CompareAndSwap(old, ns); old = c.longestPassNanos.Load() {
	}
}

// New makes a controller without a term.
func New(options Options) *Controller {
	return &Controller{
		Options: options, changed: notify.New(), factsChanged: notify.New(), termCalls: make(chan termCall), started: time.Now(),
	}
}

// Changed signals a new load report, demand report or wake. It never blocks. The leader reacts within
// busDebounce.
func (l *Controller) Changed() { l.changed.Send() }

// FactsChanged signals that the queue's sessions or overrides have changed. It never blocks.
func (l *Controller) FactsChanged() { l.factsChanged.Send() }

// Epoch returns the current term's epoch, or 0 if this scaler is not publishing the table.
func (l *Controller) Epoch() uint64 { return l.epoch.Load() }

// term is a period of leadership. All fields belong to the term's goroutine.
type term struct {
	*Controller
	holdsLock        func() bool
	epoch            uint64
	began            time.Time
	queueState       queueState
	view             *workload.View // as of the last pass
	states           map[string]*functionState
	savedActivity    map[string]time.Time // last activity stored in the queue, by function
	latestActivity   map[string]time.Time // last activity observed, by function
	results          chan taskResult
	requestsInFlight int       // to the orchestrator
	scaleUps         []scaleUp // collected during the current pass
	tasks            sync.WaitGroup
	resignErr        error

	// workerSpec is the last specification published for a function without connected workers. Records with
	// an equal specification share its memory.
	workerSpec []byte

	followsKeepAwake bool // the previous leader kept every function awake
}

// Lead leads until ctx ends, or until another leader has contacted the orchestrator. token is the
// lock's token. valid says whether the lock is still held, and is asked before every effect.
func (l *Controller) Lead(ctx context.Context, token uint64, valid func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	t := &term{
		Controller: l, holdsLock: valid, began: time.Now(), states: map[string]*functionState{},
		savedActivity: map[string]time.Time{}, latestActivity: map[string]time.Time{}, results: make(chan taskResult),
	}
	defer t.tasks.Wait()
	defer cancel()

	reader := newQueuePoller(l.Queue, l.Log)
	t.tasks.Go(func() { reader.run(ctx, l.factsChanged) })
	t.tasks.Go(func() { t.pollDemand(ctx) })

	changed := make(chan struct{}, 1)
	l.Workloads.Notify(changed)
	defer l.Workloads.StopNotify(changed)
	if !t.waitForSync(ctx, changed) {
		return ctx.Err()
	}
	t.epoch = t.chooseEpoch(ctx, token)
	if ctx.Err() != nil || !valid() {
		return context.Cause(ctx)
	}
	l.Publisher.Begin(t.epoch)
	defer l.Publisher.End()
	defer l.Workloads.StopWorkerChanges()
	defer l.epoch.Store(0)
	defer l.metrics.Store(nil)
	l.Log.Info("publishing the function table", "epoch", t.epoch)

	t.runLoop(ctx, changed, reader)
	// Active functions must not look idle to the next leader. flushActivity has its own timeout.
	t.flushActivity(context.WithoutCancel(ctx), time.Now())
	if t.resignErr != nil {
		return t.resignErr
	}
	return context.Cause(ctx)
}

// runLoop runs a reconcile pass after each event.
func (t *term) runLoop(ctx context.Context, changed <-chan struct{}, reader *queuePoller) {
	digest := notify.NewTicker(wire.DigestEvery)
	defer digest.Stop()
	save := notify.NewTicker(activitySaveInterval)
	defer save.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	first := true
	for {
		began := time.Now()
		next, reread := t.reconcile(ctx, began, first)
		t.counters.recordPass(time.Since(began))
		if first {
			first = false
			t.Controller.epoch.Store(t.epoch)
			t.publishDigest()
		}
		if reread {
			reader.refresh.Send()
		}
		if t.resignErr != nil {
			return
		}
		if t.throttle(ctx, min(4*time.Since(began), maxPassDelay), changed) {
			next = began // reconcile again at once
		}
		if latest := began.Add(2 * wire.DigestEvery); next.IsZero() || next.After(latest) {
			next = latest // the digest ticker triggers a pass before then
		}
		timer.Reset(max(time.Until(next), time.Millisecond))
		if !t.waitForEvent(ctx, next, timer, digest.C, save.C, changed, reader) {
			return
		}
	}
}

// waitForEvent waits for a reason to reconcile and applies the event to the term's state. It returns false
// when ctx is done.
func (t *term) waitForEvent(ctx context.Context, next time.Time, timer *time.Timer, digest, save <-chan time.Time, changed <-chan struct{}, reader *queuePoller) bool {
	busEvents := t.changed
	for {
		select {
		case <-ctx.Done():
			return false
		case <-busEvents:
			busEvents = nil
			timer.Reset(max(min(time.Until(next), busDebounce), time.Millisecond))
			continue
		case <-changed:
		case <-timer.C:
		case <-digest:
			t.publishDigest()
			t.Publisher.PruneDeletions(time.Now(), wire.DeletionKept)
		case <-save:
			t.saveActivityAsync(ctx)
		case snapshot := <-reader.snapshots:
			t.applySnapshot(snapshot)
		case done := <-t.results:
			t.handleResult(done)
			t.handleReadyResults()
		case call := <-t.termCalls:
			t.runCalls(ctx, call)
			return true
		}
		t.runCalls(ctx) // do not let other events starve waiting calls
		return true
	}
}

// throttle sleeps for d after an expensive pass, so that the leader does not monopolize the CPU. Replica
// changes are cheap to publish and still go out immediately. It reports whether there were any.
func (t *term) throttle(ctx context.Context, d time.Duration, changed <-chan struct{}) (replicasChanged bool) {
	const minDelay = 5 * time.Millisecond
	if d < minDelay {
		return false
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return replicasChanged
		case <-changed:
			replicasChanged = true
			t.publishReplicaChanges()
		}
	}
}

// waitForSync waits for the first complete view of the orchestrator. It returns false if ctx is done first.
func (t *term) waitForSync(ctx context.Context, changed <-chan struct{}) bool {
	for !t.Workloads.View().Synced {
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
	return true
}

// chooseEpoch returns an epoch above the lock's token and every epoch that other programs report. If an
// earlier leader published a table, it also inherits state from that table.
func (t *term) chooseEpoch(ctx context.Context, token uint64) uint64 {
	seen, tableExists := max(token, t.lastEpoch), false
	responses, err := t.Bus.RequestMany(ctx, wire.SubjectTableAsk, &wire.TableAsk{Scaler: t.Name}, tableAskWindow)
	if err != nil {
		t.Log.Warn("cannot request table digests from other programs", "err", err)
	}
	for _, response := range responses {
		var digest wire.TableDigest
		if err := proto.Unmarshal(response, &digest); err == nil {
			seen = max(seen, digest.GetVersion().GetEpoch())
			tableExists = tableExists || digest.GetVersion().GetEpoch() > 0
		}
	}
	if tableExists {
		t.inheritFromTable(ctx)
	}
	t.lastEpoch = seen + 1
	return t.lastEpoch
}

func (t *term) publishDigest() {
	if digest := t.Publisher.Digest(); digest != nil && t.holdsLock() {
		t.publish(wire.SubjectDigest, digest)
	}
}

func (t *term) publish(subject string, message proto.Message) {
	if err := t.Bus.Publish(subject, message); err != nil {
		t.Log.Debug("publish failed; the next digest will repair it", "subject", subject, "err", err)
	}
}

// announceRecord publishes a record's new version, and includes the record if it fits in the message.
func (t *term) announceRecord(record *wire.FunctionRecord) {
	message := &wire.RecordAnnouncement{Name: record.GetName(), Version: record.GetVersion()}
	if proto.Size(record) <= wire.MaxInlineRecord {
		message.Record = record
	}
	t.publish(wire.SubjectRecord, message)
}

// pollDemand polls the queue's whole demand. Changes come over the bus, and polling makes up for
// lost messages.
func (t *term) pollDemand(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		requestCtx, cancel := context.WithTimeout(ctx, queueTimeout)
		report, err := t.Queue.Demand(requestCtx)
		cancel()
		if err != nil {
			notify.Pause(ctx, demandInterval/2)
			continue
		}
		if t.Demand.ApplySnapshot(began, time.Now(), report) {
			t.Changed()
		}
		if t.MayHaveDemand == nil || len(report.GetFunctions()) > 0 {
			notify.Pause(ctx, time.Until(notify.Due(demandInterval)))
			continue
		}
		select {
		case <-t.MayHaveDemand:
		case <-time.After(time.Until(notify.Due(idleDemandInterval))):
		case <-ctx.Done():
		}
	}
}
