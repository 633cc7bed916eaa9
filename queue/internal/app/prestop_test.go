package app

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// preStopResult is the outcome of `queue prestop --wait 45s` on one node.
type preStopResult struct {
	node *testNode
	took time.Duration
	err  error
}

func (c *cluster) runPreStop(node *testNode) preStopResult {
	settings := operate.Settings{
		Name:            node.config.Name,
		SecretsDir:      c.secretsDir,
		ElectionTimeout: node.config.Safety.ElectionTimeout,
	}
	for _, m := range c.members {
		settings.Members = append(settings.Members, m.toRaftMember())
	}
	start := time.Now()
	_, err := c.runCommandWithSettings(settings, "prestop", "--wait", "45s")
	return preStopResult{node, time.Since(start), err}
}

func (c *cluster) expectPreStopAtOnce(situation string, node *testNode) {
	c.t.Helper()
	if got := c.runPreStop(node); got.err != nil || got.took > time.Second {
		c.t.Errorf("prestop of %s = %v after %v, want success within 1s", situation, got.err, got.took)
	}
}

func TestPreStopOfSingleNodeDoesNotWait(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		node := c.waitForLeader()
		c.expectPreStopAtOnce("a single node", node)
		c.stopNode(node)
		c.expectPreStopAtOnce("a node that is not running", node)
	})
}

func TestPreStopDoesNotWaitInVain(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.waitForLeader()
		c.expectPreStopAtOnce("a node of a healthy cluster", c.nodes[2])
		c.stopNode(c.nodes[2])
		c.waitForLeader()
		c.expectPreStopAtOnce("a non-member", c.startJoiningNode("queue-3"))
		c.stopNode(c.nodes[1])
		time.Sleep(5 * time.Second) // a leader steps down
		c.expectPreStopAtOnce("a cluster without a leader", c.nodes[0])
	})
}

func TestPreStopGivesUpAtItsLimit(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.stopNode(c.waitForLeader()) // the hook also has to outlast the election
		node := c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n != nil })]
		if got := c.runPreStop(node); got.err == nil || got.took != 45*time.Second {
			t.Errorf("prestop beside a stopped node = %v after %v, want an error after 45s", got.err, got.took)
		}
	})
}

func TestPreStopOutlastsSlowElection(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.Safety.ElectionTimeout = 5 * time.Second })
		time.Sleep(time.Minute) // the first election
		configs := []Config{c.nodes[0].config, c.nodes[1].config}
		for _, node := range slices.Clone(c.nodes) {
			c.stopNode(node)
		}
		for i, config := range configs {
			c.nodes[i] = c.startNode(config)
		}
		if got := c.runPreStop(c.nodes[0]); got.err == nil || got.took != 45*time.Second {
			t.Errorf("prestop of one of two nodes during an election = %v after %v, want an error after 45s",
				got.err, got.took)
		}
	})
}

func TestPreStopOfAllNodesKeepsMajority(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(strconv.Itoa(size), func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) { restartAllNodesAtOnce(t, size) })
		})
	}
}

func restartAllNodesAtOnce(t *testing.T, size int) {
	c := newCluster(t, size)
	c.submitCalls(1)
	results := make(chan preStopResult, size)
	for _, node := range c.nodes {
		go func() { results <- c.runPreStop(node) }()
	}
	for remaining := size; remaining > 0; {
		time.Sleep(10 * time.Second)
		count := len(results)
		if want := min(size/2, remaining); count != want {
			t.Fatalf("%d of %d nodes may stop at once, want %d", count, size, want)
		}
		stopped := map[int]Config{}
		for range count {
			result := <-results
			if result.err != nil {
				t.Errorf("prestop of %s = %v, want success", result.node.config.Name, result.err)
			}
			stopped[slices.Index(c.nodes, result.node)] = result.node.config
			c.stopNode(result.node)
		}
		c.submitCalls(1)
		for i, config := range stopped {
			c.nodes[i] = c.startNode(config)
		}
		remaining -= count
	}
}
