package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// barrierPause is between attempts of a leader whose barrier was refused, as during a hand-over.
const barrierPause = 20 * time.Millisecond

// leadership is Raft's leadership with the duties of a leader. A node leads once it has applied everything that was committed
// before, and leaves at once when it loses the leadership.
type leadership struct {
	node *Node

	mu       sync.Mutex // guards the fields below
	duties   []func(context.Context)
	cancel   context.CancelFunc // of the current or last term; nil before the first
	previous chan struct{}      // closed when the last term's duties have returned
	ended    bool
	term     *term         // nil: this node does not lead
	changed  chan struct{} // closed and replaced when term changes
}

// term in which this node leads. A jump of the clock begins a new one within the same Raft term.
type term struct {
	number uint64
	ctx    context.Context
	cancel context.CancelFunc
	clock  clockLease
	duties sync.WaitGroup
}

func newLeadership(n *Node) *leadership {
	first := make(chan struct{})
	close(first)
	return &leadership{node: n, previous: first, changed: make(chan struct{})}
}

func (o *leadership) add(duty func(context.Context)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.duties = append(o.duties, duty)
	if t := o.term; t != nil {
		t.duties.Go(func() { duty(t.ctx) })
	}
}

// watch follows raft's notices about leadership until the node's life ends, and then waits for the last duties. It
// never blocks between two notices, because raft waits for it.
func (o *leadership) watch(notify <-chan bool) {
	for {
		select {
		case leading := <-notify:
			o.leave()
			if leading {
				o.enter()
			}
		case <-o.node.life.Done():
			o.end()
			o.mu.Lock()
			last := o.previous
			o.mu.Unlock()
			<-last
			return
		}
	}
}

// end ends leading for good.
func (o *leadership) end() {
	o.mu.Lock()
	o.ended = true
	o.mu.Unlock()
	o.leave()
}

func (o *leadership) leave() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.cancel != nil {
		o.cancel()
		o.cancel = nil
	}
}

func (o *leadership) enter() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return
	}
	ctx, cancel := context.WithCancel(o.node.life)
	o.cancel = cancel
	before, after := o.previous, make(chan struct{})
	o.previous = after
	o.node.background.Go(func() {
		defer close(after)
		defer cancel()
		<-before
		o.serve(ctx)
	})
}

// serve does the work of one term, from the barrier to the return of the last duty.
func (o *leadership) serve(ctx context.Context) {
	defer o.set(nil) // releases the requests that wait for a term which never began
	for restarted := false; ; restarted = true {
		number, ok := o.barrier(ctx)
		if !ok {
			return
		}
		lease, ok := o.node.acquireClockLease(ctx)
		if !ok {
			return
		}
		lease.disturbed = lease.disturbed || restarted
		o.runDuties(ctx, number, lease)
	}
}

// runDuties runs the leader's duties until ctx or the clock lease ends.
func (o *leadership) runDuties(ctx context.Context, number uint64, lease clockLease) {
	t := &term{number: number, clock: lease}
	t.ctx, t.cancel = context.WithCancel(ctx)
	o.set(t)
	o.node.log.Info("leads", "term", number)
	o.node.holdClockLease(t.ctx, lease)
	t.cancel()
	if ctx.Err() == nil {
		o.node.log.Warn("a clock has changed: comparing the clocks before leading on", "term", number)
	}
	o.set(nil)
	t.duties.Wait()
	o.node.log.Info("leads no more", "term", number)
}

func (o *leadership) set(t *term) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.term = t
	close(o.changed)
	o.changed = make(chan struct{})
	if t != nil {
		for _, duty := range o.duties {
			t.duties.Go(func() { duty(t.ctx) })
		}
	}
}

func (o *leadership) current() (*term, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.term, o.changed
}

// barrier waits until everything that was committed before this term is applied here. It notes the barrier's index as
// applied, because the entries that raft keeps to itself are below it.
func (o *leadership) barrier(ctx context.Context) (term uint64, ok bool) {
	for ctx.Err() == nil && o.node.raft.State() == raft.Leader {
		term = o.node.raft.CurrentTerm()
		future := o.node.raft.Barrier(enqueueTimeout)
		answer := make(chan error, 1)
		go func() { answer <- future.Error() }() // stays behind only if raft shuts down with the barrier in it
		select {
		case err := <-answer:
			if err != nil {
				o.node.log.Debug("barrier failed", "term", term, "err", err)
				select { // losing the leadership ends the loop
				case <-time.After(barrierPause):
				case <-ctx.Done():
				}
				continue
			}
		case <-ctx.Done():
			return 0, false
		}
		if o.node.raft.CurrentTerm() != term {
			continue
		}
		if entry, indexed := future.(raft.IndexFuture); indexed {
			o.node.applier.index.advance(entry.Index())
		}
		return term, true
	}
	return 0, false
}
