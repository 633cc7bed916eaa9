// Package dispatch decides, on the leader of the queue, which edge delivers which call to which replica. It knows run slots,
// waiting calls, the timers of sessions, outcomes and demand. It proposes and never applies.
//
// The package has two halves, in files of their own. The assigner decides: it gets the time as a value and waits for nothing. The
// Dispatcher is the shell around it: streams, timers and proposals. TestTheAssignerIsPure keeps them apart.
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
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// safetyTick is how often everything is rechecked, in case an event was missed. Normally
	// nothing waits for this tick.
	safetyTick = time.Second
	// retryPause follows a failed proposal, so that a leader without a majority does not try without end.
	retryPause = 50 * time.Millisecond
	// reportSpacing coalesces reports of counts that change faster than receivers can react.
	reportSpacing = 20 * time.Millisecond
	// hintSpacing coalesces hints. The time is short because a caller may be waiting for a job run
	// to start.
	hintSpacing = 5 * time.Millisecond
	// forgetLimit is how many calls one command forgets.
	forgetLimit = 10_000
)

// Log is the Raft node.
type Log interface {
	// Propose answers within seconds. On return, Changed has been called for everything committed.
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	View(read func(*fsm.Machine))
	// Payload returns the stored request of the call with this sequence number.
	Payload(seq uint64) ([]byte, error)
	Term() uint64
}

// Table is this node's copy of the function table. Its methods do not block.
type Table interface {
	// Function returns the function that gets the calls of a stored name.
	Function(stored string) (Function, bool)
	// ByTableName returns the function that has this name in the table.
	ByTableName(name string) (Function, bool)
	// Synced says whether the copy has ever been complete.
	Synced() bool
}

// Bus publishes hints.
type Bus interface {
	Publish(subject string, m proto.Message) error
}

// Config is what a Dispatcher needs.
type Config struct {
	Node   string
	Log    Log
	Table  Table
	Names  *naming.Resolver
	Bus    Bus
	Limits Limits
	// NoRoom returns why an answer of this size cannot be kept for the call, or "" if there is
	// room. If NoRoom is nil, there is always room.
	NoRoom func(m *fsm.Machine, c fsm.Call, bytes uint64) string
	// NotLeader names the leader, for redirecting edges.
	NotLeader func() *wire.NotLeader
	Logger    *slog.Logger
}

// Dispatcher works while this node leads and refuses requests otherwise.
type Dispatcher struct {
	config Config
	log    *slog.Logger
	wake   notify.Signal // the assigner may have something to propose
	report notify.Signal // a demand went from zero or to zero
	news   notify.Signal // an override or a run of a job has changed

	mu       sync.Mutex // guards the fields below and all in assigner; taken after the node's own lock (View), never before
	assigner *assigner  // nil: this node does not lead
	draining bool       // no more streams
	direct   uint64     // first attempts that were granted with their accept
}

// New makes a dispatcher. The node must be set up to call Lead and Changed.
func New(c Config) *Dispatcher {
	c.Limits = c.Limits.complete()
	return &Dispatcher{config: c, log: c.Logger, wake: make(chan struct{}, 1), report: make(chan struct{}, 1), news: make(chan struct{}, 1)}
}

// ErrNotLeading means that this node does not lead, or has not applied yet all that was committed before.
var ErrNotLeading = errors.New("node does not lead")

// Lead does the leader's work. The node calls Lead on becoming leader. Lead returns soon after ctx
// has ended, and ctx ends with the leadership.
func (d *Dispatcher) Lead(ctx context.Context) {
	var o *assigner
	d.config.Log.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.config.Names.Load(m)
		o = newAssigner(m, time.Now(), d.config.Table.Function, d.config.Table.Synced(), d.config.Limits)
		o.byTableName = d.config.Table.ByTableName
		d.assigner = o
	})
	d.log.Info("dispatching", "term", d.config.Log.Term(), "calls", len(o.attempts), "functions", len(o.queues))
	var work sync.WaitGroup
	work.Go(func() { d.dispatch(ctx, o) })
	work.Go(func() { d.announce(ctx, o) })
	work.Go(func() { d.hint(ctx, o) })
	work.Go(func() { d.housekeep(ctx, o) })
	work.Wait()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.assigner = nil
	for _, s := range o.linked {
		s.link.close()
	}
}

// Changed follows the state machine. The node calls Changed for each log entry, in order. Changed
// does not block.
func (d *Dispatcher) Changed(index uint64, changes []fsm.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return
	}
	d.assigner.apply(index, changes, time.Now())
	if len(changes) > 0 {
		d.wakeLoops()
	}
}

