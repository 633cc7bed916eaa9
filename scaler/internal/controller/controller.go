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
	// wakes its function, and makes up most of the 2 s delay allowed in that case (TestChaosB1BusOutage).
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
	// RequestMany sends a request and returns all responses that arrive within wait.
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
	scaled, cancelled, drained, failed atomic.Uint64
	// The number of reconcile passes, and their total and longest duration.
	passes, totalPassNanos, longestPassNanos atomic.Uint64
}

func (c *counters) recordPass(took time.Duration) {
	ns := uint64(max(took, 0)) //nolint:gosec // not negative
	c.passes.Add(1)
	c.totalPassNanos.Add(ns)
	for old := c.longestPassNanos.Load(); ns > old &&
		!c.longestPassNanos.CompareAndSwap(old, ns); old = c.longestPassNanos.Load() {
	}
}

// New makes a controller without a term.
func New(options Options) *Controller {
	return &Controller{
		Options: options, changed: notify.New(), factsChanged: notify.New(), termCalls: make(chan termCall),
		started: time.Now(),
	}
}

// Changed signals a new load report, demand report or wake. It never blocks. The leader reacts within
// busDebounce.
func (c *Controller) Changed() { c.changed.Send() }

// FactsChanged signals that the queue's sessions or overrides have changed. It never blocks.
func (c *Controller) FactsChanged() { c.factsChanged.Send() }

// Epoch returns the current term's epoch, or 0 if this scaler is not publishing the table.
func (c *Controller) Epoch() uint64 { return c.epoch.Load() }
