package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// MaxCatchUpLag is how many entries a member may be behind when it gets a vote or the leadership.
const MaxCatchUpLag = 256

// findSuccessor checks all candidates at once, and returns the first that can lead. It takes at most an election
// timeout, and writes go on meanwhile.
func (n *Node) findSuccessor(ctx context.Context, candidates []string) (string, error) {
	if len(candidates) == 0 {
		return "", errors.New("there is no other voter")
	}
	ctx, cancel := context.WithTimeout(ctx, n.config.ElectionTimeout)
	defer cancel()
	qualified := make(chan string, len(candidates))
	errs := make([]error, len(candidates))
	var checks sync.WaitGroup
	for i, name := range candidates {
		checks.Go(func() {
			if errs[i] = n.checkSuccessor(ctx, name); errs[i] == nil {
				qualified <- name
				cancel()
			}
		})
	}
	checks.Wait()
	if len(qualified) == 0 {
		return "", errors.Join(errs...)
	}
	return <-qualified, nil
}

// checkSuccessor returns an error unless the named voter keeps up, can win an election, and would accept the calls
// that this node accepts.
func (n *Node) checkSuccessor(ctx context.Context, name string) error {
	status, err := n.probeFollower(ctx, name)
	switch {
	case err != nil:
		return err
	case status.IsCutOff:
		return fmt.Errorf("%s cannot reach a majority of the voters; check their Raft addresses and the firewall", name)
	case disk.Level(status.DiskLevel) >= disk.LevelRejectCalls && n.IsServingAsLeader() && n.CallRejectionReason() == "":
		return fmt.Errorf("%s would reject calls, because its disk is %.0f%% full", name, status.DiskUsedPercent)
	}
	return nil
}

// CheckFollower returns an error unless a majority can rely on the named member: it responds, may vote, stores every
// entry that this leader has now, and is then within MaxCatchUpLag.
func (n *Node) CheckFollower(ctx context.Context, name string) error {
	// One election timeout for the response, and one for the entries. Operators raise it for slow disks and links.
	ctx, cancel := context.WithTimeout(ctx, max(time.Second, 2*n.config.ElectionTimeout))
	defer cancel()
	_, err := n.probeFollower(ctx, name)
	return err
}

// probeFollower is like CheckFollower, and also returns the member's status. ctx must have a deadline.
func (n *Node) probeFollower(ctx context.Context, name string) (admission.Status, error) {
	ownStatus := n.peerCoordinator.ownStatus()
	var status admission.Status
	err := n.awaitFuture(ctx, func() (err error) {
		status, err = n.peerCoordinator.exchangeStatus(name, ownStatus)
		return err
	})
	switch {
	case err != nil:
		return admission.Status{}, fmt.Errorf("%s does not respond: %w", name, err)
	case status.IsOtherCluster(ownStatus):
		return status, fmt.Errorf("%s belongs to another cluster", name)
	case !status.MayVote():
		return status, fmt.Errorf("%s may not vote yet, because it is still checking or copying its data", name)
	case status.DiskRefusal != "":
		return status, fmt.Errorf("%s stores no entries, because %s", name, status.DiskRefusal)
	case disk.Level(status.DiskLevel) >= disk.LevelFull && n.disk.Level() < disk.LevelFull:
		return status, fmt.Errorf("%s cannot store new work, because its disk is %.0f%% full", name, status.DiskUsedPercent)
	}
	for {
		wanted := n.raft.LastIndex()
		stored := n.transport.StoredIndexes.Await(ctx, name, ownStatus.Term, wanted)
		if stored < wanted {
			return status, fmt.Errorf("%s has not stored the latest entries; `queue status` shows its lag", name)
		}
		if n.raft.LastIndex() <= stored+MaxCatchUpLag {
			return status, nil
		}
	}
}
