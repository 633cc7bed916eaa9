package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const addHelp = `Add running nodes that are waiting to join (QUEUE_JOIN=true, empty data directory). They first
receive the log as non-voters, and are promoted one at a time once they have kept up with the
leader for a second. The resulting number of voters must be odd, because an even number tolerates
no additional failure. If the command is interrupted, run it again to continue.

Never reuse a name for a node with an empty data directory. A member that lost its directory is not
added again: it uses "queue rejoin".

Examples:
  queue add queue-3=10.0.0.4 queue-4=10.0.0.5
`

const removeHelp = `Remove nodes one at a time. A leader first transfers leadership to a remaining voter. The command
is refused if a majority of the remaining voters does not respond, and waits until a majority of
them stores entries. A removed node keeps running and reports that it is not ready: stop it and
delete its data directory. If the command is interrupted, run it again to continue.

Examples:
  queue remove queue-3 queue-4
`

const replaceHelp = `Add NEW and, once it is a voter, remove OLD, which may be down. The number of voters never drops
below what it was. NEW must already be running (QUEUE_JOIN=true, empty data directory) under a name
that has not been used before.

Examples:
  queue replace queue-1 queue-3=10.0.0.4
`

func runAdd(ctx context.Context, inv *invocation) error {
	newMembers, err := inv.parseMembers(inv.positionalArgs)
	if err != nil {
		return err
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	return inv.addMembers(ctx, client, newMembers, inv.allowEvenVoters || inv.addAsNonVoter)
}

// parseMembers parses arguments of the form NAME=HOST[:RAFT:API:ROUTES]. The three ports are for Raft, the
// RPC API, and the connections between the nodes' NATS servers.
func (inv *invocation) parseMembers(arguments []string) ([]*wire.Member, error) {
	if len(arguments) == 0 {
		return nil, usagef("expected NAME=HOST[:RAFT:API:ROUTES]")
	}
	var list []*wire.Member
	for _, text := range arguments {
		m, err := inv.ParseMember(text)
		if err != nil {
			return nil, ExitError{ExitUsage, err}
		}
		list = append(list, &wire.Member{
			Name:          m.Name,
			RaftAddress:   m.RaftAddress,
			ApiAddress:    m.APIAddress,
			RoutesAddress: m.RoutesAddress,
		})
	}
	return list, nil
}

// addMembers adds newMembers as non-voters and then promotes them one by one, unless --non-voter is set.
// allowEven permits an even number of voters as the result.
func (inv *invocation) addMembers(
	ctx context.Context, client *clusterClient, newMembers []*wire.Member, allowEven bool,
) error {
	voterCountChecked := false
	for _, m := range newMembers {
		// retryOnLeader repeats its callback until it returns true (done) or fails permanently. leaderInfo is
		// the leader's status, which includes the membership.
		membershipReported := false
		err := client.retryOnLeader(ctx, func(
			ctx context.Context, leader wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, _ []nodeStatus,
		) (bool, error) {
			if !voterCountChecked {
				resultingVoters := voterNames(leaderInfo)
				for _, newMember := range newMembers {
					if !slices.Contains(resultingVoters, newMember.GetName()) {
						resultingVoters = append(resultingVoters, newMember.GetName())
					}
				}
				if len(resultingVoters)%2 == 0 && !allowEven {
					return true, usagef("this would result in %d voters (%s), and an even number adds no fault tolerance; "+
						"add one more node in the same command, or use --allow-even",
						len(resultingVoters), strings.Join(resultingVoters, ", "))
				}
				voterCountChecked = true
			}
			if existing := findMember(leaderInfo, m.GetName()); existing != nil &&
				existing.GetRaftAddress() == m.GetRaftAddress() &&
				!leaderInfo.GetConfigurationPending() {
				if !membershipReported {
					inv.printLine("%s is a member and is replicating the log", m.GetName())
				}
				membershipReported = true
				return true, nil
			}
			_, err := leader.AddMember(ctx,
				newRequest(client, &wire.AddMemberRequest{Member: m, ConfigurationVersion: leaderInfo.GetConfigurationVersion()}))
			return false, err
		})
		if err != nil {
			return fmt.Errorf("adding %s: %w", m.GetName(), err)
		}
	}
	if inv.addAsNonVoter {
		return nil
	}
	for _, m := range newMembers {
		if err := inv.promoteMember(ctx, client, m.GetName()); err != nil {
			return fmt.Errorf("promoting %s (it is still a non-voter; run the command again, or remove the node): %w",
				m.GetName(), err)
		}
	}
	return nil
}

// promoteMember makes a non-voter a voter. The leader refuses until the node has caught up, so it retries.
func (inv *invocation) promoteMember(ctx context.Context, client *clusterClient, name string) error {
	lastPrintedError := ""
	return client.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		switch member := findMember(leaderInfo, name); {
		case member == nil:
			return true, errors.New("it is no longer a member")
		case member.GetVoter() && !leaderInfo.GetConfigurationPending():
			inv.printLine("%s is now a voter (%d voters)", name, len(voterNames(leaderInfo)))
			return true, nil
		case member.GetVoter():
			return false, nil
		}
		_, err := leader.PromoteMember(ctx,
			newRequest(client, &wire.PromoteMemberRequest{
				Name:                 name,
				ConfigurationVersion: leaderInfo.GetConfigurationVersion(),
			}))
		if connect.CodeOf(err) == connect.CodeUnavailable && err.Error() != lastPrintedError {
			lastPrintedError = err.Error()
			inv.printLine("%s is not a voter yet: %s", name, lastPrintedError)
		}
		return false, err
	})
}

