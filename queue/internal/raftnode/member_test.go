package raftnode

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestMemberAddressesRoundTrip(t *testing.T) {
	t.Parallel()
	for _, m := range []Member{
		{Name: "q", RaftAddress: "host:1", APIAddress: "host:2", RoutesAddress: "[::1]:3", Voter: true},
		{Name: "of-an-older-version", RaftAddress: "host:1", Voter: true},
	} {
		if got := decodeMembers(toRaftConfiguration([]Member{m})); !slices.Equal(got, []Member{m}) {
			t.Errorf("members after a round trip = %+v, want only %+v", got, m)
		}
	}
	if m := decodeMember(raft.Server{ID: "q", Address: "host:1", Suffrage: raft.Nonvoter}); m.Voter {
		t.Error("a non-voter was decoded as a voter")
	}
}

func TestMembershipChangeWithStaleVersionIsRejected(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.nodes[c.waitForLeader()]
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		initial := leader.Membership()
		if len(initial.Members) != 3 {
			t.Fatalf("initial members = %+v, want 3", initial.Members)
		}
		if initial.Version == 0 {
			t.Fatalf("initial membership = %+v, want a version other than 0", initial)
		}
		if initial.Pending {
			t.Fatalf("initial membership = %+v, want it not to be pending", initial)
		}
		added := Member{Name: "queue-9", RaftAddress: "127.0.0.1:1", APIAddress: "127.0.0.1:2", RoutesAddress: "127.0.0.1:3"}
		if err := leader.AddNonvoter(ctx, added, initial.Version); err != nil {
			t.Fatal(err)
		}
		if err := leader.Remove(ctx, "queue-9", initial.Version); !errors.Is(err, ErrMembershipChanged) {
			t.Fatalf("Remove() with a stale version = %v, want %v", err, ErrMembershipChanged)
		}
		afterAdd := leader.Membership()
		if afterAdd.Members[3] != added {
			t.Fatalf("last member after AddNonvoter() = %+v, want %+v", afterAdd.Members[3], added)
		}
		eventually(t, "the same membership on all", func() bool {
			for _, n := range c.nodes {
				if m := n.Membership(); m.Version != afterAdd.Version || m.Pending {
					return false
				}
			}
			return true
		})
		for _, n := range c.nodes {
			var notLeader ErrNotLeader
			if err := n.Remove(ctx, "queue-9", afterAdd.Version); n != leader && !errors.As(err, &notLeader) {
				t.Errorf("Remove() on a follower = %v, want ErrNotLeader", err)
			}
		}
	})
}

func TestJoiningNodeDoesNotBootstrapAndRecordsBeingAdded(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		leader := c.nodes[c.waitForLeader()]
		config := c.configs[0]
		config.Name, config.Dir, config.JoinExisting = "queue-9", t.TempDir(), true
		config.Members = append([]Member{{Name: "queue-9", RaftAddress: testkit.FreeAddresses(t, 1)[0]}}, config.Members...)
		config.ListenAddress = config.Members[0].RaftAddress
		for range 2 { // restarting the node before it is added changes nothing
			n, err := Open(config)
			if err != nil {
				t.Fatal(err)
			}
			m := n.Membership()
			if len(m.Members) != 0 {
				t.Fatalf("members before the node is added = %+v, want none", m.Members)
			}
			if m.Version != 0 {
				t.Fatalf("membership version before the node is added = %d, want 0", m.Version)
			}
			if n.IsLeader() {
				t.Fatal("IsLeader() before the node is added = true, want false")
			}
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		n, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = n.Stop(context.Background()) }()
		if err := leader.AddNonvoter(t.Context(), config.Members[0], leader.Membership().Version); err != nil {
			t.Fatal(err)
		}
		c.mustPropose(acceptCallCommands(1, []byte("x")))
		eventually(t, "the entry on the new node", func() bool { return n.AppliedIndex() >= leader.AppliedIndex() })
		// The identity file says to which node a data directory belongs. Its IsNewNode field records that the
		// node was added to the cluster, as opposed to replacing a voter that lost its directory.
		identity, found, err := disk.ReadIdentity(config.Dir)
		if err != nil {
			t.Fatal(err)
		}
		if !found {
			t.Fatal("the added node has no identity file")
		}
		if identity.NodeName != "queue-9" {
			t.Errorf("NodeName of the added node = %q, want queue-9", identity.NodeName)
		}
		if !identity.IsNewNode {
			t.Error("IsNewNode of the added node = false, want true")
		}
		member, voter := n.OwnMembership()
		if !member {
			t.Error("the added node does not consider itself a member")
		}
		if voter {
			t.Error("the added node considers itself a voter, want a non-voter")
		}
	})
}
