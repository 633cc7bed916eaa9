package dispatch

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// recheckInterval is how often the assigner reevaluates its state, in case an event was missed. Normally
	// no work depends on it.
	recheckInterval = time.Second
	// proposeRetryDelay is the pause after a failed proposal, so that a leader without a quorum does not
	// spin.
	proposeRetryDelay = 50 * time.Millisecond
	// minReportInterval coalesces demand reports when counts change faster than receivers can react.
	minReportInterval = 20 * time.Millisecond
	// minHintInterval coalesces change hints, the bus messages that tell scalers to reread overrides (replica
	// counts set by operators), locks or job runs. It is short because a caller may be waiting for a job run
	// to start.
	minHintInterval = 5 * time.Millisecond
	// maxDeletionsPerCommand limits how much one CollectGarbage or Purge command deletes.
	maxDeletionsPerCommand = 10_000
)

// RaftNode is the part of the Raft node that the dispatcher uses.
type RaftNode interface {
	// Propose commits commands and returns their results and log index. It returns within a few seconds. By
	// then, Dispatcher.OnApplied has been called for everything that was committed.
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	// ProposeWithNext is like Propose, but waits a few milliseconds to share a log entry with the next proposal.
	ProposeWithNext(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	// View calls read with the state machine, which does not change during the call.
	View(read func(*fsm.Machine))
	// Payload returns the stored request of the call with this sequence number.
	Payload(seq uint64) ([]byte, error)
	Term() uint64
}

// Table is this node's copy of the function table. Its methods do not block.
type Table interface {
	// Function looks up a function by its stored name. Depending on the function's namespace, that may differ from its
	// name in the table (see package naming).
	Function(storedName string) (Function, bool)
	// ByTableName looks up a function by the name that edges use, which is its key in the function table. For
	// a function that is in the table, this is the same as its public name.
	ByTableName(name string) (Function, bool)
	// Synced reports whether the initial load of the table has finished. It stays true even if the copy later
	// falls behind.
	Synced() bool
}

// Bus publishes demand reports and change hints over NATS.
type Bus interface {
	Publish(subject string, m proto.Message) error
}

// Config holds the dependencies and settings of a Dispatcher.
type Config struct {
	NodeName string
	Raft     RaftNode
	Table    Table
	// Names converts between the public names of functions and the names under which their calls are stored.
	Names  *naming.Resolver
	Bus    Bus
	Limits Limits
	// CheckResponseQuota returns the reason why the function's response to c, of the given size, cannot be
	// stored for the caller to fetch, or "" if it can. If it is nil, there is no quota.
	CheckResponseQuota func(m *fsm.Machine, c fsm.Call, bytes uint64) string
	// CanStoreExcerpt reports whether a dead letter can keep the beginning of its last response. It may be nil.
	CanStoreExcerpt func() bool
	// IsOpenToExternalWorkers reports whether a worker that connected without credentials may get a stream message.
	IsOpenToExternalWorkers func(stream.Delivery) bool
	// BelongsToOtherNamespace reports whether a call's stream message must be withheld from the function with this
	// name in the function table.
	BelongsToOtherNamespace func(id raftcmd.ID, functionName string) bool
	// LeaderRedirect returns the message that redirects an edge to the current leader.
	LeaderRedirect func() *wire.NotLeader
	Logger         *slog.Logger
}

// Dispatcher dispatches calls while this node is the leader, and rejects requests otherwise.
type Dispatcher struct {
	config             Config
	log                *slog.Logger
	wakeProposer       notify.Signal // the assigner may have something to propose
	wakeDemandReporter notify.Signal // a call count has reached or left zero
	wakeHintPublisher  notify.Signal // an override, a lock or a job run has changed

	// mu guards the fields below and the whole assigner. It may be taken inside RaftNode.View, but View must
	// not be called while it is held.
	mu               sync.Mutex
	assigner         *assigner // nil while this node is not the leader
	draining         bool      // new streams are rejected
	directGrantCount uint64    // number of first attempts granted in the log entry that accepted the call
}

// New returns a Dispatcher. The caller must arrange for the Raft node to call RunAsLeader and OnApplied.
func New(c Config) *Dispatcher {
	c.Limits = c.Limits.withDefaults()
	return &Dispatcher{
		config:             c,
		log:                c.Logger,
		wakeProposer:       make(chan struct{}, 1),
		wakeDemandReporter: make(chan struct{}, 1),
		wakeHintPublisher:  make(chan struct{}, 1),
	}
}

// ErrNotLeading means that this node is not the leader, or has not yet applied all entries of earlier terms.
var ErrNotLeading = errors.New("node is not the leader")

// RunAsLeader dispatches calls until ctx is cancelled, and returns soon afterwards. The node calls it on becoming
// leader, with a context that ends when the leadership does.
func (d *Dispatcher) RunAsLeader(ctx context.Context) {
	var a *assigner
	d.config.Raft.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		// Stored names have a namespace suffix, except in one Kubernetes namespace, the home namespace. The
		// state machine records which one that is.
		d.config.Names.LoadHomeNamespace(m)
		a = newAssigner(m, time.Now(), d.config.Table.Function, d.config.Table.Synced(), d.config.Limits)
		a.lookupByTableName = d.config.Table.ByTableName
		d.assigner = a
	})
	d.log.Info("dispatching", "term", d.config.Raft.Term(), "calls", len(a.attempts), "functions", len(a.queues))
	var wg sync.WaitGroup
	wg.Go(func() { d.runProposer(ctx, a) })
	wg.Go(func() { d.runDemandReporter(ctx, a) })
	wg.Go(func() { d.runHintPublisher(ctx, a) })
	wg.Go(func() { d.runHousekeeping(ctx, a) })
	wg.Wait()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.assigner = nil
	for _, s := range a.connectedEdges {
		s.stream.close()
	}
}

