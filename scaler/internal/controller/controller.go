// Package controller does the work of the leading scaler: it publishes the function table, and carries out what package decide
// decides. In each term one goroutine owns all of its state. Everything that may block runs beside it and reports back.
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
	// newLeaderHold is how long a new leader shrinks nothing.
	newLeaderHold = 5 * time.Second
	// askFor is how long a new leader gathers answers about the tables that others have.
	askFor = 300 * time.Millisecond
	// factsEvery is how often the queue's facts are read, in case a hint was lost.
	factsEvery = 5 * time.Second
	// demandEvery is how often the queue's demand is read. Without the bus, queued calls wake their
	// function this late. This interval is the larger part of the 2 s that asynchronous work may be
	// late then (TestChaosB1BusGone).
	demandEvery = time.Second
	// demandSeldom is that interval while heartbeats say that the queue is empty.
	demandSeldom = 10 * time.Second
	// factsTimeout bounds one reading.
	factsTimeout = 2 * time.Second
	// factsFresh is the maximum age of the facts. With older facts, nothing shrinks.
	factsFresh = 15 * time.Second
	// activityEvery is how often activity is saved in the queue.
	activityEvery = 5 * time.Second
	// holdEvery is how often the leader rechecks what prevents a shrink. Events announce most such
	// changes, but a few depend on time.
	holdEvery = 250 * time.Millisecond
	// heardWithin is how long news from the bus is gathered before a reconcile pass, so several
	// messages share a pass. The delay also leaves a call to a sleeping function first to the waker
	// and the orchestrator, which are working just then.
	heardWithin = 20 * time.Millisecond
	// maxRestated is the most functions whose records a new leader publishes one by one. With more,
	// all receivers fetch the table.
	maxRestated = 1000
	// maxPass limits the pause after a costly reconcile pass. At most a fifth of the time is spent
	// in passes (10,000 functions take 20 ms). Wakes do not wait for the pause.
	maxPass = 100 * time.Millisecond
)

// Bus is what a leader needs of the bus.
type Bus interface {
	// Publish sends a message to all subscribers. Errors are counted; the next digest repairs what
	// was lost.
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
	// Demand reads everything the queue holds, from its leader.
	Demand(ctx context.Context) (*wire.DemandReport, error)
}

// Waker raises functions from zero.
type Waker interface {
	// Raise asks for a function to be woken, and never blocks.
	Raise(function string)
	// Woken lists when wakes were last heard, by function.
	Woken() map[string]time.Time
	// Refusals says why the orchestrator refuses to raise functions, by function.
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
	// MayHaveDemand gets a token each demandEvery, unless the queue is known to be empty; nil: that is never known.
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

// Controller leads for one term after the other. Its methods may be called from many goroutines.
type Controller struct {
	Options
	changed notify.Signal // there is news from the bus
	hint    notify.Signal // the queue's facts changed
	epoch   atomic.Uint64 // of the term that publishes the table; 0: none
	last    uint64        // highest epoch of any term of this process
	started time.Time     // of this process
	asks    chan ask
	figures atomic.Pointer[[]Figures]
	counts  counts
}

type counts struct {
	scaled, cancelled, drained, failed atomic.Uint64
	passes, passing, longest           atomic.Uint64 // reconcile passes: count, total time and longest time, in ns
}

func (c *counts) passed(took time.Duration) {
	ns := uint64(max(took, 0)) //nolint:gosec // not negative
	c.passes.Add(1)
	c.passing.Add(ns)
	for old := c.longest.Load(); ns > old && !c.longest.CompareAndSwap(old, ns); old = c.longest.Load() {
	}
}

// New makes a controller without a term.
func New(options Options) *Controller {
	return &Controller{
		Options: options, changed: notify.New(), hint: notify.New(), asks: make(chan ask), started: time.Now(),
	}
}

// Changed says that there is news: a load, demand or a wake. Changed never blocks. heardWithin says
// how soon the leader reacts.
func (l *Controller) Changed() { l.changed.Send() }

// FactsChanged signals a change of the queue's facts, and never blocks.
func (l *Controller) FactsChanged() { l.hint.Send() }

// Epoch returns the epoch of the term that publishes the table; 0: this scaler does not lead.
func (l *Controller) Epoch() uint64 { return l.epoch.Load() }

// term is a period of leadership. All fields belong to the term's goroutine.
type term struct {
	*Controller
	valid   func() bool
	epoch   uint64
	began   time.Time
	facts   facts
	view    *workload.View // the view that was looked at last
	work    map[string]*work
	saved   map[string]time.Time // activity that is saved, by function
	latest  map[string]time.Time // activity to save
	results chan result
	asking  int      // requests to the orchestrator that are under way
	behind  []growth // functions that this pass found to need more replicas
	wait    sync.WaitGroup
	resign  error

	followsKeepAwake bool // the previous leader kept every function awake
}

// Lead leads until ctx ends, or until another leader has contacted the orchestrator. token is the
// lock's token. valid says whether the lock is still held, and is asked before every effect.
func (l *Controller) Lead(ctx context.Context, token uint64, valid func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	t := &term{
		Controller: l, valid: valid, began: time.Now(), work: map[string]*work{},
		saved: map[string]time.Time{}, latest: map[string]time.Time{}, results: make(chan result),
	}
	defer t.wait.Wait()
	defer cancel()

	reader := newReader(l.Queue, l.Log)
	t.wait.Go(func() { reader.run(ctx, l.hint) })
	t.wait.Go(func() { t.readDemand(ctx) })

	changed := make(chan struct{}, 1)
	l.Workloads.Notify(changed)
	defer l.Workloads.Forget(changed)
	if !t.synced(ctx, changed) {
		return ctx.Err()
	}
	t.epoch = t.choose(ctx, token)
	if ctx.Err() != nil || !valid() {
		return context.Cause(ctx)
	}
	l.Publisher.Begin(t.epoch)
	defer l.Publisher.End()
	defer l.epoch.Store(0)
	defer l.figures.Store(nil)
	l.Log.Info("stating the table", "epoch", t.epoch)

	t.loop(ctx, changed, reader)
	// Active functions must not look idle to the next leader. persist has its own timeout.
	t.persist(context.WithoutCancel(ctx), time.Now())
	if t.resign != nil {
		return t.resign
	}
	return context.Cause(ctx)
}

// loop runs a reconcile pass after each event.
func (t *term) loop(ctx context.Context, changed <-chan struct{}, reader *reader) {
	digest := notify.NewTicker(wire.DigestEvery)
	defer digest.Stop()
	save := notify.NewTicker(activityEvery)
	defer save.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	first := true
	for {
		began := time.Now()
		next, reread := t.reconcile(ctx, began, first)
		t.counts.passed(time.Since(began))
		if first {
			first = false
			t.Controller.epoch.Store(t.epoch)
			t.digest()
		}
		if reread {
			reader.ask.Send()
		}
		if t.resign != nil {
			return
		}
		if t.breathe(ctx, min(4*time.Since(began), maxPass), changed) {
			next = began // there is news: look again
		}
		if latest := began.Add(2 * wire.DigestEvery); next.IsZero() || next.After(latest) {
			next = latest // each digest brings a pass before that
		}
		timer.Reset(max(time.Until(next), time.Millisecond))
		if !t.await(ctx, next, timer, digest.C, save.C, changed, reader) {
			return
		}
	}
}

// await waits for a reason to reconcile and records the news. The result is false when ctx has
// ended.
func (t *term) await(ctx context.Context, next time.Time, timer *time.Timer, digest, save <-chan time.Time, changed <-chan struct{}, reader *reader) bool {
	heard := t.changed
	for {
		select {
		case <-ctx.Done():
			return false
		case <-heard:
			heard = nil
			timer.Reset(max(min(time.Until(next), heardWithin), time.Millisecond))
			continue
		case <-changed:
		case <-timer.C:
		case <-digest:
			t.digest()
			t.Publisher.Forget(time.Now(), wire.DeletionKept)
		case <-save:
			t.saveBeside(ctx)
		case reading := <-reader.readings:
			t.read(reading)
		case done := <-t.results:
			t.finished(done)
			t.finishedMeanwhile()
		case one := <-t.asks:
			t.answer(ctx, one)
			return true
		}
		t.answer(ctx) // those who wait do not take turns with other news
		return true
	}
}

// breathe pauses after a costly pass, so that the leader does not take all of the processor.
// Replica changes are cheap to publish, and go out at once during the pause. breathe reports
// whether there were any.
func (t *term) breathe(ctx context.Context, d time.Duration, changed <-chan struct{}) (news bool) {
	const cheap = 5 * time.Millisecond
	if d < cheap {
		return false
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return news
		case <-changed:
			news = true
			t.restate()
		}
	}
}

