package raftnode

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// Nodes poll each other's status, normally every statusInterval. While neither node's status changes, the node whose
// name sorts first polls the other every idlePollInterval, and is polled back every idleReversePollInterval. Each poll
// counts as contact for both nodes. idlePollInterval must stay below 3 s, because edges report a node as down after
// that long without contact.
const idlePollInterval, idleReversePollInterval = 2 * statusInterval, 10 * statusInterval

// statusSummary is the part of a status that other nodes act on.
type statusSummary struct {
	// incarnation is random for each process start, and cluster is the cluster's ID. state is the admission
	// state: a node is admitted, and may vote, once its data directory has been verified.
	incarnation, cluster, state string
	// progress is the node's Raft term and commit index.
	progress admission.Progress
	// diskLevel is a disk.Level: which usage limit the node's disk has reached.
	diskLevel uint8
}

func summarizeStatus(s admission.Status) statusSummary {
	return statusSummary{s.Incarnation, s.ClusterID, s.State, s.Progress, s.DiskLevel}
}

// statusPollFilter polls a peer less often while neither node's status changes. The zero value is ready to
// use and safe for concurrent use.
type statusPollFilter struct {
	mu           sync.Mutex
	lastExchange map[string]statusExchange // by peer name; without an entry, the next poll is required
}

// statusExchange records the statuses from a successful poll.
type statusExchange struct {
	polledAt    time.Time
	own, remote statusSummary
}

// recordResponse records a successful poll by this node.
func (f *statusPollFilter) recordResponse(peer string, now time.Time, own, remote admission.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lastExchange == nil {
		f.lastExchange = map[string]statusExchange{}
	}
	f.lastExchange[peer] = statusExchange{now, summarizeStatus(own), summarizeStatus(remote)}
}

// recordRequest handles a poll from a peer. This node updates its record of a peer's admission state only
// from responses to its own polls, so if the request shows a changed status, it must poll the peer in return.
func (f *statusPollFilter) recordRequest(peer string, remote admission.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lastExchange[peer].remote != summarizeStatus(remote) {
		delete(f.lastExchange, peer)
	}
}

// requireNextPoll makes sure that the next poll of the peer is not skipped.
func (f *statusPollFilter) requireNextPoll(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.lastExchange, peer)
}

// trySkip reports whether this node, whose status is own, can skip polling peer now. If not, it forgets the last poll.
func (f *statusPollFilter) trySkip(ownName, peer string, now time.Time, own admission.Status) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	interval := idleReversePollInterval
	if ownName < peer {
		interval = idlePollInterval
	}
	previous, admittedState := f.lastExchange[peer], admission.Admitted.String()
	// trySkip is called once per statusInterval. Without the margin of half a statusInterval, a call that
	// comes slightly early would put off a due poll until the next call.
	if previous.own == summarizeStatus(own) && own.State == admittedState && previous.remote.state == admittedState &&
		now.Sub(previous.polledAt) < interval-statusInterval/2 {
		return true
	}
	delete(f.lastExchange, peer) // keep polling until a poll succeeds
	return false
}
