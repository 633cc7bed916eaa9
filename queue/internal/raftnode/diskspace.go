package raftnode

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// This file has the reactions to a disk's level. The cluster refuses new work and keeps everything else going, because
// sessions, results and deletions are small, and only they can free space.

const diskCheckInterval = time.Second

// watchDisk monitors disk usage. It has space reclaimed when that is worthwhile, and if the leader's disk is nearly
// full, it transfers leadership to a node with more space.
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
		if n.isShortOfSpace() {
			n.reclaimDue.Send()
		}
		if n.disk.Level() >= disk.LevelTransferLeadership && n.raft.State() == raft.Leader {
			n.transferToVoterWithSpace()
		}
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

// CallRejectionReason returns the reason why this node currently rejects new calls, or "" if it accepts them.
// It rejects calls when its own disk is nearly full, or when no majority of nodes has enough space.
// External callers see the reason, so it names no path.
func (n *Node) CallRejectionReason() string {
	const remedy = "; free or add disk space"
	if n.disk.Level() >= disk.LevelRejectCalls {
		return fmt.Sprintf("the disk of %s is %.0f%% full", n.config.Name, n.disk.Space().UsedPercent) + remedy
	}
	var quorumSize, otherCount, refusingCount, fullCount, storingCount int
	n.peerCoordinator.withAdmission(func(adm *admission.Node) {
		quorumSize, otherCount = adm.QuorumSize(), len(adm.OtherVoters())
		refusingCount = adm.CountOtherVoters(hasReached(disk.LevelRejectCalls))
		if refusingCount > 0 {
			fullCount = adm.CountOtherVoters(hasReached(disk.LevelFull))
			storingCount = adm.CountOtherVoters(canStoreNewWork)
		}
	})
	switch {
	case otherCount+1-refusingCount < quorumSize:
		return "the disks of most nodes are nearly full" + remedy
	case fullCount > 0 && storingCount+1 < quorumSize:
		return "the disk of one node is full, and another node is unavailable" + remedy
	}
	return ""
}

// hasReached returns a function that reports whether a peer's disk was at the level or above at its last report.
func hasReached(level disk.Level) func(*admission.Peer) bool {
	return func(peer *admission.Peer) bool {
		return peer.HasResponded && disk.Level(peer.LastStatus.DiskLevel) >= level
	}
}

// hasRoom reports whether a peer is up, and has the space to follow the leader.
func hasRoom(peer *admission.Peer) bool {
	return peer.IsReachable() && !hasReached(disk.LevelFull)(peer) && peer.LastStatus.DiskRefusal == ""
}

// canStoreNewWork reports whether a majority can rely on a peer.
func canStoreNewWork(peer *admission.Peer) bool {
	return hasRoom(peer) && peer.LastStatus.MayVote() && !peer.HasOtherHistory && !peer.InOtherCluster
}

// isFullAndNotNeeded reports whether this node's disk is full, while the other voters form a majority that has space.
// The node then neither stores entries nor campaigns, because that majority accepts new work, which would take its
// last blocks.
func (n *Node) isFullAndNotNeeded() (isNotNeeded bool) {
	if n.disk.Level() < disk.LevelFull {
		return false
	}
	n.peerCoordinator.withAdmission(func(adm *admission.Node) {
		isNotNeeded = adm.CountOtherVoters(canStoreNewWork) >= adm.QuorumSize()
	})
	return isNotNeeded
}

// diskRefusal returns the reason why this node's disk keeps it from following the leader, or "".
func (n *Node) diskRefusal() string {
	if err := n.checkRoomForOfferedSnapshot(); err != nil {
		return err.Error()
	}
	if n.isFullAndNotNeeded() {
		return fmt.Sprintf("its disk is %.0f%% full", n.disk.Space().UsedPercent)
	}
	return ""
}

// checkRoomForOfferedSnapshot returns an error if the leader has offered a snapshot that does not fit on the disk.
func (n *Node) checkRoomForOfferedSnapshot() error {
	if err := n.disk.Space().CheckRoom(n.offeredSnapshotBytes.Load()); err != nil {
		return fmt.Errorf("the leader's snapshot does not fit: %w", err)
	}
	return nil
}

// considerSnapshot records the size of the snapshot that the leader wants to send, if it does not fit.
func (n *Node) considerSnapshot(size int64) {
	n.offeredSnapshotBytes.Store(size)
	if err := n.checkRoomForOfferedSnapshot(); err != nil {
		n.log.Warn("node cannot catch up", "err", err, "dir", n.config.Dir)
	} else {
		n.offeredSnapshotBytes.Store(0) // the free space falls as the snapshot arrives
	}
}

// OfferSnapshot implements transport.Gate.
func (g *admissionGate) OfferSnapshot(to raft.ServerID, address raft.ServerAddress, size int64) error {
	p := g.node.peerCoordinator
	offer := p.ownStatus()
	offer.OfferedSnapshotBytes = min(size, stateFileBytes(g.node.config.Dir)) // the recipient keeps the holes
	response, err := p.requestStatus(Member{Name: string(to), RaftAddress: string(address)}, offer)
	if err != nil || response.DiskRefusal == "" {
		return err
	}
	return fmt.Errorf("%s stores no entries: %s", to, response.DiskRefusal)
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
	space.SnapshotBytes = stateFileBytes(dir)
	if n.store != nil { // the first check precedes opening it
		space.SnapshotBytes += 2 * n.store.ReferencedBytes()
	}
	return space, nil
}

// stateFileBytes returns the disk space of the state file. Asking the store would block while it replaces or remaps the
// file.
func stateFileBytes(dir string) int64 {
	return disk.AllocatedBytes(filepath.Join(dir, stateDir, "state.db"))
}