// OnApplied passes the changes of a log entry to the dispatcher. The node calls it for every entry, in order.
// It does not block.
func (d *Dispatcher) OnApplied(index uint64, changes []fsm.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return
	}
	d.assigner.applyChanges(index, changes, time.Now())
	if len(changes) > 0 {
		d.wakeLoops()
	}
}

// OnFunctionChanged reloads the function with the given stored name from the table.
func (d *Dispatcher) OnFunctionChanged(storedName string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != nil {
		f, known := d.config.Table.Function(storedName)
		d.assigner.setFunction(f, known, time.Now())
		d.wakeLoops()
	}
}

// OnTableSynced tells the dispatcher that the function table is complete for the first time.
func (d *Dispatcher) OnTableSynced() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != nil {
		d.assigner.markTableSynced(time.Now())
		d.wakeLoops()
	}
}

// wakeLoops wakes the dispatcher's loops. The caller holds mu.
func (d *Dispatcher) wakeLoops() {
	d.wakeProposer.Send()
	if d.assigner != nil {
		d.wakeReporters()
	}
}

// runProposer proposes the assigner's batches until ctx ends. Up to wire.MaxBatchesInFlight proposals are in
// flight at a time, while the next batch accumulates.
func (d *Dispatcher) runProposer(ctx context.Context, a *assigner) {
	var inFlight sync.WaitGroup
	defer inFlight.Wait()
	inFlightSlots := make(chan struct{}, wire.MaxBatchesInFlight)
	recheck := notify.NewTicker(recheckInterval)
	defer recheck.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case inFlightSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		b, nextTickAt := d.tickAndCollectBatch(a)
		if len(b.commands) > 0 {
			// One slot stays free for a batch that cannot wait, and that takes the waiting one along.
			b.canWait = b.canWait && len(inFlightSlots) == 1
			inFlight.Go(func() {
				defer func() { <-inFlightSlots }()
				d.proposeBatch(ctx, a, b)
			})
			continue
		}
		<-inFlightSlots
		timer.Reset(time.Until(nextTickAt))
		select {
		case <-d.wakeProposer:
		case <-timer.C:
		case <-recheck.C:
			d.withAssigner(a, func(now time.Time) {
				if !a.tableSynced && d.config.Table.Synced() {
					a.markTableSynced(now)
				}
				// The system clock may have been adjusted, which changes when delayed calls are due.
				a.recheckWallClock(now)
			})
		case <-ctx.Done():
			return
		}
	}
}

// withAssigner calls f with mu held, then wakes the demand reporter and the hint publisher if they have
// something to send. It does not wake the proposer, so a caller whose f may create work for it must call
// wakeProposer.Send. If the given assigner belongs to a leadership that has ended, withAssigner returns false
// without calling f.
func (d *Dispatcher) withAssigner(a *assigner, f func(now time.Time)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != a {
		return false
	}
	f(time.Now())
	d.wakeReporters()
	return true
}

