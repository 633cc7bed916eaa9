package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
)

// runAdmission performs the state transitions that package admission decides on, until this node is admitted.
// A node is admitted, and may vote, once its data directory is known to lack nothing that the node has
// acknowledged earlier.
func (p *peerCoordinator) runAdmission(ctx context.Context) {
	tick := time.NewTicker(admissionStatusInterval / 2)
	defer tick.Stop()
	startedAt := time.Now()
	var refillStartedAt time.Time
	warned := false
	for {
		var refill admission.RefillProgress
		// A refill is the leader sending its log to a node whose data directory is empty. Only during a
		// refill does the gate, which filters Raft messages, record the leader's term and commit index.
		if leaderProgress := p.node.gate.leaderProgress.Load(); leaderProgress != nil {
			if refillStartedAt.IsZero() {
				refillStartedAt = time.Now()
			}
			refill = p.refillProgress(*leaderProgress)
			refill.Elapsed = time.Since(refillStartedAt)
		}
		var state, nextState admission.State
		var err error
		p.withAdmission(func(adm *admission.Node) {
			state = adm.State
			nextState, err = adm.NextState(refill)
		})
		if err == nil && nextState != state {
			err = p.node.leaveAdmissionState(state, nextState)
		}
		if err != nil {
			p.node.fail(err)
			return
		}
		if nextState == admission.Admitted {
			p.node.log.Info("node admitted as a member", "after", time.Since(startedAt).String())
			return
		}
		if mayVote, reason := p.node.AdmissionStatus(); !mayVote && !warned && time.Since(startedAt) > 5*time.Second {
			warned = true
			p.node.log.Warn("node cannot vote yet", "standing", state.String(), "why", reason,
				"answered", p.countOtherVoters(func(peer *admission.Peer) bool { return peer.HasResponded }))
		}
		if nextState != state {
			continue
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// leaveAdmissionState does the work that ends the current admission state, and enters the next one. Leaving
// Empty (no data yet) bootstraps the cluster and always leads to Unconfirmed (the peers have yet to confirm
// the log). Leaving Refilling (the directory was lost) or NewlyAdded (a new member) records on disk that the
// node has caught up, and always leads to Admitted. Any other state simply changes to next.
func (n *Node) leaveAdmissionState(current, next admission.State) error {
	if next == admission.Admitted {
		// If the log is damaged from now on, only these records show that there are members to rejoin.
		n.peerCoordinator.saveRecords()
	}
	switch current {
	case admission.Empty:
		return n.bootstrapCluster()
	case admission.Refilling, admission.NewlyAdded:
		return n.finishRefill()
	default:
		n.peerCoordinator.setAdmissionState(next)
		return nil
	}
}

// refillProgress returns how much of the leader's committed log this node has received while the leader
// refills its empty data directory.
func (p *peerCoordinator) refillProgress(leader admission.Progress) admission.RefillProgress {
	progress := admission.RefillProgress{LeaderProgress: leader}
	// The Raft instance is read from the address resolver, which holds it in an atomic pointer. It is nil
	// until Raft runs.
	r := p.node.addresses.raftInstance.Load()
	if r == nil {
		return progress
	}
	progress.AppliedIndex = r.AppliedIndex()
	if progress.AppliedIndex < leader.CommitIndex {
		return progress
	}
	var entry raft.Log
	switch err := p.node.checksummedLog.GetLog(leader.CommitIndex, &entry); {
	case err == nil:
		progress.TermAtLeaderCommit = entry.Term
	case errors.Is(err, raft.ErrLogNotFound):
		if index, term, err := logstore.LatestSnapshot(p.node.snapshots); err == nil && index == leader.CommitIndex {
			progress.TermAtLeaderCommit = term
		}
	}
	return progress
}
