// Package controller does the work of the leading scaler: it publishes the function table and carries out the
// decisions of package decide.
//
// A term is one period of leadership, identified by an epoch that is higher than all earlier ones. During a
// term a single goroutine owns all state and runs reconcile passes over all functions. Blocking work runs in
// the background and reports back to it. A victim is a replica that was chosen to stop.
package controller

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// newLeaderScaleDownDelay is how long a new leader waits before it scales anything down.
	newLeaderScaleDownDelay = 5 * time.Second
	// digestRequestTimeout is how long the leader collects responses when it asks the other programs for a
	// digest (a summary) of their copy of the function table.
	digestRequestTimeout = 300 * time.Millisecond
	// queueStateInterval is how often the queue's state is polled, in case a change notice was lost.
	queueStateInterval = 5 * time.Second
	// demandInterval is how often the queue's demand (its async call counts) is polled. While the bus is
	// down, only this poll notices a queued call, so the interval must stay well below the 2 s within which
	// such a call has to wake its function (TestChaosB1BusOutage).
	demandInterval = time.Second
	// idleDemandInterval replaces demandInterval while heartbeats report an empty queue.
	idleDemandInterval = 10 * time.Second
	// queueTimeout bounds one request to the queue.
	queueTimeout = 2 * time.Second
	// maxQueueStateAge is the age of the queue's state beyond which nothing scales down.
	maxQueueStateAge = 15 * time.Second
	// activitySaveInterval is how often activity is saved in the queue.
	activitySaveInterval = 5 * time.Second
	// scaleDownRecheckInterval is how often the leader rechecks whether scaling down is still blocked. Events
	// announce most such changes, but a few depend on time.
	scaleDownRecheckInterval = 250 * time.Millisecond
	// busDebounce is how long bus messages are collected so that they share a reconcile pass. The delay also
	// leaves the CPU to the waker and the orchestrator when a sleeping function is called.
	busDebounce = 20 * time.Millisecond
	// maxInitialAnnouncements is the maximum number of function table records that a new leader announces
	// individually. With more, the receivers fetch the whole table.
	maxInitialAnnouncements = 1000
	// maxPassDelay limits the pause after a costly reconcile pass. At most a fifth of the time is spent
	// in passes (10,000 functions take 20 ms). Wakes do not wait for the pause.
	maxPassDelay = 100 * time.Millisecond
)

// Bus is what a leader needs of the bus.
type Bus interface {
	// Publish sends a message to all subscribers. A lost message does no harm: receivers notice the gap from
	// the next periodic digest of the function table.
	Publish(subject string, message proto.Message) error
	// RequestMany sends a request and returns all responses that arrive within wait.
	RequestMany(ctx context.Context, subject string, message proto.Message, wait time.Duration) ([][]byte, error)
}

// Queue is what a leader needs of the queue.
type Queue interface {
	// Do carries out one operation.
	Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error)
	// CoordinationState reads the queue's state: sessions, the stored activity times and the operators' overrides,
	// linearizably.
	CoordinationState(ctx context.Context) (*wire.CoordinationState, error)
	// Demand reads the call counts of all functions from the queue's leader.
	Demand(ctx context.Context) (*wire.DemandReport, error)
}

// Waker scales functions up from zero.
type Waker interface {
	// WakeForLeader asks for a function to be woken, and never blocks.
	WakeForLeader(function string)
	// LastWakes returns the time of each function's last wake request.
	LastWakes() map[string]time.Time
	// WakeErrors returns, by function, the error with which the orchestrator refused a wake.
	WakeErrors() map[string]error
}

// Triggers evaluates the functions' metric queries.
type Triggers interface {
	// Readings returns the newest values of a function's triggers, in their order, and never
	// blocks.
	Readings(now time.Time, function string, rules *function.Scale) []scale.TriggerReading
	// SourceWarnings says which external sources of a function cannot be read, and never blocks.
	SourceWarnings(function string) []string
}

// Options configure a Controller. All are required except MayHaveQueuedCalls and IdleChecker.
type Options struct {
	Name         string // of this scaler
	Orchestrator orchestrator.Orchestrator
	Workloads    *workload.Set
	EdgeLoads    *demand.Loads
	QueueDemand  *demand.QueueDemand
	Publisher    *publisher.Publisher
	Bus          Bus
	Queue        Queue
	Waker        Waker
	Triggers     Triggers
	IdleChecker  IdleChecker
	// MayHaveQueuedCalls is signalled every demandInterval unless the queue is known to be empty. If it is nil,
	// demand is always polled at that interval.
	MayHaveQueuedCalls <-chan struct{}
	// ReadTable reads the function table from a queue node.
	ReadTable func(ctx context.Context, since *wire.Version) iter.Seq2[*wire.PullResponse, error]
	Log       *slog.Logger
	// DrainTimeouts limit how long a drain waits for edges and open calls.
	DrainTimeouts drain.Timeouts
	// VanishedEdgeGracePeriod is how long nothing scales down after an edge's session expired without a clean
	// shutdown, because that edge may still have calls in progress.
	VanishedEdgeGracePeriod time.Duration
	// NewStackEdges is the number of edges that were started together with this scaler, if it is the first and only
	// one of its installation. Otherwise it is 0.
	NewStackEdges int
}

// Controller acts as the leader for one term at a time. It is safe for concurrent use.
type Controller struct {
	Options
	demandChanged     notify.Signal // load, demand or a wake arrived on the bus
	queueStateChanged notify.Signal // the queue's state changed
	epoch             atomic.Uint64 // of the current term; 0 if not leading
	lastEpoch         uint64        // highest epoch of any term of this process
	processStartedAt  time.Time     // of this process
	leaderTasks       chan leaderTask
	metrics           atomic.Pointer[[]FunctionMetrics]
	totals            Totals                 // belongs to the leader's goroutine
	publishedTotals   atomic.Pointer[Totals] // as of the latest pass
	jobs              jobDependencies
	followerDecisions atomic.Pointer[map[string]follow.Decision] // see FollowerDecisions
}

// New returns a controller that is not leading yet.
func New(options Options) *Controller {
	if options.IdleChecker == nil {
		options.IdleChecker = defaultIdleChecker(options.Orchestrator)
	}
	return &Controller{
		Options:           options,
		demandChanged:     notify.NewSignal(),
		queueStateChanged: notify.NewSignal(),
		leaderTasks:       make(chan leaderTask),
		processStartedAt:  time.Now(),
	}
}

// NotifyDemandChanged signals a new load report, demand report or wake. It never blocks. The leader reacts within
// busDebounce.
func (c *Controller) NotifyDemandChanged() { c.demandChanged.Send() }

// NotifyQueueStateChanged signals that the queue's sessions or overrides have changed. It never blocks.
func (c *Controller) NotifyQueueStateChanged() { c.queueStateChanged.Send() }

// Epoch returns the current term's epoch, or 0 if this scaler is not publishing the table.
func (c *Controller) Epoch() uint64 { return c.epoch.Load() }
