package raftnode

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// While neither node's status changes, the node with the lower name polls the other every idlePollInterval,
// and is polled back every idleReversePollInterval. Each poll counts as contact for both nodes. Edges report
// a node as down after 3 s without contact.
const idlePollInterval, idleReversePollInterval = 2 * statusInterval, 10 * statusInterval

// statusSummary is the part of a status that other nodes act on.
type statusSummary struct {
	incarnation, cluster, state string
	progress                    admission.Progress
	diskLevel                   uint8
}

func summarizeStatus(s admission.Status) statusSummary {
	return statusSummary{s.Incarnation, s.Cluster, s.State, s.Progress, s.DiskLevel}
}

// statusPollFilter polls a peer less often while neither node's status changes. The zero value is ready to
// use and safe for concurrent use.
type statusPollFilter struct {
	mu   sync.Mutex
	last map[string]statusExchange // by peer name; without an entry, the next poll is required
}

// statusExchange records the statuses from a successful poll.
type statusExchange struct {
	at          time.Time
	own, remote statusSummary
}

// recordResponse records a successful poll by this node.
func (f *statusPollFilter) recordResponse(peer string, now time.Time, own, remote admission.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last == nil {
		f.last = map[string]statusExchange{}
	}
	f.last[peer] = statusExchange{now, summarizeStatus(own), summarizeStatus(remote)}
}

// recordRequest handles a poll from a peer. Admission relies on responses only, so if the request shows a
// changed status, this node must poll the peer in return.
func (f *statusPollFilter) recordRequest(peer string, remote admission.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last[peer].remote != summarizeStatus(remote) {
		delete(f.last, peer)
	}
}

// reset forces the next poll of the peer.
func (f *statusPollFilter) reset(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.last, peer)
}

// canSkip reports whether the node with the given name and status can skip polling peer now.
func (f *statusPollFilter) canSkip(name, peer string, now time.Time, own admission.Status) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	interval := idleReversePollInterval
	if name < peer {
		interval = idlePollInterval
	}
	last, member := f.last[peer], admission.Member.String()
	if last.own == summarizeStatus(own) && own.State == member && last.remote.state == member &&
		now.Sub(last.at) < interval-statusInterval/2 {
		return true
	}
	delete(f.last, peer) // keep polling until a poll succeeds
	return false
}
