package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// barrierRetryInterval is the delay before a new leader retries a barrier that Raft rejected. A barrier is an
// empty entry that completes once all earlier entries are applied.
const barrierRetryInterval = 20 * time.Millisecond

// leaderDutyRunner runs the leader's duties, which are the functions registered with OnLeading. They start once the
// node has won an election and applied everything committed before, and are canceled as soon as it loses
// leadership.
type leaderDutyRunner struct {
	node *Node

	mu     sync.Mutex // guards the fields below
	duties []func(context.Context)
	// cancelRaftTerm cancels the context of the duties in the current Raft term. It does not make Raft step
	// down. It is nil while the node does not lead.
	cancelRaftTerm context.CancelFunc
	// latestRaftTermDone is closed once the latest Raft term that this node won has ended and its duties have
	// returned. The next term waits for it, so the duties of two terms never overlap.
	latestRaftTermDone chan struct{}
	closed             bool
	period             *servingPeriod // nil unless the node is serving as leader
	periodChanged      chan struct{}  // closed and replaced when period changes
}

// servingPeriod is a period in which this node serves as leader. When the wall clock jumps, the leader has to
// compare it with the other nodes' clocks again, and then starts a new servingPeriod within the same Raft
// term.
type servingPeriod struct {
	raftTerm      uint64
	ctx           context.Context // done when the period ends
	cancel        context.CancelFunc
	clockLease    clockLease // the permission to use this node's wall clock
	runningDuties sync.WaitGroup
}

func newLeaderDutyRunner(n *Node) *leaderDutyRunner {
	alreadyDone := make(chan struct{})
	close(alreadyDone)
	return &leaderDutyRunner{node: n, latestRaftTermDone: alreadyDone, periodChanged: make(chan struct{})}
}

func (l *leaderDutyRunner) addDuty(duty func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.duties = append(l.duties, duty)
	if period := l.period; period != nil {
		period.runningDuties.Go(func() { duty(period.ctx) })
	}
}

// run follows Raft's leadership notifications until the node stops, then waits for the duties to return. It
// never blocks between notifications, because Raft waits for each one to be received.
func (l *leaderDutyRunner) run(leaderCh <-chan bool) {
	for {
		select {
		case isLeader := <-leaderCh:
			l.stopLeading()
			if isLeader {
				l.startLeading()
			}
		case <-l.node.lifetime.Done():
			l.close()
			l.mu.Lock()
			lastTermDone := l.latestRaftTermDone
			l.mu.Unlock()
			<-lastTermDone
			return
		}
	}
}

// close stops leading and ignores any later election wins.
func (l *leaderDutyRunner) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.stopLeading()
}

func (l *leaderDutyRunner) stopLeading() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelRaftTerm != nil {
		l.cancelRaftTerm()
		l.cancelRaftTerm = nil
	}
}

func (l *leaderDutyRunner) startLeading() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	ctx, cancel := context.WithCancel(l.node.lifetime)
	l.cancelRaftTerm = cancel
	prevDone, done := l.latestRaftTermDone, make(chan struct{})
	l.latestRaftTermDone = done
	l.node.background.Go(func() {
		defer close(done)
		defer cancel()
		<-prevDone
		l.serveRaftTerm(ctx)
	})
}

// serveRaftTerm serves one Raft term, from the initial barrier until the last duty returns.
func (l *leaderDutyRunner) serveRaftTerm(ctx context.Context) {
	defer l.setPeriod(nil) // wakes requests in awaitServingPeriod, even if this node never began to serve
	// The loop repeats after each jump of the wall clock. It ends when the node loses the leadership.
	for followsClockJump := false; ; followsClockJump = true {
		raftTerm, ok := l.awaitBarrier(ctx)
		if !ok {
			return
		}
		// Wait until this node's wall clock can be trusted.
		lease, ok := l.node.acquireClockLease(ctx)
		if !ok {
			return
		}
		// clockWasInDoubt means that commands prepared before this lease may carry wrong times, as they do
		// after a clock jump.
		lease.clockWasInDoubt = lease.clockWasInDoubt || followsClockJump
		l.runDuties(ctx, raftTerm, lease)
	}
}

// runDuties runs the leader's duties until ctx is done, or the clock lease (the permission to use this node's
// wall clock) is no longer valid.
func (l *leaderDutyRunner) runDuties(ctx context.Context, raftTerm uint64, lease clockLease) {
	period := &servingPeriod{raftTerm: raftTerm, clockLease: lease}
	period.ctx, period.cancel = context.WithCancel(ctx)
	l.setPeriod(period)
	l.node.log.Info("became leader", "term", raftTerm)
	l.node.waitUntilClockLeaseEnds(period.ctx, lease)
	period.cancel()
	if ctx.Err() == nil {
		l.node.log.Warn("clock change detected; comparing clocks before resuming as leader", "term", raftTerm)
	}
	l.setPeriod(nil)
	period.runningDuties.Wait()
	l.node.log.Info("no longer leader", "term", raftTerm)
}

// setPeriod publishes the current serving period and starts its duties. A nil period means that the node does
// not serve.
func (l *leaderDutyRunner) setPeriod(period *servingPeriod) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.period = period
	close(l.periodChanged)
	l.periodChanged = make(chan struct{})
	if period != nil {
		for _, duty := range l.duties {
			period.runningDuties.Go(func() { duty(period.ctx) })
		}
	}
}

// currentPeriod returns the serving period, or nil if there is none, and a channel that is closed when it
// changes.
func (l *leaderDutyRunner) currentPeriod() (*servingPeriod, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.period, l.periodChanged
}

// awaitBarrier waits until everything committed before this term has been applied locally. The applier, which
// feeds the state machine and tracks the applied index, never sees Raft's internal entries such as the
// barrier, so awaitBarrier advances that index itself. ok is false if the node lost leadership or ctx ended
// first.
func (l *leaderDutyRunner) awaitBarrier(ctx context.Context) (term uint64, ok bool) {
	for ctx.Err() == nil && l.node.raft.State() == raft.Leader {
		term = l.node.raft.CurrentTerm()
		future := l.node.raft.Barrier(enqueueTimeout)
		result := make(chan error, 1)
		go func() { result <- future.Error() }() // leaks only if Raft shuts down with the barrier pending
		select {
		case err := <-result:
			if err != nil {
				l.node.log.Debug("barrier failed", "term", term, "err", err)
				select { // losing the leadership ends the loop
				case <-time.After(barrierRetryInterval):
				case <-ctx.Done():
				}
				continue
			}
		case <-ctx.Done():
			return 0, false
		}
		if l.node.raft.CurrentTerm() != term {
			continue
		}
		if entry, indexed := future.(raft.IndexFuture); indexed {
			l.node.applier.appliedIndex.advance(entry.Index())
		}
		return term, true
	}
	return 0, false
}
