package stream

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newKeyedAppend returns a request with a key that lasts a minute, unless key is empty. There can be four keys.
func (n *node) newKeyedAppend(key string, anonymousPercent uint32) *wire.StreamAppend {
	return &wire.StreamAppend{
		Id:               n.newAppend().GetId(),
		Create:           true,
		Key:              []byte(key),
		KeyTtlMs:         60_000,
		MaxKeys:          4,
		AnonymousPercent: anonymousPercent,
	}
}

func TestIdempotencyKeys(t *testing.T) {
	n := newSubscribedNode(t)
	n.subscribe("a", "a", 1)
	expect := func(name, key string, anonymousPercent uint32, number uint64, detail string) {
		t.Helper()
		command := n.appendCommand(name, n.newKeyedAppend(key, anonymousPercent), 1)
		for range 2 { // an edge repeats the command after a change of leader
			got := n.apply(command)[0]
			if got.Code != fsm.OK {
				t.Fatalf("key %s on stream %s: result = %+v, want code OK", key, name, got)
			}
			if got.IssuedID != number {
				t.Fatalf("key %s on stream %s: message number = %d, want %d", key, name, got.IssuedID, number)
			}
			if got.Detail != detail {
				t.Fatalf("key %s on stream %s: Detail = %q, want %q", key, name, got.Detail, detail)
			}
			n = n.restart()
		}
	}
	expect("a", "1", 50, 1, wire.PublishKeyStored)
	expect("a", "2", 50, 2, wire.PublishKeyStored)
	expect("a", "3", 50, 3, wire.PublishKeyOverQuota)
	expect("b", "1", 0, 1, wire.PublishKeyStored)
	n.apply(n.encode(&wire.StreamCommand{Stream: "b", Command: &wire.StreamCommand_Delete{Delete: true}}, nil))
	expect("b", "1", 0, 1, wire.PublishKeyStored)
	expect("b", "2", 0, 2, wire.PublishKeyOverQuota)
	expect("a", "1", 50, 1, wire.PublishKeyRepeated) // although the message has left the stream

	call := raftcmd.Accept{ID: raftcmd.ID{1}, Function: "f", AcceptOptions: raftcmd.AcceptOptions{Key: "1", MaxKeys: 1}}
	if got := n.apply(call)[0]; got.Code != fsm.OK {
		t.Errorf("result of the first call with a key = %+v, want code OK: streams have their own quota", got)
	}
	if got := n.machine.TotalUsage().Keys; got != 1 {
		t.Errorf("calls use %d keys, want 1", got)
	}
	n.nowMs += 60_000
	expect("a", "1", 50, 4, wire.PublishKeyStored)
}
