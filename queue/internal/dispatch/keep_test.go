package dispatch

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// readOnly is the log of a machine in memory: it takes nothing.
type readOnly struct{ *fsm.Machine }

func (l readOnly) View(read func(*fsm.Machine)) { read(l.Machine) }
func (readOnly) Payload(uint64) ([]byte, error) { return nil, nil }
func (readOnly) Term() uint64                   { return 1 }
func (readOnly) Propose(context.Context, []raftcmd.Command) ([]fsm.Result, uint64, error) {
	return nil, 0, nil
}

func TestAnAnswerWithoutRoomLeavesTheReason(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	first, second, third := w.accept("f"), w.accept("f"), w.accept("f")
	d := New(Config{Log: readOnly{w.machine}, NoRoom: func(_ *fsm.Machine, c fsm.Call, bytes uint64) string {
		if c.Function == "f" && bytes > 15 {
			return "no room"
		}
		return ""
	}})
	answer := func(id raftcmd.ID, size int) raftcmd.Finish {
		return raftcmd.Finish{ID: id, Outcome: raftcmd.OutcomeSucceeded, Status: 203, Answer: make([]byte, size)}
	}
	commands := []raftcmd.Command{answer(first, 10), answer(second, 10), raftcmd.Cancel{ID: first}, answer(third, 5)}
	d.omit(commands)
	for i, whole := range map[int]bool{0: true, 1: false, 3: true} {
		f := commands[i].(raftcmd.Finish)
		if f.Outcome != raftcmd.OutcomeSucceeded || f.Status != 203 {
			t.Errorf("call %d ends otherwise: %+v", i, f)
		}
		if whole {
			if len(f.Answer) != 10-5*(i/3) {
				t.Errorf("answer %d has %d bytes", i, len(f.Answer))
			}
			continue
		}
		var stored wire.StoredAnswer
		if err := proto.Unmarshal(f.Answer, &stored); err != nil || stored.GetStatus() != 203 || stored.GetOmitted() != "no room" {
			t.Errorf("answer %d: %v, %v", i, &stored, err)
		}
	}
}
