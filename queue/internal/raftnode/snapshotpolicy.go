package raftnode

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// logGrowth measures the log's growth since the last snapshot, to decide when the next one is needed. Raft's
// own threshold counts only entries, not bytes.
type logGrowth struct {
	mu                   sync.Mutex                 // guards the fields below, except snapshotDue
	entrySizes           [maxTrailingEntries]uint32 // sizes of the most recent entries, in bytes
	nextSlot             int                        // next position in the ring buffer entrySizes
	bytesSinceSnapshot   int64
	entriesSinceSnapshot int

	// A snapshot is due when the log has grown by either amount. Both are 0 until runSnapshots sets them.
	thresholdBytes   int64
	thresholdEntries int
	snapshotDue      notify.Signal // sent when a threshold is reached
}

func (g *logGrowth) add(logs []*raft.Log) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range logs {
		g.entrySizes[g.nextSlot] = uint32(len(l.Data))
		g.nextSlot = (g.nextSlot + 1) % maxTrailingEntries
		g.bytesSinceSnapshot += int64(len(l.Data))
	}
	g.entriesSinceSnapshot += len(logs)
	if g.thresholdBytes == 0 {
		return // runSnapshots has not started yet
	}
	if g.bytesSinceSnapshot >= g.thresholdBytes || g.entriesSinceSnapshot >= g.thresholdEntries {
		g.snapshotDue.Send()
	}
}

// resetAndCountTrailingEntries resets the counters for a new snapshot, and returns how many of the newest
// entries the log should keep for lagging followers: as many as fit in trailingBytes, up to
// maxTrailingEntries, but at least enough for one AppendEntries request.
func (g *logGrowth) resetAndCountTrailingEntries(trailingBytes int64) (trailingEntries uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytesSinceSnapshot = 0
	g.entriesSinceSnapshot = 0
	select {
	case <-g.snapshotDue: // drop a signal sent in the meantime
	default:
	}
	remainingBytes := trailingBytes
	for i := range maxTrailingEntries {
		remainingBytes -= int64(g.entrySizes[(g.nextSlot-1-i+maxTrailingEntries)%maxTrailingEntries])
		if remainingBytes < 0 {
			break
		}
		trailingEntries++
	}
	return max(trailingEntries, transport.MaxAppendEntries)
}

// reset zeroes the growth since the last snapshot. It keeps the entry sizes and the thresholds.
func (g *logGrowth) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytesSinceSnapshot = 0
	g.entriesSinceSnapshot = 0
}

func (g *logGrowth) setSnapshotThresholds(bytes int64, entries int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.thresholdBytes = bytes
	g.thresholdEntries = entries
}

// runSnapshots takes a snapshot whenever the log has grown enough, until the node stops.
func (n *Node) runSnapshots() {
	growth := &n.applier.logGrowth
	growth.setSnapshotThresholds(n.config.SnapshotBytes, n.config.SnapshotEntries)
	for {
		select {
		case <-n.lifetime.Done():
			return
		case <-growth.snapshotDue:
		}
		if err := n.takeSnapshot(); err != nil && n.lifetime.Err() == nil {
			n.log.Warn("snapshot failed; the log will grow until the next attempt", "err", err)
		}
	}
}

// takeSnapshot takes a snapshot and compacts the log down to about Config.TrailingBytes.
func (n *Node) takeSnapshot() error {
	r := n.addresses.raftInstance.Load() // Raft's own goroutines call this, and they start before n.raft is set
	if r == nil {
		return nil
	}
	reloadable := r.ReloadableConfig()
	reloadable.TrailingLogs = n.applier.logGrowth.resetAndCountTrailingEntries(n.config.TrailingBytes)
	// Prefer the log store's own count. ok is false for the bolt store, which does not track entry sizes.
	if entries, ok := n.diskLog.TrailingEntries(n.config.TrailingBytes); ok {
		reloadable.TrailingLogs = max(entries, transport.MaxAppendEntries)
	}
	if err := r.ReloadConfig(reloadable); err != nil {
		return err
	}
	err := r.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}
