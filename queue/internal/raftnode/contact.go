package raftnode

import (
	"sync"
	"time"
)

// contactTimes records when this node last exchanged status reports with each other member of the Raft
// cluster. It is safe for concurrent use.
type contactTimes struct {
	lastContactAt sync.Map // name → time.Time
}

// track starts tracking a member, counting from now.
func (c *contactTimes) track(name string) { c.lastContactAt.Store(name, time.Now()) }

// untrack stops tracking a removed member.
func (c *contactTimes) untrack(name string) { c.lastContactAt.Delete(name) }

// recordContact records contact with a node. It ignores nodes that are not tracked.
func (c *contactTimes) recordContact(name string) {
	if contactAt, tracked := c.lastContactAt.Load(name); tracked {
		c.lastContactAt.CompareAndSwap(name, contactAt, time.Now())
	}
}

// TimeSinceContact returns the time since this node last had contact with the named member. It returns 0 for this node
// itself.
func (n *Node) TimeSinceContact(name string) time.Duration {
	if contactAt, tracked := n.peerCoordinator.contacts.lastContactAt.Load(name); tracked {
		return time.Since(contactAt.(time.Time))
	}
	return 0
}
