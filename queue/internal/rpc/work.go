package rpc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Work returns the runs and schedules that the leading scaler must act on: the runs it asks about, started
// runs that it does not know, and the next queued runs.
func (s *Server) Work(
	ctx context.Context, r *connect.Request[wire.JobWorkRequest],
) (*connect.Response[wire.JobWorkResponse], error) {
	resp := &wire.JobWorkResponse{NowUnixMs: time.Now().UnixMilli()}
	maxQueued := int(min(r.Msg.GetQueued(), maxQueuedWork))
	var missing, waiting, seen []*wire.JobRun
	positions := map[*wire.JobRun]int{} // position of each queued run within its job
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		known := make(map[raftcmd.ID]bool, len(r.Msg.GetAlso()))
		for _, id := range r.Msg.GetAlso() {
			if len(id) != len(raftcmd.ID{}) || known[raftcmd.ID(id)] {
				continue
			}
			known[raftcmd.ID(id)] = true
			if run := state.Run(raftcmd.ID(id)); run != nil {
				seen = append(seen, runForScaler(run))
			}
		}
		for _, j := range state.Jobs() {
			for i, run := range slices.Concat(j.Active, j.Queued[:min(maxQueued, len(j.Queued))]) {
				switch {
				case known[raftcmd.ID(run.GetId())]:
				case i < len(j.Active):
					missing = append(missing, runForScaler(run))
				default:
					waiting = append(waiting, runForScaler(run))
					positions[waiting[len(waiting)-1]] = i
				}
			}
		}
		resp.Schedules = schedulePage(state.SchedulesAfter(r.Msg.GetSchedulesAfter()))
		resp.ScheduleCount = uint64(len(state.Schedules()))
	})
	if err != nil {
		return nil, s.toRPCError(err)
	}
	// Fill in requests by priority until the size limit is reached. Started runs that the orchestrator lacks
	// come first. Queued runs follow round-robin over the jobs, so that one job with large requests does not
	// starve the others. A queued run whose request does not fit is omitted.
	slices.SortFunc(waiting, func(a, b *wire.JobRun) int {
		return cmp.Or(cmp.Compare(positions[a], positions[b]), compareRunOrder(a, b))
	})
	alreadySent := make(map[string]bool, len(r.Msg.GetRead()))
	for _, id := range r.Msg.GetRead() {
		alreadySent[string(id)] = true
	}
	remainingBytes := maxWorkRequestBytes
	for _, part := range [][]*wire.JobRun{missing, waiting, seen} {
		if err := s.fillRequests(part, alreadySent, &remainingBytes); err != nil {
			return nil, s.toRPCError(err)
		}
	}
	waiting = slices.DeleteFunc(waiting, func(run *wire.JobRun) bool {
		return run.GetRequestSeq() > 0 && !alreadySent[string(run.GetId())]
	})
	resp.Runs = slices.Concat(missing, waiting, seen)
	slices.SortFunc(resp.Runs, compareRunOrder)
	return connect.NewResponse(resp), nil
}

// maxWorkRequestBytes limits the total size of run requests in one response of Work, which the scaler calls
// after every change.
const maxWorkRequestBytes = 2 << 20

// runForScaler returns a copy of run for Work. If its request is stored separately, fillRequests loads it.
func runForScaler(run *wire.JobRun) *wire.JobRun {
	summary := runSummary(run)
	summary.Request, summary.RequestSeq, summary.OutputSeq = run.GetRequest(), run.GetRequestSeq(), 0
	return summary
}

// fillRequests loads the requests that runs refer to by sequence number, skipping those in alreadySent, until
// remainingBytes is used up.
func (s *Server) fillRequests(runs []*wire.JobRun, alreadySent map[string]bool, remainingBytes *int) error {
	for _, run := range runs {
		if *remainingBytes <= 0 {
			return nil
		}
		if run.GetRequestSeq() == 0 {
			*remainingBytes -= len(run.GetRequest()) // accepted by a release that stored requests inline
			continue
		}
		if alreadySent[string(run.GetId())] {
			continue
		}
		request, err := s.config.Node.Payload(run.GetRequestSeq())
		if errors.Is(err, statestore.ErrNotFound) {
			continue // the run was just deleted
		}
		if err != nil {
			return err
		}
		run.Request, run.RequestSeq = request, 0
		*remainingBytes -= len(request)
	}
	return nil
}
