package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobs "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// started is a node that has just begun to lead: it sees nothing that was committed before its first ReadBarrier.
type started struct {
	Node
	machine, before *fsm.Machine
}

func (s *started) View(read func(*fsm.Machine)) { read(s.machine) }

func (s *started) ReadBarrier(context.Context) error {
	s.machine = s.before
	return nil
}

// With 5,000 runs and 100 killed leaders, nobody was told of four runs: their ends were written by a leader that did not know the functions
// yet.
func TestANodeThatHasJustStartedTellsHowARunHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := fsm.New(jobs.Kind)
		apply := func(index uint64, change *wire.JobChange) {
			c, err := jobs.Command(change)
			if err != nil {
				t.Fatal(err)
			}
			if results, _, _ := before.Apply(index, raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{c}}); results[0].Code != fsm.OK {
				t.Fatal(results[0])
			}
		}
		id := raftcmd.ID{1}
		setup := setupOf(t, map[string]job.Configuration{"write": {Image: "img:1", JobCallbackFunction: "told/ended"}})
		apply(1, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}})
		apply(2, &wire.JobChange{Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{Id: id[:], Job: "write", Request: []byte(`{}`)}}})

		functions := table.New()
		s := &Server{config: Config{Node: &started{machine: fsm.New(jobs.Kind), before: before}, Table: functions}}
		go func() {
			time.Sleep(time.Second) // the bubble's: a scaler tells the functions
			functions.Apply(&wire.FunctionRecord{Name: "told", Version: &wire.Version{Epoch: 1, Seq: 1}})
			functions.MarkSynced()
		}()
		call, err := s.callback(t.Context(), &wire.JobRun{Id: id[:], State: wire.JobRunState_JOB_RUN_STATE_SUCCEEDED})
		if err != nil || call.GetFunction() != "told" {
			t.Errorf("told is called with %v, %v", call, err)
		}
	})
}
