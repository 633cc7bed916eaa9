package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const addHelp = `Adds nodes that run and wait (QUEUE_JOIN=true, empty data directory). All of them first get the log without having a vote;
when one has stayed close to the leader for a second it gets its vote, one after the other. The result must be an odd number
of voters: one more than an odd number survives no more deaths. Repeating the command goes on where it stopped.
A name that was ever used must not be given to an empty directory again: take a new one. A member that lost its directory is not
added, it rejoins under its own name (queue rejoin).
`

const removeHelp = `Takes nodes out, one after the other; a leader first hands the leadership to a voter that stays. Refused when most of the
voters that remain do not answer. A removed node keeps running, is not ready and says so: stop it, and throw its data directory
away. Repeating the command goes on where it stopped.
`

const replaceHelp = `Adds NEW as add does, and when it votes removes OLD as remove does. OLD may be dead. At no time do fewer voters count than
before, so the cluster never stands on two. NEW runs already (QUEUE_JOIN=true, empty data directory) and has a name of its own.
`

const transferHelp = `Hands the leadership to another voter, which takes some milliseconds. Edges and scalers follow by themselves.
`

func runAdd(ctx context.Context, c *invocation) error {
	wanted, err := c.parseMembers(c.positional)
	if err != nil {
		return err
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.addMembers(ctx, nodes, wanted, c.allowEven || c.nonVoter)
}

func (i *invocation) parseMembers(arguments []string) ([]*wire.Member, error) {
	if len(arguments) == 0 {
		return nil, usagef("expected NAME=HOST[:RAFT:API:ROUTES]")
	}
	var list []*wire.Member
	for _, text := range arguments {
		m, err := i.ParseMember(text)
		if err != nil {
			return nil, Failure{ExitUsage, err}
		}
		list = append(list, &wire.Member{
			Name: m.Name, RaftAddress: m.RaftAddress, ApiAddress: m.APIAddress, RoutesAddress: m.RoutesAddress,
		})
	}
	return list, nil
}

// addMembers adds the wanted nodes as non-voters and then promotes them one by one, unless --non-voter is
// set.
func (i *invocation) addMembers(
	ctx context.Context, nodes *clusterClient, wanted []*wire.Member, allowEven bool,
) error {
	checked := false
	for _, m := range wanted {
		reported := false
		err := nodes.retryOnLeader(ctx, func(
			ctx context.Context, leader wireconnect.AdminServiceClient, view *wire.NodeResponse, _ []nodeStatus,
		) (bool, error) {
			if !checked {
				after := voterNames(view)
				for _, w := range wanted {
					if !slices.Contains(after, w.GetName()) {
						after = append(after, w.GetName())
					}
				}
				if len(after)%2 == 0 && !allowEven {
					return true, usagef("%d voters would be the result (%s): an even number survives no more deaths than one less; "+
						"add another one with the same command, or say --allow-even",
						len(after), strings.Join(after, ", "))
				}
				checked = true
			}
			if existing := findMember(view, m.GetName()); existing != nil && existing.GetRaftAddress() == m.GetRaftAddress() &&
				!view.GetConfigurationPending() {
				if !reported {
					i.printLine("%s is a member, and gets the log", m.GetName())
				}
				reported = true
				return true, nil
			}
			_, err := leader.AddMember(ctx,
				newRequest(nodes, &wire.AddMemberRequest{Member: m, ConfigurationVersion: view.GetConfigurationVersion()}))
			return false, err
		})
		if err != nil {
			return fmt.Errorf("adding %s: %w", m.GetName(), err)
		}
	}
	if i.nonVoter {
		return nil
	}
	for _, m := range wanted {
		if err := i.promoteMember(ctx, nodes, m.GetName()); err != nil {
			return fmt.Errorf("promoting %s (it is a member without a vote; repeat the command, or remove it): %w",
				m.GetName(), err)
		}
	}
	return nil
}

// promoteMember makes a non-voter a voter. The leader refuses until the node has caught up, so it retries.
func (i *invocation) promoteMember(ctx context.Context, nodes *clusterClient, name string) error {
	lastReported := ""
	return nodes.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, view *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		switch member := findMember(view, name); {
		case member == nil:
			return true, errors.New("it is no member any more")
		case member.GetVoter() && !view.GetConfigurationPending():
			i.printLine("%s votes: %d voters", name, len(voterNames(view)))
			return true, nil
		case member.GetVoter():
			return false, nil
		}
		_, err := leader.PromoteMember(ctx,
			newRequest(nodes, &wire.PromoteMemberRequest{Name: name, ConfigurationVersion: view.GetConfigurationVersion()}))
		if connect.CodeOf(err) == connect.CodeUnavailable && err.Error() != lastReported {
			lastReported = err.Error()
			i.printLine("%s does not vote yet: %s", name, lastReported)
		}
		return false, err
	})
}

