package raftnode

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"golang.org/x/time/rate"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// The log is normally compacted as it grows, and the state file keeps its free pages. A node that is short of space may
// get no new work, so it gives both back to the file system on its own.

const (
	// reclaimInterval is the pause between two rounds of reclaiming.
	reclaimInterval = 3 * time.Second
	// Space is worth reclaiming once it exceeds the room that is left for calls, divided by reclaimDivisor. Quotas are
	// shares of that room, so they recover before a level is reached.
	reclaimDivisor = 16
	// reclaimLogToPayloadRatio replaces maxLogToPayloadRatio while the node is short of space.
	reclaimLogToPayloadRatio = 2
)

// isShortOfSpace reports whether the node's own files could hold space that is worth reclaiming.
func (n *Node) isShortOfSpace() bool { return n.excessBytes() > 0 }

// excessBytes returns by how much the node's own files exceed the size at which reclaiming is worthwhile.
func (n *Node) excessBytes() int64 {
	status := n.disk.Status()
	if status.TotalBytes == 0 {
		return 0
	}
	ownBytes := status.SnapshotBytes
	if segments := n.diskLog.Segments(); segments != nil {
		ownBytes += segments.Size() + segments.SpareBytes()
	}
	return ownBytes - status.AvailableBytes/reclaimDivisor
}

// deleteSparesIfInExcess deletes the log's spare files if only they make the node short of space. They would otherwise
// cause a snapshot in every round.
func (n *Node) deleteSparesIfInExcess() error {
	segments, excess := n.diskLog.Segments(), n.excessBytes()
	if segments == nil || excess <= 0 || excess > segments.SpareBytes() {
		return nil
	}
	return segments.DeleteSpares()
}

// runReclaim reclaims space whenever watchDisk asks for it, until the node stops.
func (n *Node) runReclaim() {
	var peakBytes int64 // the most that the node's files have taken since it began to reject calls
	warning := rate.Sometimes{Interval: disk.RepeatLogInterval}
	for {
		select {
		case <-n.lifetime.Done():
			return
		case <-n.reclaimDue:
		}
		status := n.disk.Status()
		isRejecting := status.Level >= disk.LevelRejectCalls
		if isRejecting {
			peakBytes = max(peakBytes, n.allocatedBytes())
		} else {
			peakBytes = 0
		}
		err := errors.Join(
			n.trimLog(reclaimLogToPayloadRatio),
			n.deleteSparesIfInExcess(),
			n.store.ReleaseFreePages(status.AvailableBytes/reclaimDivisor, isRejecting))
		if isRejecting && n.allocatedBytes() < peakBytes {
			err = errors.Join(err, n.disk.RefreshAfterReclaim())
		}
		n.stopIfDamaged(err)
		if err != nil && n.lifetime.Err() == nil {
			warning.Do(func() { n.log.Warn("failed to reclaim disk space", "err", err) })
		}
		notify.Sleep(n.lifetime, reclaimInterval)
	}
}

// allocatedBytes returns the disk space of the log and the state.
func (n *Node) allocatedBytes() int64 {
	return disk.AllocatedBytes(filepath.Join(n.config.Dir, logstore.SegmentsDir)) +
		disk.AllocatedBytes(filepath.Join(n.config.Dir, stateDir))
}

// trimLog takes a snapshot, and deletes the segments that no member needs. It keeps up to logToPayloadRatio times the
// size of the payloads in the log for them, and moves the older ones into the state.
func (n *Node) trimLog(logToPayloadRatio int64) error {
	var snapshotErr error // a snapshot can be recorded although its compaction fails
	if n.applier.hasReceivedEntries.Load() && n.AppliedIndex() > n.snapshots.LatestIndex() {
		snapshotErr = n.takeSnapshot()
	}
	segments := n.diskLog.Segments()
	if segments == nil {
		return snapshotErr
	}
	firstReferenced, referencedBytes, err := n.store.FirstReferenceAndTotalBytes()
	if err != nil {
		return err
	}
	keepFrom := min(n.snapshots.LatestIndex()+1, n.firstEntryThatMembersNeed(segments))
	if firstReferenced != 0 {
		keepFrom = min(keepFrom, max(firstReferenced, segments.FirstIndexOfTail(logToPayloadRatio*referencedBytes)))
	}
	keepFrom, _ = segments.SegmentBounds(keepFrom) // only whole files free space, and the newest one stays
	if first, _ := segments.Bounds(); keepFrom > first {
		if err = n.movePayloads(keepFrom - 1); err == nil {
			err = n.checksummedLog.DeleteFront(keepFrom - 1)
		}
	}
	return cmp.Or(err, snapshotErr, n.deleteSparesIfShort())
}

// firstEntryThatMembersNeed returns the index from which the log must stay, so that no member needs a snapshot sooner
// than it would after an ordinary compaction. It may have no room for one.
func (n *Node) firstEntryThatMembersNeed(segments *wal.Log) uint64 {
	_, needed := segments.Bounds()
	// An ordinary compaction may be far off, so more stays while there is room.
	tailStart := segments.FirstIndexOfTail(max(n.config.TrailingBytes, n.AvailableBytes()))
	n.peerCoordinator.withAdmission(func(adm *admission.Node) {
		for _, peer := range adm.Peers {
			// The report of a member that follows the leader is a second old, so it may be further than it seems.
			if commitIndex := peer.HighestCommitIndex(); commitIndex+1 >= tailStart || hasRoom(peer) {
				needed = min(needed, max(commitIndex, tailStart))
			}
		}
	})
	return needed
}

// deleteSparesIfShort deletes the log's spare files if they could be larger than the room that is left for calls.
func (n *Node) deleteSparesIfShort() error {
	if n.AvailableBytes() >= wal.MaxSpareBytes {
		return nil
	}
	return n.diskLog.Segments().DeleteSpares()
}

// makeRoomForSnapshot prepares a backup, or a snapshot for a follower. Both need all payloads in the state file. If a
// second copy of them would raise the disk's level, it moves them out of the log first. It fails with disk.ErrNoRoom
// if the rest does not fit.
func (n *Node) makeRoomForSnapshot() error {
	const flushBytes = 1 << 20 // an estimate: a node that is short of space flushes its state every few seconds
	if n.store.ReferencedBytes() > n.AvailableBytes() {
		// Taking a snapshot would wait for space.
		if err := n.checkRoom(flushBytes); err != nil {
			return err
		}
		if err := n.trimLog(0); err != nil {
			return err
		}
	}
	copyBytes := n.store.ReferencedBytes()
	if n.store.AppliedIndex() > n.store.DurableIndex() {
		copyBytes += flushBytes
	}
	return n.checkRoom(copyBytes)
}

// makeRoomForFollowerSnapshot is like makeRoomForSnapshot, but pauses after a failure, because Raft retries at once.
func (n *Node) makeRoomForFollowerSnapshot() error {
	err := n.makeRoomForSnapshot()
	if err != nil {
		n.snapshotObstacle.Store(&obstacle{reason: err.Error(), seenAt: time.Now()})
		notify.Sleep(n.lifetime, reclaimInterval)
	} else {
		n.snapshotObstacle.Store(nil)
	}
	return err
}

type obstacle struct {
	reason string
	seenAt time.Time
}

// SnapshotObstacle returns the reason why this node cannot send the snapshot that a follower is waiting for, or "".
func (n *Node) SnapshotObstacle() string {
	const validity = 15 * time.Second // Raft's longest backoff, and the pause
	if o := n.snapshotObstacle.Load(); o != nil && time.Since(o.seenAt) < validity {
		return o.reason
	}
	return ""
}
