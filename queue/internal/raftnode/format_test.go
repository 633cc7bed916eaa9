package raftnode

import (
	"fmt"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDataFormatCoversStateAndUnflushedEntries(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		expect := func(stage, want string) {
			t.Helper()
			format, err := c.nodes[0].DataFormat()
			if err != nil {
				t.Errorf("%s: DataFormat() failed: %v", stage, err)
				return
			}
			if got := fmt.Sprint(format.GetLog(), format.GetState(), format.GetKinds()); got != want {
				t.Errorf("%s: formats of the log, state and kinds = %s, want %s", stage, got, want)
			}
		}
		flush := func() {
			t.Helper()
			if err := c.nodes[0].store.Flush(c.nodes[0].store.AppliedIndex()); err != nil {
				t.Fatal(err)
			}
		}
		propose := func(command *wire.CallScheduleCommand) {
			command.Schedule = make([]byte, len(schedule.ID{}))
			c.mustPropose([]raftcmd.Command{schedule.EncodeCommand(command)})
		}
		c.mustPropose(acceptCallCommands(1, nil))
		flush()
		expect("a call", "1 4 []")
		propose(&wire.CallScheduleCommand{Command: &wire.CallScheduleCommand_Add{Add: &wire.CallSchedule{Owner: "shop"}}})
		expect("a schedule in the log", "5 4 [schedule]")
		flush()
		expect("a schedule in the state", "1 5 [schedule]")
		propose(&wire.CallScheduleCommand{Command: &wire.CallScheduleCommand_Remove{Remove: true}})
		expect("its removal in the log", "5 5 [schedule]")
		flush()
		expect("its removal in the state", "1 5 []")
		c.mustPropose([]raftcmd.Command{raftcmd.RetryNow{IDs: []raftcmd.ID{callID(1)}}})
		expect("a retry in the log", "10 5 []")
	})
}