// wakeReporters wakes the demand reporter and the hint publisher if they have something to send. The caller
// holds mu.
func (d *Dispatcher) wakeReporters() {
	if d.assigner.demandReportUrgent {
		d.wakeDemandReporter.Send()
	}
	if d.assigner.overrideOrLockChangedIndex > 0 || d.assigner.jobsChangedIndex > 0 {
		d.wakeHintPublisher.Send()
	}
}

// tickAndCollectBatch runs the assigner's time-driven work, such as timing out attempts, and returns the next
// batch of commands to propose. nextTickAt is when that work is next due.
func (d *Dispatcher) tickAndCollectBatch(a *assigner) (b batch, nextTickAt time.Time) {
	d.withAssigner(a, func(now time.Time) {
		a.tick(now)
		b, nextTickAt = a.takeBatch(now), a.nextTickTime()
	})
	return b, nextTickAt
}

func (d *Dispatcher) proposeBatch(ctx context.Context, a *assigner, b batch) {
	d.omitResponsesOverQuota(b.commands)
	propose := d.config.Raft.Propose
	if b.canWait {
		propose = d.config.Raft.ProposeWithNext
	}
	results, _, err := propose(ctx, b.commands)
	if err == nil {
		d.withAssigner(a, func(now time.Time) { a.onBatchCommitted(b, results, now) })
		d.wakeProposer.Send()
		return
	}
	if ctx.Err() == nil {
		d.log.Warn("dispatch proposal failed, retrying", "err", err, "commands", len(b.commands))
		notify.Sleep(ctx, proposeRetryDelay)
	}
	d.withAssigner(a, func(time.Time) { a.onBatchFailed(b) })
	d.wakeProposer.Send()
}

// runDemandReporter publishes demand until ctx ends. It reports immediately when a count reaches or leaves
// zero, sends other changes every second, and sends a full report every five seconds.
func (d *Dispatcher) runDemandReporter(ctx context.Context, a *assigner) {
	term := d.config.Raft.Term()
	var sequence uint64
	var lastFullReportAt time.Time
	tick := notify.NewTicker(wire.ReportInterval)
	defer tick.Stop()
	for {
		isFullReport := time.Since(lastFullReportAt) >= wire.FullReportInterval
		var demands []*wire.FunctionDemand
		d.withAssigner(a, func(now time.Time) { demands = a.takeDemand(isFullReport, now) })
		if isFullReport {
			lastFullReportAt = time.Now()
		}
		d.addLongestWaits(demands)
		d.addStreamBacklogs(demands)
		d.usePublicNames(demands)
		// A report that does not fit in one bus message is sent in several parts.
		for _, r := range splitReport(demands, isFullReport) {
			sequence++
			r.Node = d.config.NodeName
			r.Term = term
			r.Sequence = sequence
			d.publish(wire.SubjectDemand, r)
		}
		earliestNextReportAt := time.Now().Add(minReportInterval)
		select {
		case <-d.wakeDemandReporter:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		notify.Sleep(ctx, time.Until(earliestNextReportAt))
	}
}

// runHintPublisher notifies the scalers when an override or a job run has changed or a lock has been
// released.
func (d *Dispatcher) runHintPublisher(ctx context.Context, a *assigner) {
	for {
		// Each is the log index of the latest change that has not been announced yet, or 0 if there is none.
		var overrideOrLockIndex, jobsIndex uint64
		d.withAssigner(a, func(time.Time) {
			overrideOrLockIndex, a.overrideOrLockChangedIndex = a.overrideOrLockChangedIndex, 0
			jobsIndex, a.jobsChangedIndex = a.jobsChangedIndex, 0
		})
		if overrideOrLockIndex > 0 {
			d.publish(wire.SubjectCoordinationChanged, &wire.CoordinationChanged{Index: overrideOrLockIndex})
		}
		if jobsIndex > 0 {
			d.publish(wire.SubjectJobs, &wire.JobsChanged{Index: jobsIndex})
		}
		notify.Sleep(ctx, minHintInterval)
		select {
		case <-d.wakeHintPublisher:
		case <-ctx.Done():
			return
		}
	}
}

// publish sends a message on the bus. Failures are harmless, because the next full report or poll delivers
// the same information.
func (d *Dispatcher) publish(subject string, m proto.Message) {
	if err := d.config.Bus.Publish(subject, m); err != nil {
		d.log.Debug("hint not published", "subject", subject, "err", err)
	}
}

// Heartbeat keeps a scaler's session alive. live is false if the session has ended or belongs to another incarnation.
func (d *Dispatcher) Heartbeat(id uint64, incarnation string) (live bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return false, ErrNotLeading
	}
	return d.assigner.renewSession(id, incarnation, time.Now()), nil
}

