package namespaces

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// batchSize is about how many commands are proposed at once, so that other namespaces' writes wait only briefly.
const batchSize = 500

// erasure collects the next commands that erase a namespace. Where a command can name the very call, run, value or
// stream that it was planned for, it does, so that it cannot hit a later one.
type erasure struct {
	*view
	namespace string
	commands  []raftcmd.Command
	err       error
}

// planErasure returns the next batch of commands. There is none once nothing is left.
func (v *view) planErasure(namespace string) ([]raftcmd.Command, error) {
	e := &erasure{
		view:      v,
		namespace: namespace,
	}
	// Whatever makes calls goes before the calls, and a stream can be deleted only after its attempts have ended.
	for _, plan := range []func(){
		e.planSchedules, e.planSubscriptions, e.planRuns, e.planCalls, e.planStreams, e.planData, e.planWorkerNames,
		e.planOverrides,
	} {
		if !e.isFull() {
			plan()
		}
	}
	return e.commands, e.err
}

func (e *erasure) isFull() bool { return len(e.commands) >= batchSize }

// addKindCommand adds a command of a pluggable state machine.
func (e *erasure) addKindCommand(kind fsm.Kind, command proto.Message) {
	body, err := proto.Marshal(command)
	if err != nil {
		e.err = err
	}
	e.commands = append(e.commands, raftcmd.KindCommand{
		Kind: kind.Number,
		Body: body,
	})
}

func (e *erasure) addStreamCommand(command *wire.StreamCommand) {
	encoded, err := stream.EncodeCommand(command, nil)
	if err != nil {
		e.err = err
	}
	e.commands = append(e.commands, encoded)
}

func (e *erasure) planSchedules() {
	for id, record := range fsm.StateOf[*schedule.State](e.machine).All() {
		if ownerOfCallSchedule(record) == e.namespace && !e.isFull() {
			e.addKindCommand(schedule.Kind, &wire.CallScheduleCommand{
				Schedule: id[:],
				Command:  &wire.CallScheduleCommand_Remove{Remove: true},
			})
		}
	}
	for _, s := range e.jobs.Schedules() {
		if !s.GetConfigured() && e.ownerOfJob(s.GetJob()) == e.namespace && !e.isFull() {
			e.addKindCommand(jobfsm.Kind, &wire.JobChange{Change: &wire.JobChange_Drop{Drop: &wire.JobDrop{Id: s.GetId()}}})
		}
	}
}

// planSubscriptions ends the subscriptions without counting their backlog as lost, which would fire an alert.
func (e *erasure) planSubscriptions() {
	for _, s := range e.streams.Streams() {
		info := s.Info()
		for _, subscriber := range s.Subscribers() {
			if e.ownerOfFunction(subscriber.Function) == e.namespace && !e.isFull() {
				e.addStreamCommand(&wire.StreamCommand{
					Stream:     info.Name,
					Generation: info.Generation[:],
					Function:   subscriber.Function,
					Command:    &wire.StreamCommand_Unsubscribe{Unsubscribe: true},
				})
			}
		}
	}
}

// planRuns ends and deletes the runs, without their callbacks. The scaler stops a run whose record is gone.
func (e *erasure) planRuns() {
	for name, j := range e.jobs.Jobs() {
		if e.ownerOfJob(name) != e.namespace {
			continue
		}
		for _, runs := range [][]*wire.JobRun{j.Active, j.Queued, j.Finished} {
			for _, run := range runs {
				if e.isFull() {
					return
				}
				e.planRun(run)
			}
		}
	}
}

func (e *erasure) planRun(run *wire.JobRun) {
	// Cancel ends a queued run, and deletes a finished one.
	cancel := &wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: &wire.JobCancel{Id: run.GetId()}}}
	switch run.GetState() {
	case wire.JobRunState_JOB_RUN_STATE_QUEUED:
		e.addKindCommand(jobfsm.Kind, cancel)
	case wire.JobRunState_JOB_RUN_STATE_BEGUN:
		e.addKindCommand(jobfsm.Kind, &wire.JobChange{Change: &wire.JobChange_Report{Report: &wire.JobReport{
			Epoch: e.jobs.Epoch(),
			Run: &wire.JobRun{
				Id:    run.GetId(),
				State: wire.JobRunState_JOB_RUN_STATE_CANCELLED,
			},
		}}})
	}
	e.addKindCommand(jobfsm.Kind, cancel)
}

