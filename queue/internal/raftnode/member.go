package raftnode

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// ErrMembershipChanged means that the membership no longer has the expected version. Nothing was changed.
var ErrMembershipChanged = errors.New("the membership changed concurrently")

// Member is a member of the cluster. Addresses are host:port, and are resolved at each dial. RoutesAddress is
// where the member's embedded message bus accepts connections from those of other members.
//
// Older releases recorded only RaftAddress in the log. For a member that such a release added, APIAddress and
// RoutesAddress are empty unless this node's Config lists the member.
type Member struct {
	Name          string `json:"Name"`
	RaftAddress   string `json:"RaftAddress"`
	APIAddress    string `json:"APIAddress"`
	RoutesAddress string `json:"RoutesAddress"`
	Voter         bool   `json:"Voter"` // ignored in Config.Members: all founding members vote
}

// Membership is the cluster membership recorded in the log.
type Membership struct {
	Members []Member
	Version uint64 // hash of the membership; 0 if this node has not been added to a cluster yet
	Pending bool   // the membership may not be committed yet
}

// hashMembership returns a non-zero hash of an encoded membership. It serves as the version in place of a log
// index, because the Raft library's GetConfiguration always reports index 0.
func hashMembership(encoded []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(encoded)
	return max(1, h.Sum64())
}

// encodeAddress packs all of a member's addresses into Raft's single address field. They are then replicated
// in the same entry as the membership, so a node that knows a member also knows how to reach it.
func encodeAddress(m Member) raft.ServerAddress {
	if m.APIAddress == "" && m.RoutesAddress == "" {
		return raft.ServerAddress(m.RaftAddress)
	}
	return raft.ServerAddress(m.RaftAddress + "," + m.APIAddress + "," + m.RoutesAddress)
}

// decodeMember converts a server in Raft's configuration. An address without commas is just the Raft address.
func decodeMember(s raft.Server) Member {
	m := Member{Name: string(s.ID), Voter: s.Suffrage == raft.Voter}
	m.RaftAddress, m.APIAddress, m.RoutesAddress = decodeAddress(s.Address)
	return m
}

func decodeAddress(a raft.ServerAddress) (raftAddress, apiAddress, routesAddress string) {
	raftAddress, rest, _ := strings.Cut(string(a), ",")
	apiAddress, routesAddress, _ = strings.Cut(rest, ",")
	return raftAddress, apiAddress, routesAddress
}

func decodeMembers(c raft.Configuration) []Member {
	members := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		members = append(members, decodeMember(s))
	}
	return members
}

// toRaftConfiguration returns a Raft configuration in which all the members are voters.
func toRaftConfiguration(members []Member) raft.Configuration {
	var c raft.Configuration
	for _, m := range members {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.Name), Address: encodeAddress(m)})
	}
	return c
}

// addressResolver resolves members' addresses. The node's configuration (its Config, as opposed to
// raft.Configuration, the membership in the log) takes precedence over the log, because a host may have
// moved.
type addressResolver struct {
	configured   []Member                  // Config.Members
	raftInstance atomic.Pointer[raft.Raft] // nil until raft runs
}

// allKnown returns the configured members, followed by those that appear only in the log.
func (a *addressResolver) allKnown() []Member {
	r := a.raftInstance.Load()
	if r == nil {
		return a.configured
	}
	members := slices.Clone(a.configured)
	for _, m := range decodeMembers(r.GetConfiguration().Configuration()) {
		if !slices.ContainsFunc(a.configured, func(configured Member) bool { return configured.Name == m.Name }) {
			members = append(members, m)
		}
	}
	return members
}

// currentMembers returns the latest membership in the log, committed or not, because that is the one Raft
// acts on. If the log has none yet, it returns the configured members, all as voters.
func (a *addressResolver) currentMembers() []Member {
	var c raft.Configuration
	if r := a.raftInstance.Load(); r != nil {
		c = r.GetConfiguration().Configuration()
	}
	if len(c.Servers) == 0 {
		members := slices.Clone(a.configured)
		for i := range members {
			members[i].Voter = true
		}
		return members
	}
	return a.withConfiguredAddresses(decodeMembers(c))
}

// withConfiguredAddresses overwrites the addresses of those members that the node's configuration lists.
func (a *addressResolver) withConfiguredAddresses(members []Member) []Member {
	for i, m := range members {
		for _, configured := range a.configured {
			if configured.Name == m.Name {
				configured.Voter = m.Voter
				members[i] = configured
			}
		}
	}
	return members
}

// suffrageOf returns a node's role in the latest membership in this node's log.
func (a *addressResolver) suffrageOf(name string) admission.Suffrage {
	r := a.raftInstance.Load()
	if r == nil {
		return admission.NotMember
	}
	for _, s := range r.GetConfiguration().Configuration().Servers {
		switch {
		case string(s.ID) != name:
		case s.Suffrage == raft.Voter:
			return admission.Voter
		default:
			return admission.NonVoter
		}
	}
	return admission.NotMember
}

