package operate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const transferHelp = `Transfer leadership to another voter. This takes a few milliseconds, and edges and scalers follow
automatically. The leader keeps serving while the voter is down, is behind or has a full disk, and
the command fails if that lasts until --wait runs out.

Examples:
  queue transfer --to queue-1
`

func runTransfer(ctx context.Context, inv *invocation) error {
	if err := inv.requireNoArgs(); err != nil {
		return err
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	previousLeader := ""
	transfers := transferRequester{client: client, retryDelay: inv.electionWait()}
	return client.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		currentLeader := leaderInfo.GetCluster().GetNode()
		switch {
		case inv.transferTarget == currentLeader:
			inv.printLine("%s is the leader", currentLeader)
			return true, nil
		case inv.transferTarget == "" && previousLeader != "" && currentLeader != previousLeader:
			inv.printLine("%s is the leader (previously %s)", currentLeader, previousLeader)
			return true, nil
		case len(voterNames(leaderInfo)) == 1:
			return true, ExitError{ExitFailed, fmt.Errorf("%s is the only voter", currentLeader)}
		}
		previousLeader = currentLeader
		_, err := transfers.request(ctx, leader, inv.transferTarget)
		return false, err
	})
}

// transferRequester spaces the leadership transfers of one command. A refusal costs nothing, but a transfer that was
// begun has paused the writes, so the queue gets retryDelay to serve before the next.
type transferRequester struct {
	client     *clusterClient
	retryDelay time.Duration
	begunAt    time.Time
}

// request asks the leader to hand over to the first of the targets that it does not refuse, and returns that one.
func (r *transferRequester) request(
	ctx context.Context, leader wireconnect.AdminServiceClient, targets ...string,
) (string, error) {
	if time.Since(r.begunAt) < r.retryDelay {
		return "", errors.New("the chosen voter has not won the election; see its log")
	}
	var refusals []error
	for _, target := range targets {
		_, err := leader.Transfer(ctx, newRequest(r.client, &wire.TransferRequest{To: target}))
		if connect.CodeOf(err) != connect.CodeUnavailable {
			r.begunAt = time.Now()
			return target, err
		}
		refusals = append(refusals, err)
	}
	return "", errors.Join(refusals...)
}