// FunctionChanged reads the function of a stored name from the table again.
func (d *Dispatcher) FunctionChanged(stored string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != nil {
		f, known := d.config.Table.Function(stored)
		d.assigner.setFunction(f, known, time.Now())
		d.wakeLoops()
	}
}

// TableSynced says that the table is complete for the first time.
func (d *Dispatcher) TableSynced() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != nil {
		d.assigner.setSynced(time.Now())
		d.wakeLoops()
	}
}

// wakeLoops wakes the dispatcher's loops. The caller holds mu.
func (d *Dispatcher) wakeLoops() {
	d.wake.Send()
	if d.assigner != nil {
		d.wakeReporters()
	}
}

// dispatch proposes the assigner's batches. Two proposals are under way at a time, and the next
// batch gathers meanwhile.
func (d *Dispatcher) dispatch(ctx context.Context, o *assigner) {
	var flying sync.WaitGroup
	defer flying.Wait()
	slots := make(chan struct{}, wire.MaxBatchesInFlight)
	safety := notify.NewTicker(safetyTick)
	defer safety.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		b, next := d.gather(o)
		if len(b.commands) > 0 {
			flying.Go(func() {
				defer func() { <-slots }()
				d.propose(ctx, o, b)
			})
			continue
		}
		<-slots
		timer.Reset(time.Until(next))
		select {
		case <-d.wake:
		case <-timer.C:
		case <-safety.C:
			d.with(o, func(now time.Time) {
				if !o.synced && d.config.Table.Synced() {
					o.setSynced(now)
				}
				o.recheck(now)
			})
		case <-ctx.Done():
			return
		}
	}
}

// with runs f under the lock. If the assigner has ended, with skips f and returns false.
func (d *Dispatcher) with(o *assigner, f func(now time.Time)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner != o {
		return false
	}
	f(time.Now())
	d.wakeReporters()
	return true
}

func (d *Dispatcher) wakeReporters() {
	if d.assigner.flipped {
		d.report.Send()
	}
	if d.assigner.facts > 0 || d.assigner.jobs > 0 {
		d.news.Send()
	}
}

func (d *Dispatcher) gather(o *assigner) (b batch, next time.Time) {
	d.with(o, func(now time.Time) {
		o.tick(now)
		b, next = o.batch(now), o.next()
	})
	return b, next
}

func (d *Dispatcher) propose(ctx context.Context, o *assigner, b batch) {
	d.omit(b.commands)
	results, _, err := d.config.Log.Propose(ctx, b.commands)
	if err == nil {
		d.with(o, func(now time.Time) { o.committed(b, results, now) })
		d.wake.Send()
		return
	}
	if ctx.Err() == nil {
		d.log.Warn("proposing runs and results failed, trying again", "err", err, "commands", len(b.commands))
		notify.Pause(ctx, retryPause)
	}
	d.with(o, func(time.Time) { o.failed(b) })
	d.wake.Send()
}

// announce publishes demand: at once when a count went from zero or to zero, each second what has changed, and every
// five seconds everything.
func (d *Dispatcher) announce(ctx context.Context, o *assigner) {
	term := d.config.Log.Term()
	var sequence uint64
	var lastFull time.Time
	tick := notify.NewTicker(wire.ReportEvery)
	defer tick.Stop()
	for {
		full := time.Since(lastFull) >= wire.FullReportEvery
		var list []*wire.FunctionDemand
		d.with(o, func(now time.Time) { list = o.demand(full, now) })
		if full {
			lastFull = time.Now()
		}
		d.age(list)
		d.usePublicNames(list)
		for _, r := range parts(list, full) {
			sequence++
			r.Node, r.Term, r.Sequence = d.config.Node, term, sequence
			d.publish(wire.SubjectDemand, r)
		}
		spaced := time.Now().Add(reportSpacing)
		select {
		case <-d.report:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		notify.Pause(ctx, time.Until(spaced))
	}
}

// hint tells scalers when an operator's override or the runs of jobs have changed, or a lock has become free.
func (d *Dispatcher) hint(ctx context.Context, o *assigner) {
	for {
		var facts, jobs uint64
		d.with(o, func(time.Time) {
			facts, o.facts = o.facts, 0
			jobs, o.jobs = o.jobs, 0
		})
		if facts > 0 {
			d.publish(wire.SubjectFacts, &wire.FactsChanged{Index: facts})
		}
		if jobs > 0 {
			d.publish(wire.SubjectJobs, &wire.JobsChanged{Index: jobs})
		}
		notify.Pause(ctx, hintSpacing)
		select {
		case <-d.news:
		case <-ctx.Done():
			return
		}
	}
}

// publish sends a hint. If the hint is lost, the next full report or poll brings the same
// information.
func (d *Dispatcher) publish(subject string, m proto.Message) {
	if err := d.config.Bus.Publish(subject, m); err != nil {
		d.log.Debug("hint not published", "subject", subject, "err", err)
	}
}

// Heartbeat keeps a scaler's session alive. live is false if the session has ended or belongs to another program.
func (d *Dispatcher) Heartbeat(id uint64, incarnation string) (live bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return false, ErrNotLeading
	}
	return d.assigner.touch(id, incarnation, time.Now()), nil
}