// synced waits for the first whole view of the orchestrator.
func (t *term) synced(ctx context.Context, changed <-chan struct{}) bool {
	for !t.Workloads.View().Synced {
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
	return true
}

// choose picks an epoch above every reported epoch.
func (t *term) choose(ctx context.Context, token uint64) uint64 {
	seen, stated := max(token, t.last), false
	answers, err := t.Bus.RequestMany(ctx, wire.SubjectTableAsk, &wire.TableAsk{Scaler: t.Name}, askFor)
	if err != nil {
		t.Log.Warn("could not ask for the tables others have", "err", err)
	}
	for _, answer := range answers {
		var digest wire.TableDigest
		if err := proto.Unmarshal(answer, &digest); err == nil {
			seen = max(seen, digest.GetVersion().GetEpoch())
			stated = stated || digest.GetVersion().GetEpoch() > 0
		}
	}
	if stated {
		t.inherit(ctx)
	}
	t.last = seen + 1
	return t.last
}

func (t *term) digest() {
	if digest := t.Publisher.Digest(); digest != nil && t.valid() {
		t.publish(wire.SubjectDigest, digest)
	}
}

func (t *term) publish(subject string, message proto.Message) {
	if err := t.Bus.Publish(subject, message); err != nil {
		t.Log.Debug("not published, the digest will tell", "subject", subject, "err", err)
	}
}

// announce publishes one record, whole if it fits into a message.
func (t *term) announce(record *wire.FunctionRecord) {
	message := &wire.RecordAnnouncement{Name: record.GetName(), Version: record.GetVersion()}
	if proto.Size(record) <= wire.MaxInlineRecord {
		message.Record = record
	}
	t.publish(wire.SubjectRecord, message)
}

// readDemand polls the queue's whole demand. Changes come over the bus, and polling makes up for
// lost messages.
func (t *term) readDemand(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		one, cancel := context.WithTimeout(ctx, factsTimeout)
		report, err := t.Queue.Demand(one)
		cancel()
		if err != nil {
			notify.Pause(ctx, demandEvery/2)
			continue
		}
		if t.Demand.Answer(began, time.Now(), report) {
			t.Changed()
		}
		if t.MayHaveDemand == nil || len(report.GetFunctions()) > 0 {
			notify.Pause(ctx, time.Until(notify.Due(demandEvery)))
			continue
		}
		select {
		case <-t.MayHaveDemand:
		case <-time.After(time.Until(notify.Due(demandSeldom))):
		case <-ctx.Done():
		}
	}
}
