package raftnode

import "sync"

// leaderChecks lets concurrent readers share calls of Raft's VerifyLeader. Safe for concurrent use.
//
// The library queues these calls in a channel of 64, which only its main loop empties, and that loop also writes the
// log. If the channel fills up while the disk stalls, the heartbeats block on it, and the followers elect a new leader.
// So only one check is under way at a time, and all readers who arrive meanwhile share the next one.
type leaderChecks struct {
	verify func() error

	mu      sync.Mutex   // guards the fields below
	next    *leaderCheck // not started yet; nil if no reader is waiting
	running bool
}

// leaderCheck is one call of VerifyLeader.
type leaderCheck struct {
	done chan struct{}
	err  error // valid once done is closed
}

// join returns a check that begins after the call. A check that is under way could have been confirmed before the
// reader arrived, so it is never returned. join does not block.
func (c *leaderChecks) join() *leaderCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil {
		c.next = &leaderCheck{done: make(chan struct{})}
	}
	if !c.running {
		c.running = true
		go c.run() // Stop does not wait for it: the library may leave a check unanswered at its shutdown
	}
	return c.next
}

func (c *leaderChecks) run() {
	for check := c.takeNext(); check != nil; check = c.takeNext() {
		check.err = c.verify()
		close(check.done)
	}
}

// takeNext closes the next check to further readers and returns it. If there is none, run has to end.
func (c *leaderChecks) takeNext() *leaderCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	check := c.next
	c.next, c.running = nil, check != nil
	return check
}
