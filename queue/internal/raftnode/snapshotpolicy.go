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

func (s *logGrowth) add(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		s.entrySizes[s.next] = uint32(len(l.Data))
		s.next = (s.next + 1) % maxTrailingEntries
		s.bytes += int64(len(l.Data))
	}
	s.entries += len(logs)
	if s.limitBytes == 0 {
		return // runSnapshots has not started yet
	}
	if s.bytes >= s.limitBytes || s.entries >= s.limitEntries {
		s.snapshotDue.Send()
	}
}

// startSnapshot resets the counters and returns the number of entries in the last trailingBytes of the log,
// but at least MaxAppendEntries.
func (s *logGrowth) startSnapshot(trailingBytes int64) (trailing uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes, s.entries = 0, 0
	select {
	case <-s.snapshotDue: // drop a signal sent in the meantime
	default:
	}
	left := trailingBytes
	for i := range maxTrailingEntries {
		left -= int64(s.entrySizes[(s.next-1-i+maxTrailingEntries)%maxTrailingEntries])
		if left < 0 {
			break
		}
		trailing++
	}
	return max(trailing, transport.MaxAppendEntries)
}

func (s *logGrowth) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes, s.entries = 0, 0
}

func (s *logGrowth) setLimits(bytes int64, entries int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limitBytes, s.limitEntries = bytes, entries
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