func runRemove(ctx context.Context, inv *invocation) error {
	if len(inv.positionalArgs) == 0 {
		return usagef("expected the NAME of a member")
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	return inv.removeMembers(ctx, client, inv.positionalArgs, inv.allowEvenVoters)
}

// removeMembers removes the named members one by one. A leader among them first transfers its leadership.
// allowEven permits an even number of voters as the result.
func (inv *invocation) removeMembers(ctx context.Context, client *clusterClient, names []string, allowEven bool) error {
	voterCountChecked := false
	for _, name := range names {
		removalRequested := false
		transfers := transferRequester{client: client, retryDelay: inv.electionWait()}
		err := client.retryOnLeader(ctx, func(
			ctx context.Context, leader wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, statuses []nodeStatus,
		) (bool, error) {
			if !voterCountChecked {
				if err := validateRemoval(leaderInfo, names, allowEven); err != nil {
					return true, err
				}
				voterCountChecked = true
			}
			switch {
			case findMember(leaderInfo, name) == nil && leaderInfo.GetConfigurationPending():
				return false, nil
			case findMember(leaderInfo, name) == nil && removalRequested:
				inv.printLine("%s was removed (%d voters remain); stop it and delete its data directory",
					name, len(voterNames(leaderInfo)))
				return true, nil
			case findMember(leaderInfo, name) == nil:
				inv.printLine("%s is not a member", name)
				return true, nil
			// GetNode is the name of the responding node, which here is the leader.
			case leaderInfo.GetCluster().GetNode() == name:
				successors := listSuccessors(leaderInfo, statuses, names)
				if len(successors) == 0 {
					return true, errors.New("it is the leader, and none of the remaining voters responds")
				}
				successor, err := transfers.request(ctx, leader, successors...)
				if err == nil {
					inv.printLine("transferring leadership from %s to %s", name, successor)
				}
				return false, err
			}
			removalRequested = true
			// Force (--force) removes the member even if the remaining voters do not respond.
			_, err := leader.RemoveMember(ctx, newRequest(client, &wire.RemoveMemberRequest{
				Name:                 name,
				ConfigurationVersion: leaderInfo.GetConfigurationVersion(),
				Force:                inv.force,
			}))
			return false, err
		})
		if err != nil {
			return fmt.Errorf("removing %s: %w", name, err)
		}
	}
	return nil
}

// validateRemoval rejects a removal that would leave no voters or, unless allowEven is set, an even number.
func validateRemoval(leaderInfo *wire.NodeResponse, names []string, allowEven bool) error {
	currentVoters := voterNames(leaderInfo)
	remainingVoters := slices.DeleteFunc(slices.Clone(currentVoters), func(name string) bool {
		return slices.Contains(names, name)
	})
	switch {
	case len(remainingVoters) == 0:
		return usagef("cannot remove all voters")
	case len(remainingVoters)%2 == 0 && len(remainingVoters) < len(currentVoters) && !allowEven:
		return usagef("this would leave %d voters (%s), and an even number adds no fault tolerance; "+
			"remove one more node in the same command, use `queue replace`, or use --allow-even",
			len(remainingVoters), strings.Join(remainingVoters, ", "))
	}
	return nil
}

// listSuccessors returns the responding voters that are not leaving. The one with the highest applied index comes
// first, because it has the least to catch up on.
func listSuccessors(leaderInfo *wire.NodeResponse, statuses []nodeStatus, namesToRemove []string) []string {
	names := slices.DeleteFunc(voterNames(leaderInfo), func(name string) bool {
		return findNode(statuses, name).response == nil || slices.Contains(namesToRemove, name)
	})
	applied := func(name string) uint64 { return findNode(statuses, name).response.GetCluster().GetAppliedIndex() }
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(applied(b), applied(a)) })
	return names
}

func runReplace(ctx context.Context, inv *invocation) error {
	if len(inv.positionalArgs) != 2 {
		return usagef("expected OLD and NEW=HOST[:RAFT:API:ROUTES]")
	}
	oldName := inv.positionalArgs[0]
	newMembers, err := inv.parseMembers(inv.positionalArgs[1:])
	if err != nil {
		return err
	}
	if newMembers[0].GetName() == oldName {
		return usagef(
			"the new node needs a new name: as %q, the other nodes would assume that it has the old node's data", oldName)
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	err = client.retryOnLeader(ctx, func(
		_ context.Context, _ wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		currentVoters := voterNames(leaderInfo)
		switch {
		case findMember(leaderInfo, oldName) == nil && findMember(leaderInfo, newMembers[0].GetName()) == nil:
			return true, usagef("%s is not a member (voters: %s)", oldName, strings.Join(currentVoters, ", "))
		case len(currentVoters) < 3 && !inv.allowEvenVoters:
			return true, usagef("the cluster has only %d voters, so one failure during the replacement can stop it; "+
				"use --allow-even to accept that risk", len(currentVoters))
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	// The number of voters is even between the two steps, so both are called with allowEven set.
	if err := inv.addMembers(ctx, client, newMembers, true); err != nil {
		return err
	}
	return inv.removeMembers(ctx, client, []string{oldName}, true)
}
