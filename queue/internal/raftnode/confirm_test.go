package raftnode

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"
)

func TestOnlyResponsesToLaterRequestsConfirm(t *testing.T) {
	t.Parallel()
	var c confirmations
	start := time.Now()
	nodes := []string{"b", "c"}
	want := func(what string, term uint64, n int) {
		t.Helper()
		if got, _ := c.countSince(nodes, term, start); got != n {
			t.Errorf("%s: %d confirm term %d, want %d", what, got, term, n)
		}
	}
	want("no responses", 3, 0)
	c.record("b", start.Add(-time.Second), 3, 3)
	c.record("c", start, 3, 3)
	want("responses to requests sent at or before the start", 3, 0)
	c.record("b", start.Add(time.Millisecond), 3, 4)
	want("response from a later term", 3, 0)
	_, changed := c.countSince(nodes, 3, start)
	c.record("b", start.Add(time.Millisecond), 3, 3)
	select {
	case <-changed:
	default:
		t.Error("the waiter was not notified")
	}
	want("one response", 3, 1)
	want("one response, counted for another term", 2, 0)
	c.record("b", start.Add(-time.Second), 3, 3)
	want("older response arrives late", 3, 1)
	c.record("x", start.Add(time.Millisecond), 3, 3)
	want("response from a non-voter", 3, 1)
	c.record("c", start.Add(time.Millisecond), 3, 3)
	want("both", 3, 2)
	c.record("b", start.Add(2*time.Millisecond), 5, 5)
	c.record("b", start.Add(3*time.Millisecond), 3, 3)
	want("one node has moved to a later term", 3, 1)
	want("in the next term", 5, 1)
}

func TestReadIsNotConfirmedByEarlierResponses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	leader := c.nodes[c.waitForLeader()]
	if err := leader.awaitConfirmation(t.Context(), leader.Term(), time.Now()); err != nil {
		t.Fatal(err) // regular heartbeats provide the confirmation
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := leader.awaitConfirmation(ctx, leader.Term(), time.Now().Add(time.Hour)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("confirmed by earlier responses: %v", err)
	}
	if err := leader.ReadBarrier(t.Context()); err != nil {
		t.Error(err)
	}
}

// A heartbeat that would depose a leader or change a follower's term must go through Raft's main loop.
func TestOnlyRoutineHeartbeatsBypassMainLoop(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.mustPropose(acceptCall(1, nil))
	leaderIndex := c.waitForLeader()
	leader, follower := c.nodes[leaderIndex], c.nodes[(leaderIndex+1)%3]
	eventually(t, "one term", func() bool { return follower.Term() == leader.Term() })
	term := leader.Term()
	for _, tc := range []struct {
		name string
		node *Node
		term uint64
		want bool
	}{
		{"follower, current term", follower, term, true},
		{"follower, older term", follower, term - 1, true},
		{"follower, newer term", follower, term + 1, false},
		{"leader, older term", leader, term - 1, true},
		{"leader, current term", leader, term, false},
		{"leader, newer term", leader, term + 1, false},
	} {
		if got := tc.node.transport.isRoutineHeartbeat(tc.term); got != tc.want {
			t.Errorf("%s: routine is %t", tc.name, got)
		}
	}
}

// VerifyLeader succeeds here, as it does for a paused leader with stale responses in its sockets. The read
// must still wait for confirmations of the current term.
func TestVerifyLeaderAloneAllowsNoRead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.mustPropose(acceptCall(1, []byte("x")))
	const never = math.MaxUint64 // a response in this term masks all real ones
	for _, n := range c.nodes {
		for _, config := range c.configs {
			n.transport.confirmations.record(config.Name, time.Now(), never, never)
		}
	}
	eventually(t, "a read that times out waiting for confirmation", func() bool {
		err := c.nodes[c.waitForLeader()].ReadBarrier(t.Context())
		if err == nil {
			t.Fatal("a read was allowed without a confirmation")
		}
		return errors.Is(err, context.DeadlineExceeded)
	})
}
