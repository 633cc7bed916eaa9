package controller

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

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
// lock's token. valid reports whether the lock is still held, and is checked before every side effect.
func (c *Controller) Lead(ctx context.Context, token uint64, valid func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	t := &term{
		Controller: c, holdsLock: valid, began: time.Now(), states: map[string]*functionState{},
		savedActivity: map[string]time.Time{}, latestActivity: map[string]time.Time{}, results: make(chan taskResult),
	}
	defer t.tasks.Wait()
	defer cancel()

	reader := newQueuePoller(c.Queue, c.Log)
	t.tasks.Go(func() { reader.run(ctx, c.factsChanged) })
	t.tasks.Go(func() { t.pollDemand(ctx) })

	changed := make(chan struct{}, 1)
	c.Workloads.Notify(changed)
	defer c.Workloads.StopNotify(changed)
	if !t.waitForSync(ctx, changed) {
		return ctx.Err()
	}
	t.epoch = t.chooseEpoch(ctx, token)
	if ctx.Err() != nil || !valid() {
		return context.Cause(ctx)
	}
	c.Publisher.Begin(t.epoch)
	defer c.Publisher.End()
	defer c.Workloads.StopWorkerChanges()
	defer c.epoch.Store(0)
	defer c.metrics.Store(nil)
	c.Log.Info("publishing the function table", "epoch", t.epoch)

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
func (t *term) waitForEvent(
	ctx context.Context, next time.Time, timer *time.Timer, digest, save <-chan time.Time, changed <-chan struct{},
	reader *queuePoller,
) bool {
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
			notify.Pause(ctx, time.Until(notify.AlignedDeadline(demandInterval)))
			continue
		}
		select {
		case <-t.MayHaveDemand:
		case <-time.After(time.Until(notify.AlignedDeadline(idleDemandInterval))):
		case <-ctx.Done():
		}
	}
}
