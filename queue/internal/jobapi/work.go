package jobapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Work is a read-only query from the scaler. It returns the schedules and the runs (executions of jobs) that the scaler
// must act on: the runs that it requests by ID, active runs that it does not know, and the next queued runs of each
// job, up to the number in the request's Queued field.
func (s *Service) Work(ctx context.Context, r *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	resp := &wire.JobWorkResponse{NowUnixMs: time.Now().UnixMilli()}
	maxQueuedPerJob := int(min(r.GetQueued(), maxQueuedRunsPerJobForScaler))
	var unknownActive, queued, requested []*wire.JobRun
	positions := map[*wire.JobRun]int{} // position of each queued run within its job
	needsShortNames := false
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		if r.GetKnowsBinding() {
			resp.Binding = state.Config().GetBinding()
		} else {
			needsShortNames = state.Config().GetBinding() != nil
		}
		// An older scaler would start the runs of a job that it does not list in a namesake.
		mayStart := func(name string) bool { return !needsShortNames || findJobConfig(state.Config(), name) != nil }
		requestedIDs := r.GetExistingRuns()
		isKnownToScaler := make(map[raftcmd.ID]bool, len(requestedIDs))
		for _, id := range requestedIDs {
			if len(id) != len(raftcmd.ID{}) || isKnownToScaler[raftcmd.ID(id)] {
				continue
			}
			isKnownToScaler[raftcmd.ID(id)] = true
			run := state.Run(raftcmd.ID(id))
			isRequeued := run.GetState() == wire.JobRunState_JOB_RUN_STATE_QUEUED
			if run != nil && (!isRequeued || mayStart(run.GetJob())) {
				requested = append(requested, runForScaler(run))
			}
		}
		for name, j := range state.Jobs() {
			if !mayStart(name) {
				continue
			}
			for i, run := range slices.Concat(j.Active, j.Queued[:min(maxQueuedPerJob, len(j.Queued))]) {
				switch {
				case isKnownToScaler[raftcmd.ID(run.GetId())]:
				case i < len(j.Active):
					unknownActive = append(unknownActive, runForScaler(run))
				default:
					queued = append(queued, runForScaler(run))
					positions[queued[len(queued)-1]] = i
				}
			}
		}
		// Schedules are fetched in pages, by position. The request's SchedulesAfter is the cursor.
		resp.Schedules = schedulePage(state.SchedulesAfter(r.GetSchedulesAfter()))
		resp.ScheduleCount = uint64(len(state.Schedules()))
	})
	if err != nil {
		return nil, err
	}
	s.waits.record(r.GetWaits(), time.Now())
	// Load each run's payload (its Request field) by priority until the size limit is reached. Active runs
	// that the scaler does not know come first. Queued runs follow round-robin over the jobs, so that one job
	// with large payloads does not starve the others. A queued run whose payload does not fit is omitted.
	slices.SortFunc(queued, func(a, b *wire.JobRun) int {
		return cmp.Or(cmp.Compare(positions[a], positions[b]), compareRunOrder(a, b))
	})
	cachedIDs := r.GetCachedRuns()
	isCachedByScaler := make(map[string]bool, len(cachedIDs))
	for _, id := range cachedIDs {
		isCachedByScaler[string(id)] = true
	}
	remainingBytes := maxRunPayloadBytesPerResponse
	lost, err := s.loadRunPayloads(slices.Concat(unknownActive, queued, requested), isCachedByScaler, &remainingBytes)
	if err != nil {
		return nil, err
	}
	for _, run := range lost {
		if slices.Contains(requested, run) {
			continue // it has already started
		}
		if err := s.failLostRun(ctx, run); err != nil {
			s.config.Log.Warn("failed to end a run whose request is lost", "job", run.GetJob(), "err", err)
		}
	}
	// loadRunPayloads has cleared the RequestSeq (the payload's key in the store) of each run whose payload
	// it loaded. Drop the other queued runs that have such a key, unless the scaler already has their
	// payload.
	queued = slices.DeleteFunc(queued, func(run *wire.JobRun) bool {
		return run.GetRequestSeq() > 0 && !isCachedByScaler[string(run.GetId())]
	})
	resp.Runs = slices.Concat(unknownActive, queued, requested)
	slices.SortFunc(resp.Runs, compareRunOrder)
	resp.CanBind = r.GetKnowsBinding() && resp.GetBinding() == nil
	if needsShortNames {
		for _, run := range resp.GetRuns() {
			run.Job = job.ShortName(run.GetJob())
		}
	}
	return resp, nil
}

// maxRunPayloadBytesPerResponse limits the total size of the run payloads in one response of Work, which the
// scaler calls after every change.
const maxRunPayloadBytesPerResponse = 2 << 20

// runForScaler returns a copy of run for Work, without the reference to its stored output (OutputSeq). If its
// payload is stored separately, under the sequence number RequestSeq, loadRunPayloads loads it.
func runForScaler(run *wire.JobRun) *wire.JobRun {
	summary := runSummary(run)
	summary.Request, summary.RequestSeq, summary.OutputSeq = run.GetRequest(), run.GetRequestSeq(), 0
	return summary
}

// loadRunPayloads loads the separately stored payloads of runs, skipping those that the scaler has cached,
// until remainingBytes is used up. It also skips damaged payloads, and returns the runs whose payloads are lost.
func (s *Service) loadRunPayloads(
	runs []*wire.JobRun, isCachedByScaler map[string]bool, remainingBytes *int,
) (lost []*wire.JobRun, err error) {
	for _, run := range runs {
		if *remainingBytes <= 0 {
			break
		}
		if run.GetRequestSeq() == 0 {
			*remainingBytes -= len(run.GetRequest()) // accepted by an older release, which stored the payload inline
			continue
		}
		if isCachedByScaler[string(run.GetId())] {
			continue
		}
		request, err := s.config.Node.Payload(run.GetRequestSeq())
		switch {
		case errors.Is(err, statestore.ErrNotFound): // the run was just deleted
		case errors.Is(err, statestore.ErrDamaged): // the next request tries the repair again
		case errors.Is(err, statestore.ErrLost):
			lost = append(lost, run)
		case err != nil:
			return nil, err
		default:
			run.Request = request
			run.RequestSeq = 0
			*remainingBytes -= len(request)
		}
	}
	return lost, nil
}