func (e *erasure) planCalls() {
	for _, f := range e.machine.Counters() {
		if e.isFull() || e.ownerOfFunction(f.Function) != e.namespace {
			continue
		}
		if f.Unfinished() > 0 {
			calls := e.machine.SelectCalls(fsm.Selection{Function: f.Function}, batchSize)
			for i := range calls {
				e.planCall(&calls[i])
			}
		}
		deadLetters, _ := e.machine.DeadLettersOf(f.Function, raftcmd.ID{})
		for newest := range deadLetters {
			e.commands = append(e.commands, raftcmd.Purge{DeadLetterSelector: raftcmd.DeadLetterSelector{
				Function:       f.Function,
				MaxFinishOrder: newest.FinishOrder,
				Limit:          batchSize,
			}})
			break
		}
	}
}

// planCall cancels a call. An attempt is ended first, because its replica is gone and may never report.
func (e *erasure) planCall(call *fsm.Call) {
	if call.State == fsm.Running || call.State == fsm.AwaitingCallback {
		e.commands = append(e.commands, raftcmd.Finish{
			ID:                call.ID,
			Fence:             call.Fence,
			Outcome:           raftcmd.OutcomePostponed,
			Error:             "its namespace was erased",
			NextAttemptUnixMs: e.nowUnixMs,
		})
	}
	e.commands = append(e.commands, raftcmd.Cancel{ID: call.ID})
}

func (e *erasure) planStreams() {
	for _, s := range e.streams.Streams() {
		if info := s.Info(); e.ownerOfStream(s) == e.namespace && !e.isFull() {
			e.addStreamCommand(&wire.StreamCommand{
				Stream:     info.Name,
				Generation: info.Generation[:],
				Command:    &wire.StreamCommand_Delete{Delete: true},
			})
		}
	}
}

func (e *erasure) planData() {
	for table, item := range fsm.StateOf[*datafsm.State](e.machine).ItemsOf(e.namespace, e.nowUnixMs) {
		if e.isFull() {
			return
		}
		e.addKindCommand(datafsm.Kind, &wire.DataCommand{
			NowUnixMs: e.nowUnixMs,
			Command: &wire.DataCommand_Write{Write: &wire.DataWrite{
				Table:     table,
				Namespace: e.namespace,
				Id:        strings.TrimPrefix(item.Key, datafsm.Key(e.namespace, "")),
				IfMatch:   &wire.DataTags{Tags: []uint64{item.ETag}},
				Change:    &wire.DataWrite_Delete{Delete: true},
			}},
		})
	}
}

// planWorkerNames removes the names without a connected worker. One that still has results or idempotency keys stays
// reserved for the namespace until those expire.
func (e *erasure) planWorkerNames() {
	var names []string
	for worker := range e.workers.Functions() {
		name := worker.Record.GetName()
		if worker.WorkerCount == 0 && !e.workers.IsReserved(name) && e.ownerOfFunction(name) == e.namespace {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return
	}
	slices.Sort(names)
	for _, command := range workerfsm.RemoveNamesCommands(e.machine, names[:min(len(names), batchSize)]) {
		e.addKindCommand(workerfsm.Kind, command)
	}
}

func (e *erasure) planOverrides() {
	for _, override := range e.machine.Overrides() {
		if e.ownerOfOverride(override.Function) == e.namespace && !e.isFull() {
			e.commands = append(e.commands, deleteOverride(override.Function))
		}
	}
}

func deleteOverride(name string) raftcmd.Command {
	return raftcmd.SetOverride{
		Function: name,
		Replicas: -1,
	}
}
