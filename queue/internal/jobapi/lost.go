package jobapi

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// failLostRun ends a run that cannot start because its request is lost, as the scaler ends any other run.
func (s *Service) failLostRun(ctx context.Context, run *wire.JobRun) error {
	var epoch uint64
	s.config.Node.View(func(m *fsm.Machine) { epoch = fsm.StateOf[*jobfsm.State](m).Epoch() })
	failed := runSummary(run)
	failed.State = wire.JobRunState_JOB_RUN_STATE_FAILED
	failed.Detail = "not started: " + statestore.ErrLost.Error()
	callback, err := s.buildJobCallback(ctx, failed)
	if err != nil {
		return err
	}
	var commands []raftcmd.Command
	for _, change := range []*wire.JobChange{
		{Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Epoch: epoch, Id: run.GetId()}}},
		{Change: &wire.JobChange_Report{Report: &wire.JobReport{Epoch: epoch, Run: failed, Callback: callback}}},
	} {
		command, err := jobfsm.EncodeCommand(change)
		if err != nil {
			return err
		}
		commands = append(commands, command)
	}
	_, _, err = s.config.Node.Propose(ctx, commands)
	return err
}
