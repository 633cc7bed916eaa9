package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// TransferToAnyVoter transfers leadership to another member. It returns nil if this node is not the leader or is the
// only voter.
func (n *Node) TransferToAnyVoter(ctx context.Context) error {
	if n.voterCount() == 1 || n.raft.State() != raft.Leader {
		return nil
	}
	return n.transferLeadership(ctx, n.successorCandidates()...)
}

// TransferTo transfers leadership to the named voter, or to any that qualifies if target is empty. It returns
// ErrNotLeader if this node is not the leader, and ErrOutcomeUnknown if a voter was told to take over and has not.
func (n *Node) TransferTo(ctx context.Context, target string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeaderError()
	}
	if target == "" {
		return n.transferLeadership(ctx, n.successorCandidates()...)
	}
	// SkewedClocks lists only the members whose clock is too far off for them to lead.
	if skew := n.SkewedClocks()[target]; skew != 0 {
		return fmt.Errorf("%s cannot be leader: its clock is off by %s. Synchronize the clocks first",
			target, skew.Round(time.Second))
	}
	return n.transferLeadership(ctx, target)
}

// successorCandidates returns the other voters. It leaves out those with a wrong clock, which would pass the
// leadership on, unless there is no other choice.
func (n *Node) successorCandidates() []string {
	if clocks := n.compareClocks(); len(clocks.untrustedOffsets) > 0 && len(clocks.eligibleSuccessors) > 0 {
		return clocks.eligibleSuccessors
	}
	voters, _ := n.peerCoordinator.otherVoters()
	return voters
}

// transferLeadership transfers leadership to the first candidate that qualifies, and to the next if that one does not
// take over. It returns nil once this node has stepped down, whoever wins the election.
func (n *Node) transferLeadership(ctx context.Context, candidates ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	term := n.raft.CurrentTerm()
	isLeading := func() bool { return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term }
	// Only the notice is needed, so the observer has no channel, and its filter drops every observation.
	observer := raft.NewObserver(nil, false, func(*raft.Observation) bool {
		if !isLeading() {
			cancel()
		}
		return false
	})
	n.raft.RegisterObserver(observer)
	defer n.raft.DeregisterObserver(observer)

	var errs []error
	for isLeading() {
		successor, err := n.findSuccessor(ctx, candidates)
		if err != nil {
			errs = append(errs, err)
			break
		}
		errs = append(errs, n.handOver(ctx, successor, term))
		candidates = slices.DeleteFunc(slices.Clone(candidates), func(name string) bool { return name == successor })
		if len(candidates) == 0 {
			break
		}
	}
	if !isLeading() {
		return nil
	}
	return fmt.Errorf("transferring leadership: %w", errors.Join(errs...))
}

// handOver rejects proposals, waits until successor has the whole log, and tells it to start an election. It then
// waits for ctx, which must end when this node steps down. Its error applies only if that has not happened. Each of
// the two waits takes at most an election timeout.
//
// The library's LeadershipTransfer has the same steps, but waits for the goroutine that replicates to the successor.
// If that one is stuck, the node can reject every entry from then on, also in later terms (hashicorp/raft #696).
func (n *Node) handOver(ctx context.Context, successor string, term uint64) error {
	if !n.batcher.isPaused.CompareAndSwap(false, true) {
		return errors.New("another transfer is in progress")
	}
	defer n.batcher.isPaused.Store(false)
	id := raft.ServerID(successor)
	address, err := n.addresses.addressOf(id)
	if err != nil {
		return err
	}

	catchUpCtx, cancelCatchUp := context.WithTimeout(ctx, n.config.ElectionTimeout)
	defer cancelCatchUp()
	n.batcher.awaitIdle(catchUpCtx)
	n.transport.StoredIndexes.Await(catchUpCtx, successor, term, n.raft.LastIndex())
	if catchUpCtx.Err() != nil {
		return fmt.Errorf("%s has not stored the last entries in time", successor)
	}
	if n.addresses.suffrageOf(successor) != admission.Voter {
		return fmt.Errorf("%s is not a voter", successor) // it may have been removed since it was chosen
	}

	ctx, cancel := context.WithTimeout(ctx, n.config.ElectionTimeout)
	defer cancel()
	request := &raft.TimeoutNowRequest{RPCHeader: n.gate.rpcHeader()}
	err = n.awaitFuture(ctx, func() error {
		return n.transport.TimeoutNow(id, address, request, &raft.TimeoutNowResponse{})
	})
	if err == nil {
		<-ctx.Done()
		err = ctx.Err()
	}
	return fmt.Errorf("%s has not taken over: %w (%w)", successor, ErrOutcomeUnknown, err)
}
