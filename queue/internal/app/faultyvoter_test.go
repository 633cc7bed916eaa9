package app

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// newThreeVoters returns a cluster of the leader "queue-0", "healthy" and "faulty".
func newThreeVoters(t *testing.T) *faultyCluster {
	c := newFaultyCluster(t, 1, "healthy")
	c.mustRunCommand("status")
	c.start()
	c.mustRunCommand("add", "healthy", "faulty")
	c.submitCalls(1)
	c.mustRunCommand("status") // the followers do not know the commit index yet
	return c
}

func (c *cluster) expectFailure(line string, wantCode int, wantText string) {
	c.t.Helper()
	_, err := c.runCommand(strings.Fields(line)...)
	if got := exitCode(err); got != wantCode {
		c.t.Errorf("exit status of queue %s = %d, want %d", line, got, wantCode)
	}
	if !strings.Contains(fmt.Sprint(err), wantText) {
		c.t.Errorf("error of queue %s = %v, want it to contain %q", line, err, wantText)
	}
}

// The queue is idle, so the voter has every entry.
func TestNoCommandReliesOnVoterWithFullDisk(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newThreeVoters(t)
		c.fillDisk()
		const reason = "stores no entries, because its disk is 97% full"
		c.expectFailure("status", operate.ExitDegraded, reason)
		c.expectFailure("transfer --to faulty --wait 1s", operate.ExitFailed, reason)
		c.expectFailure("remove healthy --allow-even --wait 1s", operate.ExitFailed, reason)
		if got := c.runPreStop(c.nodeByName("healthy")); got.err == nil {
			t.Error("prestop beside a voter with a full disk succeeded, want an error")
		}
		c.usedPercent.Store(86)
		c.expectFailure("transfer --to faulty --wait 3s", operate.ExitFailed, "would reject calls")
		c.mustRunCommand("status")
		c.fillDisk()
		c.expectPreStopAtOnce("a node that stores nothing", c.nodeByName("faulty"))
	})
}

func TestNoCommandReliesOnVoterThatReceivesSnapshot(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newThreeVoters(t)
		c.needSlowSnapshot()
		c.expectFailure("status", operate.ExitDegraded, "has not caught up")
		c.expectFailure("transfer --to faulty --wait 1s", operate.ExitFailed, "has not stored")
		c.expectFailure("remove healthy --allow-even --wait 2s", operate.ExitFailed, "has not stored")
	})
}

func TestNodeWithFullDiskGetsNoVote(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newFaultyCluster(t, 1)
		c.start()
		c.mustRunCommand("add", "faulty", "--non-voter")
		c.waitForEqualState("queue-0", "faulty")
		c.fillDisk()
		c.expectFailure("add faulty --allow-even --wait 3s", operate.ExitFailed, "stores no entries")
		c.submitCalls(1)
	})
}

func TestLongElectionTimeoutAllowsSlowVoter(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		withLongTimeout := func(config *Config) { config.ElectionTimeout = 3 * time.Second }
		c := newCluster(t, 1, withLongTimeout)
		c.submitCalls(1)
		c.startJoiningNode("fast", withLongTimeout)
		c.startJoiningNode("slow", withLongTimeout)
		slow := &c.members[len(c.members)-1]
		link := testkit.NewProxy(t, slow.RaftAddress)
		link.SetFaults(testkit.Faults{Delay: 600 * time.Millisecond})
		slow.RaftAddress = link.Addr()
		c.mustRunCommand("add", "fast", "slow", "--wait", "30s")
		c.mustRunCommand("remove", "fast", "--allow-even", "--wait", "30s")
	})
}

// The voter finds out that it is cut off only when its requests time out.
func TestTransferToVoterThatReachesNobodyIsRefused(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newThreeVoters(t)
		for _, link := range c.links[1:] {
			link.SetFaults(testkit.Faults{DropUp: true})
		}
		c.expectFailure("transfer --to faulty", operate.ExitFailed, "cannot reach a majority")
		term := c.waitForLeader().node.Term()
		c.expectFailure("transfer --to faulty", operate.ExitFailed, "cannot reach a majority")
		if got := c.waitForLeader().node.Term(); got != term {
			t.Errorf("term after a refused transfer = %d, want %d", got, term)
		}
	})
}

func TestPreStopOutlastsFailedQueries(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var apis []*testkit.Proxy
		listenAddresses := map[string]string{}
		c := newCluster(t, 3, func(config *Config) {
			if apis == nil { // all nodes share the list
				for i, member := range config.Members {
					listenAddresses[member.Name] = member.APIAddress
					apis = append(apis, testkit.NewProxy(t, member.APIAddress))
					config.Members[i].APIAddress = apis[i].Addr()
				}
			}
			config.APIAddress = listenAddresses[config.Name]
		})
		c.mustRunCommand("transfer", "--to", "queue-0")
		c.stopNode(c.nodes[2])
		for i, stall := range []time.Duration{20 * time.Second, 2500 * time.Millisecond} {
			time.AfterFunc(5*time.Second, apis[i].Pause)
			time.AfterFunc(5*time.Second+stall, apis[i].Resume)
			if got := c.runPreStop(c.nodes[1]); got.err == nil {
				t.Errorf("prestop of queue-1 succeeded while queries of queue-%d stalled, want an error", i)
			}
		}
	})
}