// Demand returns the demand of every function that has calls.
func (d *Dispatcher) Demand() (*wire.DemandReport, error) {
	d.mu.Lock()
	if d.assigner == nil {
		d.mu.Unlock()
		return nil, ErrNotLeading
	}
	demands := d.assigner.demandSnapshot(time.Now())
	d.mu.Unlock()
	d.addLongestWaits(demands)
	d.addStreamBacklogs(demands)
	d.usePublicNames(demands)
	return &wire.DemandReport{
		Node:      d.config.NodeName,
		Term:      d.config.Raft.Term(),
		Full:      true,
		Parts:     1,
		Functions: demands,
	}, nil
}

// IsIdle reports whether no function has unfinished calls. It returns false while this node is not the
// leader.
func (d *Dispatcher) IsIdle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return false
	}
	for _, q := range d.assigner.queues {
		if q.counts != (callCounts{}) {
			return false
		}
	}
	return true
}

// LongestWaits returns, for each function with due calls, the longest time that one of them has waited for an
// attempt. A call is due once any delay before its next attempt has passed. LongestWaits returns nil while
// this node is not the leader, and must be called inside RaftNode.View.
func (d *Dispatcher) LongestWaits(m *fsm.Machine, now time.Time) map[string]time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return nil
	}
	return d.assigner.longestWaits(m, now)
}

// addLongestWaits sets OldestMs, the longest wait of a due call, in each element of demands.
func (d *Dispatcher) addLongestWaits(demands []*wire.FunctionDemand) {
	// Only queued and delayed (Waiting) calls can be due.
	if !slices.ContainsFunc(demands, func(f *wire.FunctionDemand) bool { return f.GetQueued()+f.GetWaiting() > 0 }) {
		return
	}
	d.config.Raft.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.assigner == nil {
			return
		}
		now := time.Now()
		for _, f := range demands {
			if q := d.assigner.queues[f.GetFunction()]; q != nil {
				f.OldestMs = uint64(max(0, q.longestWait(m, now).Milliseconds()))
			}
		}
	})
}

// FailedResponse returns the beginning of the last response to a call that is being retried, or nil if this node does
// not have it. The result is read-only.
func (d *Dispatcher) FailedResponse(id raftcmd.ID) *wire.StoredAnswer {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return nil
	}
	return d.assigner.failedResponses.get(id)
}

// BlockedKeys returns a few ordering keys of each function for which calls wait, the most important first.
func (d *Dispatcher) BlockedKeys() (keys []BlockedKey) {
	d.config.Raft.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.assigner == nil {
			return
		}
		for _, q := range d.assigner.queues {
			if q.counts.blocked > 0 {
				keys = append(keys, q.blockedKeys(m, time.Now())...)
			}
		}
	})
	return keys
}

// usePublicNames replaces the stored names in a list by those that scalers and edges know.
func (d *Dispatcher) usePublicNames(demands []*wire.FunctionDemand) {
	for _, f := range demands {
		f.Function = d.config.Names.PublicName(f.GetFunction())
	}
}

// CloseEdgeStreams closes the streams of all edges and rejects new ones. It is called when the node shuts down.
func (d *Dispatcher) CloseEdgeStreams() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.draining = true
	if d.assigner != nil {
		for _, s := range slices.Clone(d.assigner.connectedEdges) {
			d.assigner.closeStream(s)
		}
	}
}

// Stats holds values for metrics. All but DirectGrants are zero while the node is not the leader.
type Stats struct {
	Leading       bool
	Attempts      int // attempts in progress, including those that await a callback
	PendingGrants int // grants being proposed
	Sessions      int
	// Streams is the number of edges whose delivery stream is connected.
	Streams      int
	DirectGrants uint64 // first attempts granted on submission, since the process started
}

// Stats returns the current values.
func (d *Dispatcher) Stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.assigner
	if a == nil {
		return Stats{DirectGrants: d.directGrantCount}
	}
	return Stats{
		Leading:       true,
		Attempts:      len(a.attempts),
		PendingGrants: len(a.pendingGrants),
		Sessions:      len(a.sessions),
		Streams:       len(a.connectedEdges),
		DirectGrants:  d.directGrantCount,
	}
}