func runRemove(ctx context.Context, c *invocation) error {
	if len(c.positional) == 0 {
		return usagef("expected the NAME of a member")
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.removeMembers(ctx, nodes, c.positional, c.allowEven)
}

// removeMembers removes the named members one by one. A leader among them first transfers its leadership.
func (i *invocation) removeMembers(ctx context.Context, nodes *clusterClient, names []string, allowEven bool) error {
	checked := false
	for _, name := range names {
		requested := false
		err := nodes.retryOnLeader(ctx, func(
			ctx context.Context, leader wireconnect.AdminServiceClient, view *wire.NodeResponse, all []nodeStatus,
		) (bool, error) {
			if !checked {
				if err := validateRemoval(view, names, allowEven); err != nil {
					return true, err
				}
				checked = true
			}
			switch {
			case findMember(view, name) == nil && view.GetConfigurationPending():
				return false, nil
			case findMember(view, name) == nil && requested:
				i.printLine("%s is no member any more: %d voters; stop it, and throw its data directory away",
					name, len(voterNames(view)))
				return true, nil
			case findMember(view, name) == nil:
				i.printLine("%s is no member", name)
				return true, nil
			case view.GetCluster().GetNode() == name:
				to, err := chooseSuccessor(view, all, names)
				if err != nil {
					return true, err
				}
				i.printLine("%s leads: %s takes over", name, to)
				_, err = leader.Transfer(ctx, newRequest(nodes, &wire.TransferRequest{To: to}))
				return false, err
			}
			requested = true
			_, err := leader.RemoveMember(ctx, newRequest(nodes, &wire.RemoveMemberRequest{
				Name: name, ConfigurationVersion: view.GetConfigurationVersion(), Force: i.force,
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
func validateRemoval(view *wire.NodeResponse, names []string, allowEven bool) error {
	before := voterNames(view)
	remaining := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return slices.Contains(names, name) })
	switch {
	case len(remaining) == 0:
		return usagef("nobody would be left to vote")
	case len(remaining)%2 == 0 && len(remaining) < len(before) && !allowEven:
		return usagef("%d voters would be left (%s): an even number survives no more deaths than one less; "+
			"remove another one with the same command, replace it instead, or say --allow-even",
			len(remaining), strings.Join(remaining, ", "))
	}
	return nil
}

// chooseSuccessor returns the responding voter with the highest applied index among those that are not
// leaving.
func chooseSuccessor(view *wire.NodeResponse, all []nodeStatus, leaving []string) (string, error) {
	best, applied := "", uint64(0)
	for _, a := range all {
		name := a.node.GetCluster().GetNode()
		m := findMember(view, name)
		if a.node == nil || !m.GetVoter() || slices.Contains(leaving, name) {
			continue
		}
		if got := a.node.GetCluster().GetAppliedIndex(); best == "" || got > applied {
			best, applied = name, got
		}
	}
	if best == "" {
		return "", errors.New("it leads, and no voter that stays answers")
	}
	return best, nil
}

func runReplace(ctx context.Context, c *invocation) error {
	if len(c.positional) != 2 {
		return usagef("expected OLD and NEW=HOST[:RAFT:API:ROUTES]")
	}
	old := c.positional[0]
	wanted, err := c.parseMembers(c.positional[1:])
	if err != nil {
		return err
	}
	if wanted[0].GetName() == old {
		return usagef(
			"the new node needs a name of its own: under %q the others would believe that it has what the old one had", old)
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	err = nodes.retryOnLeader(ctx, func(
		_ context.Context, _ wireconnect.AdminServiceClient, view *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		before := voterNames(view)
		switch {
		case findMember(view, old) == nil && findMember(view, wanted[0].GetName()) == nil:
			return true, usagef("%s is no member (%s are)", old, strings.Join(before, ", "))
		case len(before) < 3 && !c.allowEven:
			return true, usagef("%d voters: the cluster would stand on two for a moment, where the death of either stops it; "+
				"say --allow-even if it may", len(before))
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	if err := c.addMembers(ctx, nodes, wanted, true); err != nil {
		return err
	}
	return c.removeMembers(ctx, nodes, []string{old}, true)
}

func runTransfer(ctx context.Context, c *invocation) error {
	if err := c.requireNoArgs(); err != nil {
		return err
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	from := ""
	return nodes.retryOnLeader(ctx, func(
		ctx context.Context, leader wireconnect.AdminServiceClient, view *wire.NodeResponse, _ []nodeStatus,
	) (bool, error) {
		current := view.GetCluster().GetNode()
		switch {
		case c.transferTo == current:
			c.printLine("%s leads", current)
			return true, nil
		case c.transferTo == "" && from != "" && current != from:
			c.printLine("%s leads, %s did", current, from)
			return true, nil
		case len(voterNames(view)) == 1:
			return true, Failure{ExitFailed, fmt.Errorf("%s is the only voter", current)}
		}
		from = current
		_, err := leader.Transfer(ctx, newRequest(nodes, &wire.TransferRequest{To: c.transferTo}))
		return false, err
	})
}
