package dataapi

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// localNode applies each proposal to a state machine as one entry, without Raft.
type localNode struct {
	Node
	machine   *fsm.Machine
	onApplied func() // called after each entry
}

func (n *localNode) View(read func(*fsm.Machine)) { read(n.machine) }

func (n *localNode) Propose(_ context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error) {
	results, _, _ := n.machine.Apply(n.machine.Applied()+1, raftcmd.Batch{Commands: commands})
	n.onApplied()
	return results, n.machine.Applied(), nil
}

func TestSweepBatchesFreesWithoutStarvingExpiry(t *testing.T) {
	t.Parallel()
	node := &localNode{machine: fsm.New(datafsm.Kind), onApplied: func() {}}
	s := New(node, Limits{}, slog.New(slog.DiscardHandler))
	past := time.Now().Add(-time.Minute)
	apply := func(c *wire.DataCommand) {
		t.Helper()
		c.MaxBytes = 1 << 30
		result, err := s.proposeCommands(t.Context(), past, []*wire.DataCommand{c})
		if err != nil || result.Code != fsm.OK {
			t.Fatalf("%v: %+v, %v", c, result, err)
		}
	}
	const versions = 3 * maxFreesPerEntry
	for i := range versions + 1 {
		id := fmt.Appendf(nil, "%016d", i)
		apply(&wire.DataCommand{Command: &wire.DataCommand_Part{Part: &wire.DataPart{
			Id: id, Data: []byte("x"), EndUnixMs: past.Add(time.Hour).UnixMilli(),
		}}})
		apply(&wire.DataCommand{Command: &wire.DataCommand_Write{Write: &wire.DataWrite{
			Table: wire.DataTable_DATA_TABLE_FILES, Id: "frame",
			Change: &wire.DataWrite_Upload{Upload: &wire.DataUpload{Id: id, Size: 1}},
		}}})
	}
	apply(&wire.DataCommand{Command: &wire.DataCommand_Write{Write: &wire.DataWrite{
		Table: wire.DataTable_DATA_TABLE_SETS, Id: "short", EndUnixMs: past.Add(time.Second).UnixMilli(),
		Change: &wire.DataWrite_Body{Body: []byte("x")},
	}}})

	state, entries := fsm.StateOf[*datafsm.State](node.machine), 0
	node.onApplied = func() {
		entries++
		if values, _ := state.TableSize(wire.DataTable_DATA_TABLE_SETS); values > 0 {
			t.Errorf("the expired value is still there after entry %d", entries)
		}
	}
	s.sweep(t.Context(), past)
	if entries != versions/maxFreesPerEntry || state.UsedBytes() > 2*datafsm.ChargedBytes(1) {
		t.Errorf("after %d entries, %d bytes are used", entries, state.UsedBytes())
	}
}
