package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// barrierRetryInterval is the delay before a new leader retries a barrier that Raft rejected, as it does
// during a leadership transfer. A barrier is an empty entry that completes once all earlier entries are
// applied.
const barrierRetryInterval = 20 * time.Millisecond

// leadership runs the leader's duties, which are the functions registered with OnLeading. They start once the
// node has won an election and applied everything committed before, and are canceled as soon as it loses
// leadership.
type leadership struct {
	node *Node

	mu           sync.Mutex // guards the fields below
	duties       []func(context.Context)
	cancelTerm   context.CancelFunc // cancels the current term; may be nil
	prevTermDone chan struct{}      // closed when the last term's duties have returned
	closed       bool
	term         *leaderTerm   // nil unless the node is serving as leader
	termChanged  chan struct{} // closed and replaced when term changes
}

// leaderTerm is a period in which this node serves as leader. When the wall clock jumps, the leader has to
// compare it with the other nodes' clocks again, and then starts a new leaderTerm within the same Raft term.
type leaderTerm struct {
	raftTerm      uint64
	ctx           context.Context
	cancel        context.CancelFunc
	clockLease    clockLease
	runningDuties sync.WaitGroup
}

func newLeadership(n *Node) *leadership {
	alreadyDone := make(chan struct{})
	close(alreadyDone)
	return &leadership{node: n, prevTermDone: alreadyDone, termChanged: make(chan struct{})}
}

func (l *leadership) addDuty(duty func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.duties = append(l.duties, duty)
	if t := l.term; t != nil {
		t.runningDuties.Go(func() { duty(t.ctx) })
	}
}

// run follows Raft's leadership notifications until the node stops, then waits for the duties to return. It
// never blocks between notifications, because Raft waits for each one to be received.
func (l *leadership) run(leaderCh <-chan bool) {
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
			lastTermDone := l.prevTermDone
			l.mu.Unlock()
			<-lastTermDone
			return
		}
	}
}

// close stops leading and ignores any later election wins.
func (l *leadership) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.stopLeading()
}

func (l *leadership) stopLeading() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelTerm != nil {
		l.cancelTerm()
		l.cancelTerm = nil
	}
}

func (l *leadership) startLeading() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	ctx, cancel := context.WithCancel(l.node.lifetime)
	l.cancelTerm = cancel
	prevDone, done := l.prevTermDone, make(chan struct{})
	l.prevTermDone = done
	l.node.background.Go(func() {
		defer close(done)
		defer cancel()
		<-prevDone
		l.serveTerm(ctx)
	})
}

// serveTerm serves one Raft term, from the initial barrier until the last duty returns.
func (l *leadership) serveTerm(ctx context.Context) {
	defer l.setTerm(nil) // wakes requests in awaitLeaderTerm, even if this node never began to serve
	for restarted := false; ; restarted = true {
		raftTerm, ok := l.awaitBarrier(ctx)
		if !ok {
			return
		}
		lease, ok := l.node.acquireClockLease(ctx)
		if !ok {
			return
		}
		lease.clockWasInDoubt = lease.clockWasInDoubt || restarted
		l.runDuties(ctx, raftTerm, lease)
	}
}

// runDuties runs the leader's duties until ctx is done, or the clock lease (the permission to use this node's
// wall clock) is no longer valid.
func (l *leadership) runDuties(ctx context.Context, raftTerm uint64, lease clockLease) {
	t := &leaderTerm{raftTerm: raftTerm, clockLease: lease}
	t.ctx, t.cancel = context.WithCancel(ctx)
	l.setTerm(t)
	l.node.log.Info("became leader", "term", raftTerm)
	l.node.monitorClockLease(t.ctx, lease)
	t.cancel()
	if ctx.Err() == nil {
		l.node.log.Warn("clock change detected; comparing clocks before resuming as leader", "term", raftTerm)
	}
	l.setTerm(nil)
	t.runningDuties.Wait()
	l.node.log.Info("no longer leader", "term", raftTerm)
}

// setTerm publishes the current term and, unless t is nil, starts the duties.
func (l *leadership) setTerm(t *leaderTerm) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = t
	close(l.termChanged)
	l.termChanged = make(chan struct{})
	if t != nil {
		for _, duty := range l.duties {
			t.runningDuties.Go(func() { duty(t.ctx) })
		}
	}
}

func (l *leadership) currentTerm() (*leaderTerm, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term, l.termChanged
}

// awaitBarrier waits until everything committed before this term has been applied locally. It advances the
// applied index to the barrier's, because Raft's internal entries never reach the applier.
func (l *leadership) awaitBarrier(ctx context.Context) (term uint64, ok bool) {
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
