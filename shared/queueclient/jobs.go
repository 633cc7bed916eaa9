package queueclient

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeJobs applies idempotent changes to jobs, and returns one result per change, in order.
func (c *Client) ChangeJobs(ctx context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
	resp, err := callLeader(ctx, c, "changing jobs", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.JobChangeResponse], error) {
		return n.jobs.Change(ctx, connect.NewRequest(&wire.JobChangeRequest{Changes: changes}))
	})
	return resp.GetResults(), err
}

// GetJobRun reads one run. It waits up to r.WaitMs milliseconds for the run to finish.
func (c *Client) GetJobRun(ctx context.Context, r *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error) {
	return callLeader(ctx, c, "reading a run", time.Duration(r.GetWaitMs())*time.Millisecond, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.GetJobRunResponse], error) {
		return n.jobs.GetRun(ctx, connect.NewRequest(r))
	})
}

// ListJobRuns lists the runs of a job.
func (c *Client) ListJobRuns(ctx context.Context, r *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error) {
	return callLeader(ctx, c, "listing runs", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.ListJobRunsResponse], error) {
		return n.jobs.ListRuns(ctx, connect.NewRequest(r))
	})
}

// ListJobs lists the jobs that can be run.
func (c *Client) ListJobs(ctx context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
	return callLeader(ctx, c, "listing jobs", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.ListJobsResponse], error) {
		return n.jobs.ListJobs(ctx, connect.NewRequest(r))
	})
}

// ListJobSchedules lists the schedules that callers have created for a job.
func (c *Client) ListJobSchedules(
	ctx context.Context, r *wire.ListJobSchedulesRequest,
) (*wire.ListJobSchedulesResponse, error) {
	return callLeader(ctx, c, "listing schedules", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.ListJobSchedulesResponse], error) {
		return n.jobs.ListSchedules(ctx, connect.NewRequest(r))
	})
}

// ListJobWork returns what the leading scaler (the one elected to act) needs in order to execute jobs: the
// runs that have started, the queued runs that it may start, the runs that r names, and the next page of cron
// schedules.
func (c *Client) ListJobWork(ctx context.Context, r *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	return callLeader(ctx, c, "reading pending job work", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.JobWorkResponse], error) {
		return n.jobs.Work(ctx, connect.NewRequest(r))
	})
}
