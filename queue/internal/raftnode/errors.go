package raftnode

import "errors"

// Errors returned by Propose. All except ErrOutcomeUnknown guarantee that the proposal was not submitted to
// Raft ("handed over", in the messages).
var (
	// ErrOutcomeUnknown means that the proposal was submitted, but may or may not be committed.
	ErrOutcomeUnknown = errors.New("outcome unknown: handed over, not known to be committed")
	// ErrBusy means that too many proposals are queued, or that the proposal timed out in the queue.
	ErrBusy = errors.New("not handed over: too much is waiting")
	// ErrDiskFull means that the disk is too full for the log to grow.
	ErrDiskFull = errors.New("not handed over: the disk of this node is full")
	// ErrStopped means that the node is stopping.
	ErrStopped = errors.New("not handed over: node is stopping")
)

// ErrNotLeader means that this node is not the leader. Nothing was submitted to Raft.
type ErrNotLeader struct {
	Leader string // name of the leader; empty if unknown
}

func (e ErrNotLeader) Error() string {
	if e.Leader == "" {
		return "node does not lead, and knows of no leader"
	}
	return "node does not lead, " + e.Leader + " does"
}
