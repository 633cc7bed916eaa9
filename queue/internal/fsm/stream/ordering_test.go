package stream

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (n *node) publishOrdered(name string, key uint64, count int) {
	for range count {
		request := n.newAppend()
		request.OrderingKey = key
		n.apply(n.appendCommand(name, request, 1))
	}
}

func (n *node) expectUnblocked(want int) []fsm.Call {
	n.t.Helper()
	calls := slices.DeleteFunc(n.calls(), func(c fsm.Call) bool { return c.IsBlocked })
	if len(calls) != want {
		n.t.Fatalf("%d calls are not blocked, want %d", len(calls), want)
	}
	return calls
}

func TestOtherKeysPassUpToLimitOfBlockedMessages(t *testing.T) {
	n := newNode(t)
	n.apply(n.subscribeCommand("s", "f", &wire.StreamSubscribe{MaxAgeMs: 1e6, MaxLength: 1e6}))
	n.publishOrdered("s", 1, streams.MaxBlockedMessages)
	n.publishOrdered("s", 2, 1)
	n.expectUnblocked(2)
	n.publishOrdered("s", 1, 1)
	n.publishOrdered("s", 3, 1)
	n = n.restart()
	holder := n.expectUnblocked(2)[0]
	keys := n.state().KeysFillingWindows("f")
	if got, want := n.state().Overflows()["f"], (Overflow{BehindKeys: 1}); got != want {
		t.Errorf("overflow = %+v, want %+v", got, want)
	}
	if want := []uint64{holder.OrderingKey}; !slices.Equal(keys, want) {
		t.Errorf("KeysFillingWindows() = %v, want %v", keys, want)
	}
	n.apply(n.startAttempt(holder.ID, raftcmd.OutcomeSucceeded))
	n.expectUnblocked(3)
}

func TestOrderingKeysArePerSubscriptionAndOutlastReplay(t *testing.T) {
	n := newNode(t)
	for _, pair := range [][2]string{{"a", "f"}, {"a", "g"}, {"b", "f"}} {
		n.apply(n.subscribeCommand(pair[0], pair[1], &wire.StreamSubscribe{}))
	}
	n.publishOrdered("a", 1, 2)
	n.publishOrdered("b", 1, 2)
	n.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "f", OrderingKey: 1})
	finish := n.startAttempt(n.expectUnblocked(4)[0].ID, raftcmd.OutcomeRetry)
	n.apply(n.encode(&wire.StreamCommand{
		Stream:   "a",
		Function: "f",
		Command:  &wire.StreamCommand_Replay{Replay: &wire.StreamRewind{Number: 1}},
	}, nil))
	n.expectUnblocked(4)
	n.apply(finish)
	n.expectUnblocked(4)
}