// Callback returns the command that ends a call by its callback. found is false if no attempt of this call and function is
// under way.
func (d *Dispatcher) Callback(id raftcmd.ID, function string, success bool) (f raftcmd.Finish, found bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return f, false, ErrNotLeading
	}
	f, found = d.assigner.callback(id, function, success, time.Now())
	return f, found, nil
}

// Result judges the status that a worker has sent for a call. If an attempt of the call is under way, running is true
// and the command ends that attempt. Otherwise only the command's outcome means anything.
func (d *Dispatcher) Result(id raftcmd.ID, function string, status uint32) (f raftcmd.Finish, running bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return f, false, ErrNotLeading
	}
	f, running = d.assigner.workerResult(id, function, status, time.Now())
	return f, running, nil
}

// Demand returns the demand of every function that has calls.
func (d *Dispatcher) Demand() (*wire.DemandReport, error) {
	d.mu.Lock()
	if d.assigner == nil {
		d.mu.Unlock()
		return nil, ErrNotLeading
	}
	list := d.assigner.snapshot(time.Now())
	d.mu.Unlock()
	d.age(list)
	d.usePublicNames(list)
	return &wire.DemandReport{Node: d.config.Node, Term: d.config.Log.Term(), Full: true, Parts: 1, Functions: list}, nil
}

// NoDemand says whether Demand would list no function. False while this node does not lead.
func (d *Dispatcher) NoDemand() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return false
	}
	for _, l := range d.assigner.queues {
		if l.counts != (counts{}) {
			return false
		}
	}
	return true
}

// Oldest returns, by function, how long the oldest due call has waited for an attempt. Functions
// without such calls are left out. The map is nil while this node does not lead. Call Oldest inside
// the node's View.
func (d *Dispatcher) Oldest(m *fsm.Machine, now time.Time) map[string]time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil {
		return nil
	}
	return d.assigner.oldest(m, now)
}

// age adds to demand for how long the oldest due call of each function has waited.
func (d *Dispatcher) age(list []*wire.FunctionDemand) {
	if !slices.ContainsFunc(list, func(f *wire.FunctionDemand) bool { return f.GetQueued()+f.GetWaiting() > 0 }) {
		return
	}
	d.config.Log.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.assigner == nil {
			return
		}
		now := time.Now()
		for _, f := range list {
			if l := d.assigner.queues[f.GetFunction()]; l != nil {
				f.OldestMs = uint64(max(0, l.oldest(m, now).Milliseconds()))
			}
		}
	})
}

// usePublicNames replaces the stored names in a list by those that scalers and edges know.
func (d *Dispatcher) usePublicNames(list []*wire.FunctionDemand) {
	for _, f := range list {
		f.Function = d.config.Names.Public(f.GetFunction())
	}
}

// Drain ends the streams of all edges and accepts no more, because the node stops.
func (d *Dispatcher) Drain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.draining = true
	if d.assigner != nil {
		for _, s := range slices.Clone(d.assigner.linked) {
			d.assigner.unlink(s)
		}
	}
}

// Stats are figures for metrics. All but Direct are zero while the node does not lead.
type Stats struct {
	Leading  bool
	Runs     int // slots in use by attempts, awaiting callbacks included
	Granting int // grants being proposed
	Sessions int
	Streams  int
	Direct   uint64 // first attempts given with the accept, since the process started
}

// Stats returns the figures of this moment.
func (d *Dispatcher) Stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.assigner
	if o == nil {
		return Stats{Direct: d.direct}
	}
	return Stats{Leading: true, Runs: len(o.attempts), Granting: len(o.pending), Sessions: len(o.sessions), Streams: len(o.linked), Direct: d.direct}
}
