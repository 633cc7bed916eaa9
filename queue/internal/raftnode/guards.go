package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	diskCheckInterval = time.Second
	// A warning is logged if tooManyElections or more take place within electionCountWindow.
	electionCountWindow, tooManyElections = time.Minute, 5
)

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

// watchDisk monitors disk usage. If the leader's disk is nearly full, it transfers leadership to a node with
// more space.
func (n *Node) watchDisk() {
	tick := notify.NewTicker(diskCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-n.lifetime.Done():
			return
		}
		if err := n.disk.Refresh(); err != nil {
			n.log.Warn("failed to check disk usage", "err", err)
			continue
		}
		// The level rises as the disk fills up.
		if n.disk.Level() < disk.LevelTransferLeadership || n.raft.State() != raft.Leader {
			continue
		}
		n.transferToVoterWithSpace()
	}
}

// transferToVoterWithSpace transfers leadership to the voter with the most space among those that can lead, if any.
func (n *Node) transferToVoterWithSpace() {
	for _, successor := range n.peerCoordinator.votersWithSpace() {
		if _, err := n.findSuccessor(n.lifetime, []string{successor}); err != nil {
			n.log.Debug("voter with space cannot lead", "err", err)
			continue
		}
		n.log.Warn("disk nearly full; transferring leadership",
			"to", successor, "used_percent", int(n.disk.Space().UsedPercent))
		err := n.transferLeadership(n.lifetime, successor)
		if err == nil {
			return
		}
		n.log.Warn("leadership transfer failed", "to", successor, "err", err)
	}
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
		if elections := term - previousTerm; elections >= tooManyElections && elections < admission.RestoreTermGap {
			n.log.Warn("frequent leader elections: give the queue nodes more CPU, a faster disk or network, "+
				"or raise QUEUE_ELECTION_TIMEOUT",
				"elections", elections, "within", electionCountWindow.String(),
				"election_timeout", n.config.ElectionTimeout.String())
		}
		previousTerm = term
	}
}

// CallRejectionReason returns the reason why this node currently rejects new calls, or "" if it accepts them.
// It rejects calls when its own disk is nearly full, or when no majority of nodes has enough space.
// External callers see the reason, so it names no path.
func (n *Node) CallRejectionReason() string {
	const remedy = "; free or add disk space"
	if n.disk.Level() >= disk.LevelRejectCalls {
		return fmt.Sprintf("the disk of %s is %.0f%% full", n.config.Name, n.disk.Space().UsedPercent) + remedy
	}
	if n.peerCoordinator.diskLevelBlocksQuorum(disk.LevelRejectCalls) {
		return "the disks of most nodes are nearly full" + remedy
	}
	return ""
}

// LogFullReason returns the reason why the log accepts no entries at all, or "" if it can grow. The log stops when
// this node's disk is full, or when no majority of nodes has space.
func (n *Node) LogFullReason() string {
	if n.disk.Level() >= disk.LevelFull {
		return fmt.Sprintf("the disk of queue node %s is %.0f%% full", n.config.Name, n.disk.Space().UsedPercent)
	}
	if n.peerCoordinator.diskLevelBlocksQuorum(disk.LevelFull) {
		return "the disks of most queue nodes are full"
	}
	return ""
}

// NotStoringReason returns the reason why this node stores no entries, or "" if it does.
func (n *Node) NotStoringReason() string {
	switch {
	case n.disk.Level() >= disk.LevelFull:
		return fmt.Sprintf("its disk is %.0f%% full", n.disk.Space().UsedPercent)
	case n.WriteStallDuration() > 0:
		return "a write to its disk is stalled"
	}
	return ""
}

// AvailableBytes returns how many more bytes fit on the disk before this node rejects calls.
func (n *Node) AvailableBytes() int64 { return n.disk.Status().AvailableBytes }

// DiskStatus returns the disk's usage, level and effective limits from the last check.
func (n *Node) DiskStatus() disk.Status { return n.disk.Status() }

// measureDisk returns the usage of the disk, and the space that a snapshot needs on it. A received snapshot
// is a second state file. Payloads that are still in the log count twice: they are part of that file, and
// sending a snapshot first copies them into this node's own file, which must not raise the level.
func (n *Node) measureDisk(dir string) (disk.Space, error) {
	space, err := n.config.StatDisk(dir)
	if err != nil {
		return disk.Space{}, err
	}
	// Asking the store for its size would block while it replaces or remaps the file.
	if info, err := os.Stat(filepath.Join(dir, stateDir, "state.db")); err == nil {
		space.SnapshotBytes = info.Size()
	}
	if n.store != nil { // the first check precedes opening it
		space.SnapshotBytes += 2 * n.store.ReferencedBytes()
	}
	return space, nil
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
