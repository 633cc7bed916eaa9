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

// ErrChanged means that the membership is not the one on which the change was decided. Nothing was changed.
var ErrChanged = errors.New("the membership has changed meanwhile")

// Member is a member of the cluster. Addresses are host:port, and are resolved at each dial. API and routes are empty
// if an older version wrote the member into the log, and this node's configuration does not list it.
type Member struct {
	Name          string `json:"Name"`
	RaftAddress   string `json:"RaftAddress"`
	APIAddress    string `json:"APIAddress"`
	RoutesAddress string `json:"RoutesAddress"`
	Voter         bool   `json:"Voter"` // ignored in a Config: at a first start all members vote
}

// Membership is the membership as the log has it.
type Membership struct {
	Members []Member
	Version uint64 // a hash of it; 0: this node knows of none, because it was not added yet
	Pending bool   // it may not be committed
}

// version is the hash of an encoded membership. The library does not tell the index of the newest one: its future says
// 0.
func version(encoded []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(encoded)
	return max(1, h.Sum64())
}

// encodeAddress puts all addresses of a member where raft keeps one. They are then replicated with the membership, in
// the same entry, and no node can know a member without knowing where it is.
func encodeAddress(m Member) raft.ServerAddress {
	if m.APIAddress == "" && m.RoutesAddress == "" {
		return raft.ServerAddress(m.RaftAddress)
	}
	return raft.ServerAddress(m.RaftAddress + "," + m.APIAddress + "," + m.RoutesAddress)
}

// decodeMember reads a server from raft's configuration. A plain address is the one for Raft.
func decodeMember(s raft.Server) Member {
	m := Member{Name: string(s.ID), Voter: s.Suffrage == raft.Voter}
	m.RaftAddress, m.APIAddress, m.RoutesAddress = decodeAddress(s.Address)
	return m
}

func decodeAddress(a raft.ServerAddress) (raftAddress, api, routes string) {
	raftAddress, rest, _ := strings.Cut(string(a), ",")
	api, routes, _ = strings.Cut(rest, ",")
	return raftAddress, api, routes
}

func decodeMembers(c raft.Configuration) []Member {
	list := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		list = append(list, decodeMember(s))
	}
	return list
}

func configuration(members []Member) raft.Configuration {
	var c raft.Configuration
	for _, m := range members {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.Name), Address: encodeAddress(m)})
	}
	return c
}

// addresses knows where members are. For those that this start's configuration lists, the configuration counts, because
// a host may have moved. For the others the log counts.
type addresses struct {
	listed []Member
	raft   atomic.Pointer[raft.Raft] // nil until raft runs
}

// all returns the members that are listed, and then those that only the log has.
func (a *addresses) all() []Member {
	r := a.raft.Load()
	if r == nil {
		return a.listed
	}
	all := slices.Clone(a.listed)
	for _, m := range decodeMembers(r.GetConfiguration().Configuration()) {
		if !slices.ContainsFunc(a.listed, func(l Member) bool { return l.Name == m.Name }) {
			all = append(all, m)
		}
	}
	return all
}

// members returns the members of the newest configuration in the log, committed or not, because Raft acts on that one.
// Before there is one, it returns those of a first start, all with a vote.
func (a *addresses) members() []Member {
	var c raft.Configuration
	if r := a.raft.Load(); r != nil {
		c = r.GetConfiguration().Configuration()
	}
	if len(c.Servers) == 0 {
		list := slices.Clone(a.listed)
		for i := range list {
			list[i].Voter = true
		}
		return list
	}
	return a.placed(decodeMembers(c))
}

// placed gives members from the log the addresses of this start's configuration, if it lists them.
func (a *addresses) placed(members []Member) []Member {
	for i, m := range members {
		for _, l := range a.listed {
			if l.Name == m.Name {
				l.Voter = m.Voter
				members[i] = l
			}
		}
	}
	return members
}

// suffrage says whether a node votes, by the newest configuration in this node's log.
func (a *addresses) suffrage(name string) admission.Suffrage {
	r := a.raft.Load()
	if r == nil {
		return admission.NoMember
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
	return admission.NoMember
}

// ServerAddr implements raft.ServerAddressProvider.
func (a *addresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	named := func(m Member) bool { return m.Name == string(id) }
	members := a.listed // each heartbeat asks, so the log's members are decoded only for a node that is not listed
	if !slices.ContainsFunc(members, named) {
		members = a.all()
	}
	if i := slices.IndexFunc(members, named); i >= 0 {
		return raft.ServerAddress(members[i].RaftAddress), nil
	}
	return "", fmt.Errorf("node %q is not a member", id)
}

// Membership returns the newest membership that this node knows. Members that the node's own configuration lists have
// the addresses from there.
func (n *Node) Membership() Membership {
	c := n.raft.GetConfiguration().Configuration()
	m := Membership{Members: n.where.placed(decodeMembers(c))}
	if len(c.Servers) > 0 {
		m.Version = version(raft.EncodeConfiguration(c))
	}
	applied := n.applier.members.Load()
	m.Pending = applied != 0 && applied != m.Version
	return m
}

// Members returns the members of Membership.
func (n *Node) Members() []Member { return n.Membership().Members }

// Member says whether this node is in the membership it knows, and whether it votes.
func (n *Node) Member() (is, votes bool) {
	s := n.where.suffrage(n.config.Name)
	return s != admission.NoMember, s == admission.Voter
}

func (n *Node) voters() int {
	count := 0
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// AddNonvoter adds a member without a vote, if the membership still has the version decidedOn. Errors are ErrNotLeader,
// ErrChanged, ErrUnknown, and the context's, after which the outcome is unknown, too.
func (n *Node) AddNonvoter(ctx context.Context, m Member, decidedOn uint64) error {
	return n.change(ctx, "adding a member", decidedOn, func() raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(m.Name), encodeAddress(m), 0, enqueueTimeout)
	})
}

// Promote gives a member its vote, with the errors of AddNonvoter. The caller must know that the member has caught up.
func (n *Node) Promote(ctx context.Context, name string, decidedOn uint64) error {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == name {
			return n.change(ctx, "promoting a member", decidedOn, func() raft.IndexFuture {
				return n.raft.AddVoter(s.ID, s.Address, 0, enqueueTimeout)
			})
		}
	}
	return fmt.Errorf("promoting %s: %w", name, ErrChanged)
}

// Remove removes a member, with the errors of AddNonvoter.
func (n *Node) Remove(ctx context.Context, name string, decidedOn uint64) error {
	return n.change(ctx, "removing a member", decidedOn, func() raft.IndexFuture {
		return n.raft.RemoveServer(raft.ServerID(name), 0, enqueueTimeout)
	})
}

// change holds n.changing until the change is committed or given up. So two changes that were decided on the same
// membership cannot both happen.
func (n *Node) change(ctx context.Context, step string, decidedOn uint64, begin func() raft.IndexFuture) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	if n.Membership().Version != decidedOn {
		return fmt.Errorf("%s: %w", step, ErrChanged)
	}
	err := n.await(ctx, func() error { return begin().Error() })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return n.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%s: %w", step, ErrBusy)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, ctx.Err()):
		return fmt.Errorf("%s: %w (%w)", step, ErrUnknown, err)
	default:
		return fmt.Errorf("%s: %w", step, err)
	}
}

// await waits for one of raft's futures, but not longer than ctx. The future itself may take for ever.
func (n *Node) await(ctx context.Context, future func() error) error {
	answer := make(chan error, 1)
	go func() { answer <- future() }() // stays behind only if raft shuts down with the future in it
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
