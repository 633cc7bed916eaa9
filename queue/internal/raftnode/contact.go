package raftnode

import (
	"sync"
	"time"
)

// contactTimes records when this node last exchanged a status with each other member. It is safe for
// concurrent use.
type contactTimes struct {
	last sync.Map // name → time.Time
}

// track starts tracking a member, counting from now.
func (c *contactTimes) track(name string) { c.last.Store(name, time.Now()) }

// forget stops tracking a removed member.
func (c *contactTimes) forget(name string) { c.last.Delete(name) }

// touch records contact with a node. It ignores nodes that are not tracked.
func (c *contactTimes) touch(name string) {
	if previous, tracked := c.last.Load(name); tracked {
		c.last.CompareAndSwap(name, previous, time.Now())
	}
}

// Silence returns the time since this node last had contact with the named member. It returns 0 for this node
// itself.
func (n *Node) Silence(name string) time.Duration {
	if previous, tracked := n.peers.contacts.last.Load(name); tracked {
		return time.Since(previous.(time.Time))
	}
	return 0
}
