package jobapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// freshlyElectedNode is a node that has just become the leader. It sees the committed state only after a
// ReadBarrier.
type freshlyElectedNode struct {
	Node
	visible, committed *fsm.Machine
}

func (n *freshlyElectedNode) View(read func(*fsm.Machine)) { read(n.visible) }

func (n *freshlyElectedNode) ReadBarrier(context.Context) error {
	n.visible = n.committed
	return nil
}

// A job's callback is an async call that tells a function that a run has ended. A newly elected leader may know neither
// the run nor the function table yet. If it did not wait for both, the callback would be lost.
func TestNewLeaderWaitsForStateBeforeBuildingJobCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed := fsm.New(jobfsm.Kind)
		apply := func(index uint64, change *wire.JobChange) {
			c, err := jobfsm.EncodeCommand(change)
			if err != nil {
				t.Fatal(err)
			}
			if results, _, _ := committed.Apply(index,
				raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{c}}); results[0].Code != fsm.OK {
				t.Fatalf("Apply(%v) = %+v, want code OK", change, results[0])
			}
		}
		id := raftcmd.ID{1}
		// The catalog is the set of configured jobs.
		catalog := newJobCatalog(t, map[string]job.Configuration{
			// The job "write" calls back the path "ended" of the function "notify".
			"write": {Image: "img:1", JobCallbackFunction: "notify/ended"},
		})
		apply(1, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: catalog}})
		apply(2, &wire.JobChange{
			Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{Id: id[:], Job: "write", Request: []byte(`{}`)}},
		})

		functions := functiontable.New()
		s := &Service{
			config: Config{
				Node:       &freshlyElectedNode{visible: fsm.New(jobfsm.Kind), committed: committed},
				Table:      functions,
				StoredName: func(_ context.Context, function, _ string) (string, error) { return function, nil },
			},
		}
		go func() {
			time.Sleep(time.Second) // fake time; the function table arrives late
			functions.Apply(&wire.FunctionRecord{Name: "notify", Version: &wire.Version{Epoch: 1, Seq: 1}})
			functions.MarkSynced()
		}()
		call, err := s.buildJobCallback(t.Context(), &wire.JobRun{Id: id[:], State: wire.JobRunState_JOB_RUN_STATE_SUCCEEDED})
		if err != nil || call.GetFunction() != "notify" {
			t.Errorf("got callback %v, %v; want a call of notify", call, err)
		}
	})
}
