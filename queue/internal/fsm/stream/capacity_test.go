package stream

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newSubscribedNode returns a node with space for 100 messages, and streams that each have a subscriber of their name.
func newSubscribedNode(t *testing.T, names ...string) *node {
	n := newNode(t)
	n.version = Version2
	n.maxBytes = 100_000
	for _, name := range names {
		n.subscribe(name, name, 10_000)
	}
	return n
}

// fill publishes up to count messages of 1,000 bytes, and returns how many were accepted.
func (n *node) fill(name string, count int, anonymousPercent uint32) int {
	for i := range count {
		if n.apply(n.appendCommand(name, n.newKeyedAppend("", anonymousPercent), 1000-messageOverheadBytes))[0].Code != fsm.OK {
			return i
		}
	}
	return count
}

// process gives each queued call of a function an attempt.
func (n *node) process(function string, outcome raftcmd.Outcome) {
	for _, c := range n.calls() {
		if c.Function == function && c.State == fsm.Queued {
			n.apply(n.startAttempt(c.ID, outcome))
		}
	}
}

func (n *node) subscription(name string) Subscription {
	sub, _ := n.state().Stream(name).Subscription(name)
	return sub
}

func (n *node) sweep() {
	n.t.Helper()
	command := &wire.StreamCommand{Command: &wire.StreamCommand_SweepUnixMs{SweepUnixMs: n.nowMs}}
	n.apply(n.encode(command, nil))
	if dueAtMs, ok := n.state().NextSweep(command); ok && dueAtMs <= n.nowMs {
		n.t.Errorf("the next sweep is due at %d, want it after this one, at %d", dueAtMs, n.nowMs)
	}
}

func TestEvictionOrder(t *testing.T) {
	n := newSubscribedNode(t, "done", "dead", "paused")
	n.fill("done", 10, 0)
	n.process("done", raftcmd.OutcomeSucceeded)
	n.fill("dead", 10, 0)
	n.process("dead", raftcmd.OutcomeDead)
	n.fill("nobody", 80, 0)
	for _, step := range []struct {
		stream string
		count  int
		want   [4]uint64
	}{
		{"paused", 10, [4]uint64{0, 10, 80, 10}}, {"nobody", 50, [4]uint64{0, 10, 80, 10}},
		{"paused", 10, [4]uint64{0, 0, 80, 20}}, {"paused", 200, [4]uint64{0, 0, 10, 90}},
	} {
		n.nowMs += backpressureMs
		n.fill(step.stream, step.count, 0)
		var got [4]uint64
		for i, name := range []string{"done", "dead", "nobody", "paused"} {
			got[i] = n.state().Stream(name).Info().Bytes / 1000
		}
		if got != step.want {
			t.Fatalf("after publishing %d to %s, the streams hold %v messages, want %v",
				step.count, step.stream, got, step.want)
		}
	}
	dead := n.subscription("dead")
	if dead.GapsByCapacity != 10 {
		t.Errorf("GapsByCapacity = %d, want 10 for the evicted dead letters", dead.GapsByCapacity)
	}
	if dead.LastGapLimit != settingCapacity {
		t.Errorf("LastGapLimit = %q, want %q", dead.LastGapLimit, settingCapacity)
	}
	n.maxBytes /= 2
	n.sweep()
	if result := n.publish("paused"); result.Code != fsm.Full {
		t.Errorf("with less capacity, a publisher got %+v, want code Full", result)
	}
	paused := n.subscription("paused")
	if paused.Lag != 90 {
		t.Errorf("Lag with less capacity = %d, want 90", paused.Lag)
	}
	if paused.RetentionGapCount != 0 {
		t.Errorf("RetentionGapCount with less capacity = %d, want 0", paused.RetentionGapCount)
	}
	if got := n.state().UsedBytes(); got != 90_000 {
		t.Errorf("UsedBytes() with less capacity = %d, want 90000", got)
	}
}

func TestBacklogsLeaveSpaceForOtherStreams(t *testing.T) {
	n := newSubscribedNode(t, "public", "private", "stalled", "healthy")
	got := [3]int{n.fill("public", 100, 50), n.fill("private", 100, 0), n.fill("stalled", 100, 0)}
	if want := [3]int{45, 45, 2}; got != want {
		t.Fatalf("the streams accepted %v messages, want %v", got, want)
	}
	for i := range uint32(200) {
		if n.fill("healthy", 1, i%2*50) != 1 {
			t.Fatalf("message %d of a stream without a backlog was refused", i)
		}
		n.process("healthy", raftcmd.OutcomeSucceeded)
	}
	n.process("public", raftcmd.OutcomeSucceeded)
	if got := n.fill("public", 40, 50); got != 40 {
		t.Errorf("after its subscriber has caught up, the stream accepts %d messages, want 40", got)
	}
}

func TestRetriedMessageDoesNotPinProcessedOnes(t *testing.T) {
	n := newSubscribedNode(t, "s")
	n.publish("s")
	n.process("s", raftcmd.OutcomeRetry)
	for range 300 {
		if result := n.publish("s"); result.Code != fsm.OK {
			t.Fatalf("a publisher got %+v, want code OK", result)
		}
		n.process("s", raftcmd.OutcomeSucceeded)
	}
	n = n.restart()
	n.apply(n.startAttempt(n.calls()[0].ID, raftcmd.OutcomeRetry))
	calls := n.calls()
	if len(calls) != 1 {
		t.Fatalf("calls = %+v, want only that of the first message", calls)
	}
	if calls[0].State != fsm.Delayed {
		t.Errorf("state of the first message's call = %v, want %v", calls[0].State, fsm.Delayed)
	}
	if got := n.subscription("s").RetentionGapCount; got != 0 {
		t.Errorf("RetentionGapCount = %d, want 0", got)
	}
}

func TestLossesNameTheirLimit(t *testing.T) {
	n := newSubscribedNode(t)
	n.subscribe("s", "s", 5)
	n.fill("s", 7, 0)
	n.subscribe("s", "s", 4)
	n.sweep()
	n.nowMs += 3_600_000
	n.sweep()
	sub := n.restart().subscription("s")
	if sub.GapsByLength != 3 {
		t.Errorf("GapsByLength = %d, want 3", sub.GapsByLength)
	}
	if sub.GapsByAge != 4 {
		t.Errorf("GapsByAge = %d, want 4", sub.GapsByAge)
	}
	if want := "SlimFaas/StreamMaxAge"; sub.LastGapLimit != want {
		t.Errorf("LastGapLimit = %q, want %q", sub.LastGapLimit, want)
	}
}
