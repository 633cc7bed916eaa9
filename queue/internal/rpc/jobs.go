package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

var _ wireconnect.JobServiceHandler = (*Server)(nil)

// Change is the RPC that applies a batch of changes to jobs. Edges submit and cancel runs, and create (Put) and delete
// (Drop) schedules. Scalers publish the job configurations (Configure), start the run of a due schedule (Fire), and
// report the progress of runs (Begin, Report).
func (s *Server) Change(
	ctx context.Context, r *connect.Request[wire.JobChangeRequest],
) (*connect.Response[wire.JobChangeResponse], error) {
	role := httpserver.CallerRole(ctx)
	changes := r.Msg.GetChanges()
	if len(changes) == 0 || len(changes) > wire.MaxBatchOps {
		return nil, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("a request must have 1 to %d changes", wire.MaxBatchOps))
	}
	for _, change := range changes {
		if requiredRole := roleOfJobChange(change); requiredRole != role {
			return nil, connect.NewError(connect.CodePermissionDenied,
				fmt.Errorf("role %s may not request %T", role, change.GetChange()))
		}
	}
	if !s.config.Node.IsLeader() { // see Submit
		return nil, s.NotLeader()
	}
	// An edge's changes are checked against the catalog, the job configurations that the scaler publishes.
	if role == RoleEdge {
		s.jobs.AwaitCatalog(ctx)
	}
	results := make([]*wire.OpResult, len(changes))
	var commands []raftcmd.Command
	var changeIndexes []int
	for i, change := range changes {
		refusal, err := s.jobs.Admit(ctx, change)
		if err != nil {
			return nil, s.toRPCError(err)
		}
		if refusal != nil {
			results[i] = refusal
			continue
		}
		s.scopeKeyOfRun(change.GetSubmit())
		c, err := jobfsm.EncodeCommand(change)
		if err != nil {
			results[i] = &wire.OpResult{Code: wire.Code_CODE_INVALID, Detail: err.Error()}
			continue
		}
		commands, changeIndexes = append(commands, c), append(changeIndexes, i)
	}
	if len(commands) > 0 {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		commandResults, _, err := s.config.Node.Propose(ctx, commands)
		if errors.Is(err, ErrOutcomeUnknown) {
			return nil, connect.NewError(connect.CodeUnknown, err)
		}
		if err != nil {
			return nil, s.toRPCError(err)
		}
		for i, result := range commandResults {
			results[changeIndexes[i]] = &wire.OpResult{
				Code:     toWireCode(result.Code),
				Detail:   result.Detail,
				Repeated: result.IsDuplicate,
				Id:       result.ID[:],
			}
		}
	}
	return connect.NewResponse(&wire.JobChangeResponse{Results: results}), nil
}

// roleOfJobChange returns the only role that may request change, or "" if none may.
func roleOfJobChange(change *wire.JobChange) string {
	switch change.GetChange().(type) {
	case *wire.JobChange_Submit, *wire.JobChange_Cancel, *wire.JobChange_CancelUnfinished, *wire.JobChange_Put,
		*wire.JobChange_Drop:
		return RoleEdge
	case *wire.JobChange_Begin, *wire.JobChange_Report, *wire.JobChange_Configure, *wire.JobChange_Fire:
		return RoleScaler
	default:
		return ""
	}
}

// GetRun returns one run. If the request has a wait time, it responds when the run has finished or the time
// is up.
func (s *Server) GetRun(
	ctx context.Context, r *connect.Request[wire.GetJobRunRequest],
) (*connect.Response[wire.GetJobRunResponse], error) {
	id, err := parseCallID(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	var run *wire.JobRun
	err = s.longPoll(ctx, id, r.Msg.GetWaitMs(), func() (finished bool, err error) {
		run, err = s.jobs.FindRun(ctx, r.Msg)
		return run == nil || run.GetEndedUnixMs() != 0, err
	})
	if err != nil {
		return nil, err
	}
	if seq := run.GetOutputSeq(); seq > 0 { // the output is stored apart from the run
		run.Output, err = s.config.Node.Payload(seq)
		if errors.Is(err, statestore.ErrLost) {
			run.Detail = strings.TrimSpace(run.GetDetail() + " (the output is lost, because it was damaged on disk)")
		} else if err != nil {
			return nil, s.toRPCError(err)
		}
		run.OutputSeq = 0
	}
	return connect.NewResponse(&wire.GetJobRunResponse{Run: run}), nil
}

// ListRuns lists the runs of a job.
func (s *Server) ListRuns(
	ctx context.Context, r *connect.Request[wire.ListJobRunsRequest],
) (*connect.Response[wire.ListJobRunsResponse], error) {
	return delegate(ctx, s, r, s.jobs.ListRuns)
}

// ListJobs lists the jobs that can be run.
func (s *Server) ListJobs(
	ctx context.Context, r *connect.Request[wire.ListJobsRequest],
) (*connect.Response[wire.ListJobsResponse], error) {
	if s.config.Table.Synced() { // otherwise no scaler runs, and a status page should not wait for one
		s.jobs.AwaitCatalog(ctx)
	}
	return delegate(ctx, s, r, s.jobs.ListJobs)
}

// ListSchedules lists the schedules that callers have created for a job.
func (s *Server) ListSchedules(
	ctx context.Context, r *connect.Request[wire.ListJobSchedulesRequest],
) (*connect.Response[wire.ListJobSchedulesResponse], error) {
	return delegate(ctx, s, r, s.jobs.ListSchedules)
}

// Work returns the schedules and runs that the leading scaler must act on.
func (s *Server) Work(
	ctx context.Context, r *connect.Request[wire.JobWorkRequest],
) (*connect.Response[wire.JobWorkResponse], error) {
	return delegate(ctx, s, r, s.jobs.Work)
}