// addressOf returns a member's host:port for Raft.
func (a *addressResolver) addressOf(id raft.ServerID) (raft.ServerAddress, error) {
	hasID := func(m Member) bool { return m.Name == string(id) }
	members := a.configured // called for every heartbeat, so decode the log's members only if necessary
	if !slices.ContainsFunc(members, hasID) {
		members = a.allKnown()
	}
	if i := slices.IndexFunc(members, hasID); i >= 0 {
		return raft.ServerAddress(members[i].RaftAddress), nil
	}
	return "", fmt.Errorf("node %q is not a member", id)
}

// DialAddress implements transport.MemberResolver. It uses address, which encodeAddress may have packed, only for a
// node that is no member, as after its removal.
func (a *addressResolver) DialAddress(id raft.ServerID, address raft.ServerAddress) string {
	if known, err := a.addressOf(id); err == nil {
		return string(known)
	}
	raftAddress, _, _ := decodeAddress(address)
	return raftAddress
}

// MemberNames returns the names of all known members. A peer's certificate must carry one of them.
func (a *addressResolver) MemberNames() []string {
	members := a.allKnown()
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	return names
}

// Membership returns the newest membership that this node knows. Members that the node's own configuration lists have
// the addresses from there.
func (n *Node) Membership() Membership {
	c := n.raft.GetConfiguration().Configuration()
	m := Membership{Members: n.addresses.withConfiguredAddresses(decodeMembers(c))}
	if len(c.Servers) > 0 {
		m.Version = hashMembership(raft.EncodeConfiguration(c))
	}
	// This is the version of the last membership applied, and hence committed; 0 if none since startup.
	appliedVersion := n.applier.membershipVersion.Load()
	m.Pending = appliedVersion != 0 && appliedVersion != m.Version
	return m
}

// Members is shorthand for n.Membership().Members.
func (n *Node) Members() []Member { return n.Membership().Members }

// OwnMembership reports whether this node is in the latest membership it knows, and whether it is a voter.
func (n *Node) OwnMembership() (isMember, isVoter bool) {
	s := n.addresses.suffrageOf(n.config.Name)
	return s != admission.NotMember, s == admission.Voter
}

func (n *Node) voterCount() int {
	count := 0
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// AddNonvoter adds a non-voting member, provided that the membership still has expectedVersion. It fails with
// ErrNotLeader, ErrMembershipChanged, ErrOutcomeUnknown or the context's error; after the last two, the
// change may still take effect.
func (n *Node) AddNonvoter(ctx context.Context, m Member, expectedVersion uint64) error {
	return n.changeMembership(ctx, "adding a member", expectedVersion, func() raft.IndexFuture {
		// A previous index of 0 disables the library's own version check; changeMembership checks
		// expectedVersion instead.
		return n.raft.AddNonvoter(raft.ServerID(m.Name), encodeAddress(m), 0, enqueueTimeout)
	})
}

// Promote makes a member a voter, with the same errors as AddNonvoter. The caller must check that it has
// caught up.
func (n *Node) Promote(ctx context.Context, name string, expectedVersion uint64) error {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == name {
			return n.changeMembership(ctx, "promoting a member", expectedVersion, func() raft.IndexFuture {
				return n.raft.AddVoter(s.ID, s.Address, 0, enqueueTimeout)
			})
		}
	}
	return fmt.Errorf("promoting %s: %w", name, ErrMembershipChanged)
}

// Remove removes a member, with the errors of AddNonvoter.
func (n *Node) Remove(ctx context.Context, name string, expectedVersion uint64) error {
	return n.changeMembership(ctx, "removing a member", expectedVersion, func() raft.IndexFuture {
		return n.raft.RemoveServer(raft.ServerID(name), 0, enqueueTimeout)
	})
}

// changeMembership holds n.membershipMu until the change is committed or abandoned, so that two changes based
// on the same version cannot both succeed.
func (n *Node) changeMembership(
	ctx context.Context, operation string, expectedVersion uint64, startChange func() raft.IndexFuture,
) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	if n.raft.State() != raft.Leader || n.batcher.isPaused.Load() {
		return n.notLeaderError()
	}
	if n.Membership().Version != expectedVersion {
		return fmt.Errorf("%s: %w", operation, ErrMembershipChanged)
	}
	err := n.awaitFuture(ctx, func() error { return startChange().Error() })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return n.notLeaderError()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%s: %w", operation, ErrBusy)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, ctx.Err()):
		return fmt.Errorf("%s: %w (%w)", operation, ErrOutcomeUnknown, err)
	default:
		return fmt.Errorf("%s: %w", operation, err)
	}
}

// awaitFuture waits for a Raft future or request, which takes no context, or until ctx is done.
func (n *Node) awaitFuture(ctx context.Context, waitForFuture func() error) error {
	result := make(chan error, 1)
	go func() { result <- waitForFuture() }() // leaks only if Raft shuts down with the future pending
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
