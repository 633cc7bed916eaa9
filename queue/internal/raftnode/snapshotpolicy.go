package raftnode

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// logGrowth measures the log's growth since the last snapshot, to decide when the next one is needed. Raft's
// own threshold counts only entries, not bytes.
type logGrowth struct {
	mu         sync.Mutex // guards the fields below, except snapshotDue
	entrySizes [maxTrailingEntries]uint32
	next       int   // next position in the ring buffer entrySizes
	bytes      int64 // applied since the last snapshot
	entries    int   // the same, in entries

	limitBytes   int64
	limitEntries int
	snapshotDue  notify.Signal // sent when a limit is reached
}

func (g *logGrowth) add(logs []*raft.Log) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range logs {
		g.entrySizes[g.next] = uint32(len(l.Data))
		g.next = (g.next + 1) % maxTrailingEntries
		g.bytes += int64(len(l.Data))
	}
	g.entries += len(logs)
	if g.limitBytes == 0 {
		return // runSnapshots has not started yet
	}
	if g.bytes >= g.limitBytes || g.entries >= g.limitEntries {
		g.snapshotDue.Send()
	}
}

// startSnapshot resets the counters and returns the number of entries in the last trailingBytes of the log,
// but at least MaxAppendEntries.
func (g *logGrowth) startSnapshot(trailingBytes int64) (trailing uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytes, g.entries = 0, 0
	select {
	case <-g.snapshotDue: // drop a signal sent in the meantime
	default:
	}
	left := trailingBytes
	for i := range maxTrailingEntries {
		left -= int64(g.entrySizes[(g.next-1-i+maxTrailingEntries)%maxTrailingEntries])
		if left < 0 {
			break
		}
		trailing++
	}
	return max(trailing, transport.MaxAppendEntries)
}

func (g *logGrowth) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytes, g.entries = 0, 0
}

func (g *logGrowth) setLimits(bytes int64, entries int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limitBytes, g.limitEntries = bytes, entries
}

// runSnapshots takes a snapshot whenever the log has grown enough, until the node stops.
func (n *Node) runSnapshots() {
	growth := &n.applier.growth
	growth.setLimits(n.config.SnapshotBytes, n.config.SnapshotEntries)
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
	reload := n.raft.ReloadableConfig()
	reload.TrailingLogs = n.applier.growth.startSnapshot(n.config.TrailingBytes)
	if entries, ok := n.logStore.TrailingEntries(n.config.TrailingBytes); ok {
		reload.TrailingLogs = max(entries, transport.MaxAppendEntries)
	}
	if err := n.raft.ReloadConfig(reload); err != nil {
		return err
	}
	err := n.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}
