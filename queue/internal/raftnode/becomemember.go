package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// becomeMember carries out what admission decides, from one state to the next, until this node is a member.
func (p *peers) becomeMember(life context.Context) {
	tick := time.NewTicker(askSoon / 2)
	defer tick.Stop()
	began := time.Now()
	var filledSince time.Time
	told := false
	for {
		var filled admission.Filled
		if heard := p.node.filter.heard.Load(); heard != nil {
			if filledSince.IsZero() {
				filledSince = time.Now()
			}
			filled = p.filled(*heard)
			filled.For = time.Since(filledSince)
		}
		var is, next admission.State
		var err error
		p.decide(func(rules *admission.Node) {
			is = rules.State
			next, err = rules.Next(filled)
		})
		if err == nil && next != is {
			err = p.node.step(is, next)
		}
		if err != nil {
			p.node.fail(err)
			return
		}
		if next == admission.Member {
			p.node.log.Info("this node is a member", "after", time.Since(began).String())
			return
		}
		if trusted, waitsFor := p.node.Trusted(); !trusted && !told && time.Since(began) > 5*time.Second {
			told = true
			p.node.log.Warn("this node has no vote yet", "standing", is.String(), "why", waitsFor, "answered", p.count(func(o *admission.Peer) bool { return o.Answered }))
		}
		if next != is {
			continue
		}
		select {
		case <-tick.C:
		case <-life.Done():
			return
		}
	}
}

// step from one state to the next, with what has to be on disk before.
func (n *Node) step(from, to admission.State) error {
	switch from {
	case admission.Empty:
		return n.found()
	case admission.Refilling, admission.New:
		return n.joined()
	default:
		n.peers.become(to)
		return nil
	}
}

// filled says how much this node has of what the leader has committed.
func (p *peers) filled(leader admission.Progress) admission.Filled {
	f := admission.Filled{Leader: leader}
	r := p.node.where.raft.Load()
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
		if index, term, err := newestSnapshot(p.node.snapshots); err == nil && index == leader.Commit {
			f.Term = term
		}
	}
	return f
}
