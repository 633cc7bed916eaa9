package operate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const preStopHelp = `Wait until the other voters are a majority without this node. Run it with the node's settings
before you stop the node. The Helm chart and the manifests run it as the preStop hook.

It returns at once if waiting cannot help: for a node that is no voter, stores no entries or is not
running, in a cluster of one or two voters, and in one that has lost its majority. If several nodes
run it at the same time, only as many proceed as the cluster can spare. The exit status is 1 if
--wait runs out.

Examples:
  queue prestop --wait 45s
`

// electionWait returns how long a majority may take to elect a leader. Raft starts an election after up
// to three timeouts, and may have to repeat it.
func (s Settings) electionWait() time.Duration { return max(3*time.Second, 6*s.ElectionTimeout) }

// maxLeaderSilence returns how recently a follower must have heard from the leader to count towards the majority.
func (s Settings) maxLeaderSilence() time.Duration { return max(2*time.Second, s.ElectionTimeout) }

// stopVerdict says what stopping a node would do to the cluster.
type stopVerdict int

const (
	stopIsSafe        stopVerdict = iota // the others are a majority, unless one of them stops too
	stopIsIrrelevant                     // waiting cannot help
	stopLosesMajority                    // or may do so, because the leader has not responded
	// Failed queries can cause the next three, so they end the wait only if they last.
	stopOfSilentNode
	stopDuringElection
	stopWithoutMajority
)

// assessStop decides whether this node may stop. A follower counts only if it has committed up to caughtUpIndex.
func (s Settings) assessStop(statuses []nodeStatus, caughtUpIndex uint64) stopVerdict {
	own := findNode(statuses, s.Name).response
	if own == nil {
		if slices.ContainsFunc(statuses, nodeStatus.mayBeRunningUnseen) {
			return stopOfSilentNode
		}
		return stopIsIrrelevant
	}
	leader, hasLeader := findLeader(statuses)
	voters := voterNames(own)
	if hasLeader {
		voters = voterNames(leader.response) // a removed node may still list itself
	}
	majority := len(voters)/2 + 1
	var responding, staying int
	for _, name := range voters {
		status := findNode(statuses, name)
		if status.response == nil {
			continue
		}
		responding++
		silence := time.Duration(status.response.GetLastContactMs()) * time.Millisecond
		isFollowing := silence >= 0 && silence < s.maxLeaderSilence() && status.checkKeepsUp(caughtUpIndex) == nil
		if name != s.Name && isFollowing && !status.isStopping {
			staying++
		}
	}
	switch {
	case !slices.Contains(voters, s.Name), len(voters) == majority, findNode(statuses, s.Name).notStoringReason != "":
		return stopIsIrrelevant
	case hasLeader && staying >= majority:
		return stopIsSafe
	case hasLeader, own.GetCluster().GetLeader() != "":
		return stopLosesMajority
	case responding < majority && own.GetLastContactMs() > s.electionWait().Milliseconds():
		return stopWithoutMajority
	}
	return stopDuringElection
}

// mayBeRunningUnseen reports whether a query has failed without showing that no node listens at its endpoint.
func (s nodeStatus) mayBeRunningUnseen() bool {
	return s.err != nil && !errors.Is(s.err, syscall.ECONNREFUSED)
}

// isWaitInVain reports whether waiting cannot keep a majority. age is the time since the first of the consecutive
// checks with this verdict, so it is 0 after a single one.
func (s Settings) isWaitInVain(verdict stopVerdict, age time.Duration) bool {
	switch verdict {
	case stopOfSilentNode:
		return age > maxMemberSilence
	case stopDuringElection:
		return age > s.electionWait()
	case stopWithoutMajority:
		return age > 0
	default:
		return verdict == stopIsIrrelevant
	}
}

// runPreStop waits until the node may stop. The node announces its stop before the last check, and withdraws that if
// the check fails. Of two nodes that check at once, at least one therefore sees the other's announcement.
func runPreStop(ctx context.Context, inv *invocation) error {
	if err := inv.requireNoArgs(); err != nil {
		return err
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	var caughtUpIndex uint64 // the leader's commit index at the previous check
	var isAnnounced bool
	var verdict stopVerdict
	var verdictSince time.Time
	for {
		statuses := client.queryAllNodes(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("giving up (%w): the other voters lack a majority without %s", ctx.Err(), inv.Name)
		}
		now := time.Now()
		if latest := inv.assessStop(statuses, caughtUpIndex); latest != verdict {
			verdict, verdictSince = latest, now
		}
		if leader, ok := findLeader(statuses); ok {
			caughtUpIndex = leader.response.GetCluster().GetCommitIndex()
		}
		switch {
		case inv.isWaitInVain(verdict, now.Sub(verdictSince)):
			inv.printLine("%s may stop, because waiting would not keep a majority", inv.Name)
			return nil
		case verdict == stopIsSafe && isAnnounced:
			inv.printLine("%s may stop, because the other voters are a majority", inv.Name)
			return nil
		case verdict == stopIsSafe:
			isAnnounced = client.announceStop(ctx, statuses, inv.Name, true) == nil
		case isAnnounced && verdict != stopOfSilentNode:
			isAnnounced = false
			_ = client.announceStop(ctx, statuses, inv.Name, false) // the announcement also expires
		}
		// A restarted node has another address, and the jitter separates nodes that stop at once.
		client.httpClient.CloseIdleConnections()
		notify.Sleep(ctx, retryInterval/2+rand.N(retryInterval))
	}
}

// announceStop sets whether the node self tells others that it is about to stop.
func (c *clusterClient) announceStop(ctx context.Context, statuses []nodeStatus, self string, isStopping bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := newRequest(c, &wire.NodeRequest{})
	request.Header().Set(rpc.HeaderStopping, strconv.FormatBool(isStopping))
	_, err := c.adminClient(findNode(statuses, self).endpoint).Node(ctx, request)
	return err
}
