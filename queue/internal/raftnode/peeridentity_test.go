package raftnode

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// staleTime is how long the names stay wrong. It covers many elections.
const staleTime = 5 * time.Second

// namedCluster is a cluster whose nodes reach each other by name. A proxy stands for each name: like DNS, it decides
// where a new connection leads, and leaves open ones alone.
type namedCluster struct {
	*cluster
	names []*testkit.Proxy
}

func newNamedCluster(t *testing.T, adjustConfig func(*Config)) namedCluster {
	t.Helper()
	c := namedCluster{cluster: newStoppedCluster(t, 3, adjustConfig)}
	for i, config := range c.configs {
		c.names = append(c.names, testkit.NewProxy(t, config.ListenAddress))
		config.Members[i].RaftAddress = c.names[i].Addr() // all nodes share the list
	}
	for i := range c.nodes {
		c.start(i)
	}
	c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	c.waitForAdmission()
	c.waitForEqualStates()
	return c
}

// resolve makes the name of node i lead to node targets[i].
func (c namedCluster) resolve(targets ...int) {
	for i, target := range targets {
		c.names[i].SetTarget(c.configs[target].ListenAddress)
	}
}

func (c *cluster) checkNoNodeHasStopped() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n != nil && n.hasFailed.Load() {
			c.t.Errorf("%s stopped with %q, want it to keep running", n.Name(), <-n.FatalError())
		}
	}
}

// withOneCertificate gives all nodes the same certificate, as `scaler certs init` does.
func withOneCertificate(t *testing.T) func(*Config) {
	certificate, _ := issueCert(t, tlstest.NewAuthority(t), "queue", "queue-0", "queue-1", "queue-2")
	return func(config *Config) { config.TLS = certificate }
}

func TestNodesAtEachOthersAddressesKeepOneHistory(t *testing.T) {
	for name, targets := range map[string][]int{
		"swap":            {1, 0, 2},
		"rotation":        {1, 2, 0},
		"reuse":           {0, 1, 1},
		"all lead to one": {0, 0, 0},
	} {
		for transport, configure := range map[string]func(*testing.T) func(*Config){
			"TLS":   withOneCertificate,
			"plain": func(*testing.T) func(*Config) { return nil },
		} {
			t.Run(name+"/"+transport, func(t *testing.T) {
				testkit.Simulate(t, func(t *testing.T) {
					c := newNamedCluster(t, configure(t))
					for i := range c.nodes {
						c.kill(i)
					}
					c.resolve(targets...)
					for i := range c.nodes {
						c.start(i)
					}
					time.Sleep(staleTime)

					c.resolve(0, 1, 2)
					correctedAt := time.Now()
					c.mustPropose(acceptCallCommands(1, nil))
					c.waitForEqualStates()
					testkit.CheckDuration(t, "recovery of all nodes", time.Since(correctedAt), 3*time.Second)
					c.checkNoNodeHasStopped()
				})
			})
		}
	}
}

func TestNodeThatReachesOnlyItselfNeverLeads(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newNamedCluster(t, withOneCertificate(t))
		c.makeLeader(0)
		term := c.nodes[0].Term()
		c.resolve(0, 0, 0)
		c.kill(1)
		c.kill(2)
		time.Sleep(staleTime)
		if c.nodes[0].IsLeader() {
			t.Error("the only running node leads, want no leader")
		}
		if got := c.nodes[0].Term(); got != term {
			t.Errorf("term = %d, want %d", got, term)
		}
		c.checkNoNodeHasStopped()
	})
}

// The other installation has the same certificate and the same node names.
func TestNodesOfAnotherInstallationAreRefused(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		configure := withOneCertificate(t)
		c, other := newNamedCluster(t, configure), newCluster(t, 3, configure)
		other.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "another-cluster"}})
		otherHash := other.waitForEqualStates()
		c.makeLeader(0)
		for _, i := range []int{1, 2} {
			c.names[i].SetTarget(other.configs[i].ListenAddress)
			c.names[i].ResetConnections()
		}
		time.Sleep(staleTime)
		peerCoordinator := c.nodes[0].peerCoordinator
		if _, err := peerCoordinator.exchangeStatus("queue-1", peerCoordinator.ownStatus()); !errors.Is(err, errWrongNode) {
			t.Errorf("a status request to the other installation: error = %v, want %v", err, errWrongNode)
		}

		c.resolve(0, 1, 2)
		c.mustPropose(acceptCallCommands(1, nil))
		c.waitForEqualStates()
		c.checkNoNodeHasStopped()
		other.checkNoNodeHasStopped()
		if got := other.waitForEqualStates(); got != otherHash {
			t.Errorf("state hash of the other installation = %x, want %x as before", got, otherHash)
		}
	})
}

// A new member may take over the address of the one that it replaces, while the settings still list the old one.
func TestMemberIsCheckedByNameWhenTwoShareAnAddress(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newNamedCluster(t, nil)
		c.makeLeader(0)
		c.kill(2)
		c.changeMembership("removal", func(leader *Node, version uint64) error {
			return leader.Remove(t.Context(), "queue-2", version)
		})
		added := c.startJoiningNode("queue-3")
		c.names[2].SetTarget(c.configs[added].ListenAddress)
		c.changeMembership("addition", func(leader *Node, version uint64) error {
			return leader.AddNonvoter(t.Context(), Member{Name: "queue-3", RaftAddress: c.names[2].Addr()}, version)
		})
		eventually(t, "the new member to have the membership", func() bool {
			return slices.ContainsFunc(c.nodes[added].Members(), func(m Member) bool { return m.Name == "queue-3" })
		})
	})
}
