package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntriesPipeline implements raft.Transport. It fails if g.gate, which decides with whom this node may
// exchange Raft messages, forbids sending to id, for example because that node belongs to another cluster.
func (g *GuardedTransport) AppendEntriesPipeline(
	id raft.ServerID, address raft.ServerAddress,
) (raft.AppendPipeline, error) {
	if err := g.gate.CheckOutgoing(id); err != nil {
		return nil, err
	}
	p, err := g.Network.AppendEntriesPipeline(id, address)
	if err != nil {
		return nil, err
	}
	return newGuardedPipeline(g, id, p), nil
}

// guardedPipeline is an AppendEntries pipeline to one follower that closes itself at the first rejected request.
//
// The Raft library's own pipeline stays open after a rejection (hashicorp/raft #612). The goroutine that
// reads the responses exits, and a later request blocks forever waiting for it. Heartbeats continue, so the
// follower starts no election, but it never receives another entry.
type guardedPipeline struct {
	raft.AppendPipeline
	transport *GuardedTransport
	follower  raft.ServerID
	responses chan raft.AppendFuture
	closed    chan struct{}
	closeOnce sync.Once
	repeats   repeatFilter // used only by Raft's sending goroutine
}

func newGuardedPipeline(g *GuardedTransport, to raft.ServerID, p raft.AppendPipeline) *guardedPipeline {
	pipeline := &guardedPipeline{
		AppendPipeline: p,
		transport:      g,
		follower:       to,
		responses:      make(chan raft.AppendFuture),
		closed:         make(chan struct{}),
	}
	go pipeline.forwardResponses() // until Close, which raft always calls
	return pipeline
}

// AppendEntries implements raft.AppendPipeline. It may skip a repeat, which is a request without entries that
// equals the previous one. In that case it returns a nil future, which is safe because Raft only takes
// futures from Consumer.
func (p *guardedPipeline) AppendEntries(
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	// If the request is full by the library's limit, add more entries so that a lagging follower catches up
	// faster.
	p.transport.extendBatch(req)
	for {
		if err := p.transport.gate.CheckOutgoing(p.follower); err != nil {
			return nil, err
		}
		if !p.repeats.trySkip(time.Now(), req, p.followerContact(req.Term)) {
			return p.AppendPipeline.AppendEntries(req, resp)
		}
		if !p.staysIdleUntilNextTick(req) {
			return nil, nil
		}
	}
}

// staysIdleUntilNextTick blocks until the next tick of the Pacer, which aligns an idle leader's messages to
// save CPU wake-ups, and reports whether there is still nothing new to send. Returning to Raft instead would
// only make it set a timer for the same request. It blocks only if everything is committed, because then
// nothing but a new entry can change the request.
func (p *guardedPipeline) staysIdleUntilNextTick(req *raft.AppendEntriesRequest) bool {
	return req.LeaderCommitIndex == req.PrevLogEntry && p.transport.isLeaderIn(req.Term) &&
		p.transport.Pacer.delayRepeat(p.closed, req.PrevLogEntry) && p.transport.isLeaderIn(req.Term)
}

// followerContact returns what the repeat filter needs to judge whether the follower is healthy. A
// confirmation is a response in the request's term, which shows that the follower accepts this leader.
func (p *guardedPipeline) followerContact(term uint64) followerContact {
	return followerContact{
		confirmedAt:     p.transport.Confirmations.lastConfirmedAt(string(p.follower), term),
		failedRequests:  p.transport.failedRequests.Load(),
		electionTimeout: p.transport.electionTimeout,
	}
}

// Consumer implements raft.AppendPipeline.
func (p *guardedPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *guardedPipeline) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}

// forwardResponses passes responses on to Raft. It closes the pipeline after the first rejection, because
// Raft's reader exits at that point.
func (p *guardedPipeline) forwardResponses() {
	for {
		select {
		case future := <-p.AppendPipeline.Consumer():
			p.transport.Confirmations.Record(string(p.follower), future.Start(), future.Request().Term, future.Response().Term)
			p.transport.StoredIndexes.record(string(p.follower), future.Request(), future.Response())
			accepted := future.Response().Success
			select {
			case p.responses <- future:
			case <-p.closed:
				return
			}
			if !accepted {
				_ = p.Close() // never fails
				return
			}
		case <-p.closed:
			return
		}
	}
}
