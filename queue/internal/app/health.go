package app

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// checkHealth is the liveness check. It returns an error if the process should be restarted. The connection to the bus
// is expected to close while the node shuts down (draining).
func (a *App) checkHealth() error {
	select {
	case <-a.busClient.Closed():
		if !a.draining.Load() {
			return errors.New("the node's own bus connection is permanently closed")
		}
	default:
	}
	if stallDuration := a.node.WriteStallDuration(); stallDuration > 0 {
		return fmt.Errorf("a write to the data directory has been stalled for %s", stallDuration.Round(time.Second))
	}
	return nil
}

// checkReady is the readiness check. It returns nil if the node is serving and belongs to a cluster that has
// a leader.
func (a *App) checkReady() error {
	if a.draining.Load() {
		return errors.New("stopping")
	}
	var errs []error
	if err := a.busServer.CheckReady(); err != nil {
		errs = append(errs, err)
	}
	// Non-voting members count as members too.
	isMember, _ := a.node.OwnMembership()
	// A node may not vote while its data directory may lack data, such as when the directory is empty or is
	// being refilled from the leader.
	mayVote, noVoteReason := a.node.AdmissionStatus()
	switch sinceLeaderContact := a.node.TimeSinceLeaderContact(); {
	case !mayVote:
		errs = append(errs, fmt.Errorf("raft: this node has no vote yet: %s", noVoteReason))
	// With an empty member list, the node has not learned the membership yet, which is not a removal.
	case !isMember && len(a.node.Members()) > 0:
		errs = append(errs, errors.New("raft: no longer a member: this node was removed and can be stopped"))
	case a.node.Leader() == "":
		errs = append(errs, errors.New("raft: no leader is known"))
	case a.node.IsLeader() && !a.node.IsServingAsLeader(): // won the election, but is still applying the log
		errs = append(errs, errors.New("raft: elected, catching up"))
	case !a.node.IsLeader() && (sinceLeaderContact < 0 || sinceLeaderContact > a.node.LeaderContactTimeout()):
		errs = append(errs,
			fmt.Errorf("raft: no contact with the leader for %s", sinceLeaderContact.Round(time.Millisecond)))
	}
	return errors.Join(slices.Clip(errs)...)
}
