package operate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// catchUpTimeout is how long status lets a follower reach the leader's commit index. A healthy one learns of that
	// index within 100 ms.
	catchUpTimeout  = time.Second
	catchUpInterval = 50 * time.Millisecond
)

var (
	errNotStoring = errors.New("it stores no entries")
	errBehind     = errors.New("it has not caught up with the leader")
)

// checkKeepsUp returns an error if a node that has responded would not help a majority to commit. commitIndex is the
// leader's at an earlier sample.
func (s nodeStatus) checkKeepsUp(commitIndex uint64) error {
	switch {
	case s.notStoringReason != "":
		return fmt.Errorf("%w, because %s", errNotStoring, s.notStoringReason)
	case s.response.GetCluster().GetCommitIndex() < commitIndex:
		return errBehind
	}
	return nil
}

// resampleLaggingVoters replaces the status of each voter that is behind the leader's with a later one, until it has
// caught up or catchUpTimeout has passed.
func (c *clusterClient) resampleLaggingVoters(ctx context.Context, statuses []nodeStatus) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	leader, _ := findLeader(statuses) // without one, there are no voters
	commitIndex := leader.response.GetCluster().GetCommitIndex()
	var queries sync.WaitGroup
	for i, status := range statuses {
		if !findMember(leader.response, status.response.GetCluster().GetNode()).GetVoter() {
			continue
		}
		queries.Go(func() {
			for errors.Is(statuses[i].checkKeepsUp(commitIndex), errBehind) && notify.Sleep(ctx, catchUpInterval) {
				if later := c.queryNode(ctx, status.endpoint); later.err == nil {
					statuses[i] = later
				}
			}
		})
	}
	queries.Wait()
}
