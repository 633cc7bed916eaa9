package raftnode

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// While two nodes have no news for each other, the node with the lower name asks each calmEvery, and the other node
// each calmSeldom. Both hear the other with each question, and edges call a node away after 3 s of silence.
const calmEvery, calmSeldom = 2 * askEvery, 10 * askEvery

// news is the part of a status on which another node acts.
type news struct {
	life, cluster, state string
	progress             admission.Progress
	disk                 uint8
}

func newsOf(s admission.Status) news {
	return news{s.Life, s.Cluster, s.State, s.Progress, s.DiskLevel}
}

// calm finds the questions to other nodes that can be left out. The zero calm is ready, and safe for concurrent use.
type calm struct {
	mu   sync.Mutex
	last map[string]exchanged // by the other node's name; absent: the next question is needed
}

// exchanged is what two nodes have said in an answered question.
type exchanged struct {
	at        time.Time
	own, said news
}

// answered notes a question of this node, and its answer.
func (c *calm) answered(other string, now time.Time, own, said admission.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[string]exchanged{}
	}
	c.last[other] = exchanged{now, newsOf(own), newsOf(said)}
}

// asked notes the question of another node. Only answers count for the rules, so news in a question calls for a
// question in return.
func (c *calm) asked(other string, said admission.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last[other].said != newsOf(said) {
		delete(c.last, other)
	}
}

// reset makes the next question to the other node necessary.
func (c *calm) reset(other string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.last, other)
}

// needless says whether the node with this name and status can leave out a question now.
func (c *calm) needless(name, other string, now time.Time, own admission.Status) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	every := calmSeldom
	if name < other {
		every = calmEvery
	}
	last, member := c.last[other], admission.Member.String()
	if last.own == newsOf(own) && own.State == member && last.said.state == member &&
		now.Sub(last.at) < every-askEvery/2 {
		return true
	}
	delete(c.last, other) // until the question is answered
	return false
}
