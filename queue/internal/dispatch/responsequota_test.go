package dispatch

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// readOnlyRaftNode is a RaftNode backed by an in-memory state machine. It ignores proposals.
type readOnlyRaftNode struct{ *fsm.Machine }

func (l readOnlyRaftNode) View(read func(*fsm.Machine)) { read(l.Machine) }
func (readOnlyRaftNode) Payload(uint64) ([]byte, error) { return nil, nil }
func (readOnlyRaftNode) Term() uint64                   { return 1 }
func (readOnlyRaftNode) Propose(context.Context, []raftcmd.Command) ([]fsm.Result, uint64, error) {
	return nil, 0, nil
}

func (readOnlyRaftNode) ProposeWithNext(context.Context, []raftcmd.Command) ([]fsm.Result, uint64, error) {
	return nil, 0, nil
}

// A function's response to an async call is retained for the caller to fetch. If it exceeds the storage
// quota, a note that says so is stored instead, and the call still succeeds.
func TestResponseOverQuotaIsReplacedByReason(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	first, second, third := fx.acceptCall("f"), fx.acceptCall("f"), fx.acceptCall("f")
	d := New(Config{
		Raft: readOnlyRaftNode{fx.machine},
		CheckResponseQuota: func(
			_ *fsm.Machine, c fsm.Call, bytes uint64,
		) string {
			if c.Function == "f" && bytes > 15 {
				return "over quota"
			}
			return ""
		},
	})
	finishWithResponse := func(id raftcmd.ID, size int) raftcmd.Finish {
		return raftcmd.Finish{ID: id, Outcome: raftcmd.OutcomeSucceeded, Status: 203, Response: make([]byte, size)}
	}
	commands := []raftcmd.Command{
		finishWithResponse(first, 10), finishWithResponse(second, 10), raftcmd.Cancel{ID: first},
		finishWithResponse(third, 5),
	}
	// The quota of 15 bytes applies to the sum of the retained responses, so only the second exceeds it.
	d.omitResponsesOverQuota(commands)
	for i, wantRetained := range map[int]bool{0: true, 1: false, 3: true} {
		finish := commands[i].(raftcmd.Finish)
		if finish.Outcome != raftcmd.OutcomeSucceeded {
			t.Errorf("Outcome of command %d = %v, want %v", i, finish.Outcome, raftcmd.OutcomeSucceeded)
		}
		if finish.Status != 203 {
			t.Errorf("Status of command %d = %d, want 203", i, finish.Status)
		}
		if wantRetained {
			want := 10 - 5*(i/3) // 10 bytes for command 0, and 5 for command 3
			if len(finish.Response) != want {
				t.Errorf("response %d has %d bytes, want %d", i, len(finish.Response), want)
			}
			continue
		}
		var stored wire.StoredAnswer
		if err := proto.Unmarshal(finish.Response, &stored); err != nil {
			t.Fatalf("decoding response %d: %v", i, err)
		}
		if stored.GetStatus() != 203 {
			t.Errorf("Status of response %d = %d, want 203", i, stored.GetStatus())
		}
		if want := "over quota"; stored.GetOmitted() != want {
			t.Errorf("Omitted of response %d = %q, want %q", i, stored.GetOmitted(), want)
		}
	}
}
