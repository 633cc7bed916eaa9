package raftnode

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// A warning is logged if tooManyElections or more take place within electionCountWindow.
const electionCountWindow, tooManyElections = time.Minute, 5

// watchWrites isolates the node while a disk write is stalled: it neither sends nor accepts Raft messages, as
// if it were partitioned. Otherwise a stalled leader would stay in office: its Raft main loop is stuck in the
// write and cannot transfer leadership, but other goroutines keep sending heartbeats, which prevent an
// election. Once it is isolated, the others elect a new leader, and this node rejoins as a follower when the
// write returns.
func (n *Node) watchWrites() {
	minIsolationDuration := 2 * n.config.ElectionTimeout // long enough for the others to elect a leader, if they can
	var stalledSince time.Time
	// Monitor calls the function repeatedly with the age of the oldest write in progress, or 0 if there is
	// none. It does so more often while the function returns true.
	n.writeWatch.Monitor(n.lifetime, n.config.WriteTimeout, func(oldestWriteAge time.Duration) (isStalled bool) {
		switch stalled := oldestWriteAge > n.config.WriteTimeout; {
		case stalled && stalledSince.IsZero():
			stalledSince = time.Now()
			n.log.Error("write to the data directory is stalled",
				"for", oldestWriteAge.String(), "dir", n.config.Dir, "leading", n.IsLeader())
			if n.voterCount() > 1 { // otherwise no other node could take over
				n.gate.isolated.Store(true)
				n.dutyRunner.stopLeading()
			}
		// The stall is over once no write is in progress, the others have had time for an election, and Raft
		// has stepped down if this node was isolated as the leader.
		case !stalled && !stalledSince.IsZero() && oldestWriteAge == 0 && time.Since(stalledSince) > minIsolationDuration &&
			(!n.gate.isolated.Load() || n.raft.State() != raft.Leader):
			n.log.Warn("writes to the data directory have resumed", "after", time.Since(stalledSince).String())
			n.gate.isolated.Store(false)
			stalledSince = time.Time{}
		}
		return !stalledSince.IsZero()
	})
}

// watchElections warns about frequent elections. A leader steps down when it has no contact with a majority
// for ElectionTimeout, which happens even with all nodes up if they are starved of CPU.
func (n *Node) watchElections() {
	tick := time.NewTicker(electionCountWindow)
	defer tick.Stop()
	for previousTerm := n.raft.CurrentTerm(); ; {
		select {
		case <-tick.C:
		case <-n.lifetime.Done():
			return
		}
		term := n.raft.CurrentTerm()
		elections := term - previousTerm
		// A leader also steps down if it cannot store an entry, which has its own message.
		if elections >= tooManyElections && elections < admission.RestoreTermGap && n.disk.Level() < disk.LevelFull {
			n.log.Warn("frequent leader elections: give the queue nodes more CPU, a faster disk or network, "+
				"or raise QUEUE_ELECTION_TIMEOUT",
				"elections", elections, "within", electionCountWindow.String(),
				"election_timeout", n.config.ElectionTimeout.String())
		}
		previousTerm = term
	}
}

// NotStoringReason returns the reason why this node stores no entries, or "" if it does.
func (n *Node) NotStoringReason() string {
	if n.WriteStallDuration() > 0 {
		return "a write to its disk is stalled"
	}
	return n.diskRefusal()
}

// WriteStallDuration returns the duration of the longest write in progress if it exceeds WriteTimeout, and 0
// otherwise.
func (n *Node) WriteStallDuration() time.Duration {
	if oldestWriteAge := n.writeWatch.OldestWriteAge(); oldestWriteAge > n.config.WriteTimeout {
		return oldestWriteAge
	}
	return 0
}

// VotingStatus reports whether this node takes part in elections, and returns the name of its admission
// state, which says how far its data directory has been verified (see admission.State).
func (n *Node) VotingStatus() (isVoting bool, stateName string) {
	_, isVoting = n.OwnMembership()
	state := n.peerCoordinator.admissionState()
	return isVoting && state.MayVote(), state.String()
}

// AdmissionStatus reports whether this node's data directory is known to be complete, so that the node may
// vote. If not, waitReason explains what the node is waiting for.
func (n *Node) AdmissionStatus() (mayVote bool, waitReason string) {
	switch state := n.peerCoordinator.admissionState(); state {
	case admission.Empty:
		return false, "the data directory is empty: waiting for all other initial members to start"
	case admission.AwaitingAdd:
		return false, "not a member yet: waiting for `queue add` on a member"
	case admission.Refilling:
		if refusal := n.diskRefusal(); refusal != "" {
			return false, "cannot copy data from the leader: " + refusal
		}
		if isMember, _ := n.OwnMembership(); !isMember {
			return false, "the leader has not started replicating to this node (check with `queue members` that " +
				n.config.Name + " is a member)"
		}
		return false, "copying data from the leader"
	case admission.Unconfirmed:
		if n.peerCoordinator.countOtherVoters(func(peer *admission.Peer) bool { return peer.HasOtherHistory }) > 0 {
			return false, "another node has a different history: start all nodes, so that a majority can decide"
		}
		return false, "waiting for a majority of nodes to confirm that the data directory is not an older copy"
	default:
		return true, ""
	}
}
