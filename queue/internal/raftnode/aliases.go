package raftnode

import "github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"

// LogKind selects where Raft log entries are stored: in a series of segment files, or in the bbolt database
// raft.db.
type LogKind = logstore.LogKind

// Values of LogKind. See package logstore.
const (
	LogSegments = logstore.LogSegments
	LogBolt     = logstore.LogBolt
)

// LogStats is what a node has written to its log since it started.
type LogStats = logstore.LogStats

// ErrDamaged means that data read from the log differs from what was written.
var ErrDamaged = logstore.ErrDamaged
