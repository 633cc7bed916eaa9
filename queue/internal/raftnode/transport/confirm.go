package transport

import (
	"sync"
	"time"
)

// Confirmations tracks, for each follower, the latest message by which it acknowledged this node as leader.
//
// VerifyLeader in hashicorp/raft accepts any response that arrives after the call, even one to a much older
// request. A leader that was paused while another took over finds such responses in its sockets and would
// serve stale reads. Confirmations are therefore dated by when the request was sent.
type Confirmations struct {
	mu      sync.Mutex // guards the fields below
	byNode  map[string]confirmation
	changed chan struct{} // closed at the next confirmation; nil if there are no waiters
}

// confirmation records that a node responded to a request sent at sentAt, and that its Raft term then equaled
// the request's, so it knew of no newer leader.
type confirmation struct {
	term   uint64
	sentAt time.Time // on this node's monotonic clock
}

// Record notes a node's response to a request that was sent at sentAt. It ignores a response whose term
// differs from the request's.
func (c *Confirmations) Record(node string, sentAt time.Time, requestTerm, responseTerm uint64) {
	if responseTerm != requestTerm {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.byNode[node]; last.term > requestTerm || (last.term == requestTerm && !sentAt.After(last.sentAt)) {
		return
	}
	if c.byNode == nil {
		c.byNode = map[string]confirmation{}
	}
	c.byNode[node] = confirmation{requestTerm, sentAt}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// lastConfirmedAt returns the send time of the latest request in term that the node acknowledged, or the zero
// time.
func (c *Confirmations) lastConfirmedAt(node string, term uint64) (sentAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.byNode[node]; last.term == term {
		return last.sentAt
	}
	return time.Time{}
}

// CountSince returns how many of the nodes have acknowledged a request in term that was sent after the given
// time. The channel is closed when the count may have changed.
func (c *Confirmations) CountSince(
	nodes []string, term uint64, sentAfter time.Time,
) (count int, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range nodes {
		if last := c.byNode[node]; last.term == term && last.sentAt.After(sentAfter) {
			count++
		}
	}
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return count, c.changed
}
