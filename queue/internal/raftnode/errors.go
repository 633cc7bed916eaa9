package raftnode

import "errors"

// Errors returned by Propose. All except ErrOutcomeUnknown guarantee that the proposal was not submitted to
// Raft ("handed over", in the messages).
var (
	// ErrOutcomeUnknown means that the proposal was submitted, but may or may not be committed.
	ErrOutcomeUnknown = errors.New("outcome unknown: submitted, but not confirmed as committed")
	// ErrBusy means that too many proposals are queued, or that the proposal timed out in the queue.
	ErrBusy = errors.New("not submitted: too many pending proposals")
	// ErrStopped means that the node is stopping.
	ErrStopped = errors.New("not submitted: node is stopping")
)

// ErrNotLeader means that this node is not the leader. Nothing was submitted to Raft.
type ErrNotLeader struct {
	Leader string // name of the leader; empty if unknown
}

func (e ErrNotLeader) Error() string {
	if e.Leader == "" {
		return "node is not the leader, and no leader is known"
	}
	return "node is not the leader; the leader is " + e.Leader
}
