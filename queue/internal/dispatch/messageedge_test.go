package dispatch

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// acceptMessage submits a call that has the ID of a stream message's delivery.
func (fx *fixture) acceptMessage(function string) raftcmd.ID {
	fx.lastCallID++
	id := raftcmd.ID{6: 0x80, 15: byte(fx.lastCallID)}
	fx.commit(raftcmd.Accept{ID: id, Function: function, Payload: []byte("x")})
	return id
}

func TestOlderEdgeGetsNoStreamMessage(t *testing.T) {
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	older := fx.connectEdge("older", 10)
	messages := []raftcmd.ID{fx.acceptMessage("f"), fx.acceptMessage("f"), fx.acceptMessage("f")}
	call := fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.wantOnlyGrant(older, call)
	logIndex := fx.lastLogIndex
	fx.advanceClock(messagePostponement, older)
	if fx.lastLogIndex != logIndex {
		t.Error("waiting messages wrote to the log")
	}

	current := fx.connectEdge("current", 10)
	current.supportsStreams = true
	fx.advanceClock(messagePostponement, older, current)
	grants := fx.sendGrants(current)
	if len(grants) != len(messages) {
		t.Fatalf("the current edge got %d messages, want %d", len(grants), len(messages))
	}
	for i, grant := range grants {
		if grant.ID != messages[i] {
			t.Errorf("grant %d is for message %s, want %s", i, grant.ID, messages[i])
		}
		if grant.Attempts != 1 {
			t.Errorf("grant %d is for attempt %d, want 1", i, grant.Attempts)
		}
	}
}

func TestWorkerOnOlderEdgeGetsNoStreamMessage(t *testing.T) {
	fx := newFixture(t)
	older, current := fx.connectEdge("older", 10), fx.connectEdge("current", 10)
	current.supportsStreams = true
	fx.setFunction("f", 10, 10, "worker")
	connectWorkerTo := func(edge *session) {
		f := fx.functions["f"]
		f.WorkerSessions = map[string]uint64{"worker": edge.ID}
		fx.functions["f"] = f
		fx.assigner.setFunction(f, true, fx.now)
	}
	connectWorkerTo(older)
	id := fx.acceptMessage("f")
	fx.proposeUntilIdle()
	if state := fx.getCall(id).State; state != fsm.Queued {
		t.Fatalf("the message is in state %v, want it queued", state)
	}
	connectWorkerTo(current)
	fx.advanceClock(messagePostponement, older, current)
	if grants := fx.sendGrants(current); len(grants) != 1 {
		t.Errorf("got %d grants after the worker moved, want 1", len(grants))
	}
}
