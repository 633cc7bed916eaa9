package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
)

// runAdmission performs the state transitions that package admission decides on, until this node is a member.
func (p *peers) runAdmission(ctx context.Context) {
	tick := time.NewTicker(admissionStatusInterval / 2)
	defer tick.Stop()
	began := time.Now()
	var refillStart time.Time
	warned := false
	for {
		var refill admission.RefillProgress
		if leaderProgress := p.node.gate.leaderProgress.Load(); leaderProgress != nil {
			if refillStart.IsZero() {
				refillStart = time.Now()
			}
			refill = p.refillProgress(*leaderProgress)
			refill.Elapsed = time.Since(refillStart)
		}
		var state, next admission.State
		var err error
		p.withAdmission(func(rules *admission.Node) {
			state = rules.State
			next, err = rules.NextState(refill)
		})
		if err == nil && next != state {
			err = p.node.transitionState(state, next)
		}
		if err != nil {
			p.node.fail(err)
			return
		}
		if next == admission.Member {
			p.node.log.Info("node admitted as a member", "after", time.Since(began).String())
			return
		}
		if trusted, waitsFor := p.node.Trusted(); !trusted && !warned && time.Since(began) > 5*time.Second {
			warned = true
			p.node.log.Warn("node cannot vote yet", "standing", state.String(), "why", waitsFor,
				"answered", p.countVoters(func(o *admission.Peer) bool { return o.Responded }))
		}
		if next != state {
			continue
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// transitionState changes the admission state, after writing to disk whatever the new state requires.
func (n *Node) transitionState(from, to admission.State) error {
	switch from {
	case admission.Empty:
		return n.bootstrapCluster()
	case admission.Refilling, admission.New:
		return n.finishRefill()
	default:
		n.peers.setState(to)
		return nil
	}
}

// refillProgress returns how much of the leader's committed log this node has.
func (p *peers) refillProgress(leader admission.Progress) admission.RefillProgress {
	f := admission.RefillProgress{Leader: leader}
	r := p.node.addresses.raft.Load()
	if r == nil {
		return f
	}
	f.Applied = r.AppliedIndex()
	if f.Applied < leader.Commit {
		return f
	}
	var l raft.Log
	switch err := p.node.checksummed.GetLog(leader.Commit, &l); {
	case err == nil:
		f.Term = l.Term
	case errors.Is(err, raft.ErrLogNotFound):
		if index, term, err := logstore.LatestSnapshot(p.node.snapshots); err == nil && index == leader.Commit {
			f.Term = term
		}
	}
	return f
}
