package jobapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxUnfinishedRuns limits the unfinished runs of all jobs together.
	maxUnfinishedRuns = 500_000
	// maxListedRuns is the largest limit that a caller may set instead of job.ListedRuns.
	maxListedRuns = 10_000
	// maxQueuedRunsPerJobForScaler limits the queued runs of one job that are reported to the scaler.
	maxQueuedRunsPerJobForScaler = job.MaxParallelRuns
)

// refusalf returns the result of a refused change, with a formatted detail message.
func refusalf(code wire.Code, detail string, args ...any) *wire.OpResult {
	return &wire.OpResult{Code: code, Detail: fmt.Sprintf(detail, args...)}
}

// Admit validates a change and fills in the fields that the log entry needs, such as Callback, the
// async call that tells a function that a run has ended. If both results are nil, the change may be proposed.
// An error fails the whole request.
func (s *Service) Admit(ctx context.Context, change *wire.JobChange) (refusal *wire.OpResult, err error) {
	if cancel := change.GetCancelUnfinished(); cancel != nil {
		cancel.KeepFinished = true
		change.Change = &wire.JobChange_Cancel{Cancel: cancel}
	}
	switch change := change.GetChange().(type) {
	case *wire.JobChange_Submit:
		return s.admitRunSubmission(change.Submit), nil
	case *wire.JobChange_Cancel:
		if !s.canSeeRun(change.Cancel.GetId(), change.Cancel.GetJob(), s.principalOf(change.Cancel)) {
			return refusalf(wire.Code_CODE_NOT_FOUND, "job run not found"), nil
		}
		if refusal := s.checkKeepFinished(change.Cancel); refusal != nil {
			return refusal, nil
		}
		// The state machine sends this callback only if the run is still queued. An active run gets its
		// callback when the scaler reports its end.
		change.Cancel.Callback, err = s.buildJobCallback(ctx, &wire.JobRun{
			Id:     change.Cancel.GetId(),
			State:  wire.JobRunState_JOB_RUN_STATE_CANCELLED,
			Detail: jobfsm.DetailCancelledWhileQueued,
		})
	case *wire.JobChange_Report:
		change.Report.Callback = nil
		// The states from SUCCEEDED on are the final ones.
		if change.Report.GetRun().GetState() >= wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
			change.Report.Callback, err = s.buildJobCallback(ctx, change.Report.GetRun())
		}
	case *wire.JobChange_Configure:
		err = s.admitCatalog(ctx, change.Configure)
	case *wire.JobChange_Put:
		return s.admitSchedulePut(change.Put), nil
	case *wire.JobChange_Drop:
		return s.admitScheduleDeletion(change.Drop), nil
	case *wire.JobChange_Fire:
		return s.admitScheduledRun(ctx, change.Fire)
	}
	return nil, err
}

// checkKeepFinished returns why a cancellation that must not delete its run cannot be proposed, or nil.
func (s *Service) checkKeepFinished(cancel *wire.JobCancel) (refusal *wire.OpResult) {
	if !cancel.GetKeepFinished() {
		return nil
	}
	if _, run := s.lookupCatalogAndRun(cancel.GetId()); run.GetState() >= wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
		return refusalf(wire.Code_CODE_CONFLICT, jobfsm.DetailAlreadyFinished)
	}
	return nil
}

// admitRunSubmission checks a caller's request to start a run, and prepares it for the Raft log. It returns
// nil if the run may be proposed.
func (s *Service) admitRunSubmission(submit *wire.JobSubmit) (refusal *wire.OpResult) {
	if len(submit.GetRequest()) > job.MaxRequestBytes {
		return refusalf(wire.Code_CODE_TOO_LARGE, "the request has %d bytes, the limit is %d",
			len(submit.GetRequest()), job.MaxRequestBytes)
	}
	request, err := job.ParseRequest(submit.GetRequest())
	if err != nil {
		return refusalf(wire.Code_CODE_INVALID, "%v", err)
	}
	catalog, refusal := s.usableJobCatalog()
	if refusal != nil {
		return refusal
	}
	// kind is the class of the caller (internal, external or API key holder), which can depend on the job's
	// namespace.
	jobConfig, kind, refusal := s.principalOf(submit).resolveForStart(catalog, submit.GetJob())
	if refusal != nil {
		return refusal
	}
	// Neighbor, the caller's namespaces, was needed only for the access check and is kept out of the Raft
	// log.
	submit.CallerKind = kind
	submit.Neighbor = nil
	return s.admitRun(jobConfig, submit, request, jobPermissionsOf(kind))
}

// admitRun checks a request against the job's configuration and the quotas. caller is the submitter's
// privilege level, which determines what the request may override. On success, admitRun replaces
// submit.Request with the resulting run.
func (s *Service) admitRun(
	jobConfig *wire.JobConfiguration, submit *wire.JobSubmit, request job.Request, caller job.Caller,
) (refusal *wire.OpResult) {
	name := jobConfig.GetName()
	_, run, refusal := buildRun(jobConfig, submit.GetJob(), request, caller)
	if refusal != nil {
		return refusal
	}
	if quotaRefusal := s.checkRunQuota(name, submit.GetCallerKind()); quotaRefusal != nil {
		return quotaRefusal
	}
	submit.Job = name
	text, err := json.Marshal(run)
	if err != nil {
		return refusalf(wire.Code_CODE_INTERNAL, "encode the run: %v", err)
	}
	submit.Request = text
	return nil
}

// jobCatalog returns the job configurations, in the form of the Configure change with which the leading
// scaler published them, or nil if it has not yet.
func (s *Service) jobCatalog() (catalog *wire.JobConfigure) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			catalog = state.Config()
		}
	})
	return catalog
}

// AwaitCatalog waits up to a second for a scaler to publish the job configurations. In a new installation, edges accept
// requests as soon as they have the function table, which the scaler publishes just before the jobs.
func (s *Service) AwaitCatalog(ctx context.Context) {
	const timeout, interval = time.Second, 10 * time.Millisecond
	for startedAt := time.Now(); s.jobCatalog() == nil && time.Since(startedAt) < timeout && notify.Sleep(ctx, interval); {
	}
}

// usableJobCatalog returns the job configurations, or the reason why no run or schedule can be accepted now.
func (s *Service) usableJobCatalog() (catalog *wire.JobConfigure, refusal *wire.OpResult) {
	// A node that rejects async calls because disk space is short rejects runs too.
	if reason := s.config.Node.CallRejectionReason(); reason != "" {
		return nil, &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_DISK, Detail: reason}
	}
	catalog = s.jobCatalog()
	switch {
	case catalog == nil:
		return nil, refusalf(wire.Code_CODE_UNAVAILABLE,
			"no scaler has published the list of jobs yet; retry in a few seconds")
	// Unavailable, if set, explains why this installation cannot run jobs.
	case catalog.GetUnavailable() != "":
		return nil, refusalf(wire.Code_CODE_UNAVAILABLE, "%s", catalog.GetUnavailable())
	}
	return catalog, nil
}

// buildRun combines a request with the job's configuration. It returns the configuration and the run, or a refusal.
func buildRun(
	jobConfig *wire.JobConfiguration, requestedName string, request job.Request, caller job.Caller,
) (c job.Configuration, run job.Run, refusal *wire.OpResult) {
	c, err := parseJobConfig(jobConfig)
	if err != nil {
		return c, run, refusalf(wire.Code_CODE_NOT_FOUND, "%v", err)
	}
	run, err = c.NewRun(request, caller)
	if errors.Is(err, job.ErrPrivate) {
		return c, run, jobNotFound(requestedName)
	}
	if err != nil {
		return c, run, refusalf(wire.Code_CODE_INVALID, "%v", err)
	}
	return c, run, nil
}

func jobNotFound(name string) *wire.OpResult {
	return refusalf(wire.Code_CODE_NOT_FOUND, "job %s not found", name)
}

// parseJobConfig decodes a job's configuration. It fails if jobConfig is nil.
func parseJobConfig(jobConfig *wire.JobConfiguration) (job.Configuration, error) {
	var configuration job.Configuration
	if err := json.Unmarshal(jobConfig.GetConfiguration(), &configuration); err != nil {
		return configuration, fmt.Errorf("the configuration of job %s cannot be read: %w", jobConfig.GetName(), err)
	}
	// Complete fills in the defaults and validates the configuration.
	withDefaults, _ := configuration.Complete() // the error is ignored: it was validated when written
	return withDefaults, nil
}

// checkRunQuota returns a refusal if another run would exceed maxUnfinishedRuns, the job's quota, or the
// quota of anonymous external callers.
func (s *Service) checkRunQuota(name string, kind wire.CallerKind) *wire.OpResult {
	quota := maxUnfinishedRuns
	if percent := s.config.QuotaPercent; percent > 0 && percent < 100 {
		quota = maxUnfinishedRuns / 100 * int(percent)
	}
	var totalRuns, runsOfJob, anonymousRuns int
	s.config.Node.View(func(m *fsm.Machine) {
		for jobName, j := range fsm.StateOf[*jobfsm.State](m).Jobs() {
			totalRuns += j.UnfinishedCount()
			anonymousRuns += j.UnfinishedExternal
			if jobName == name {
				runsOfJob = j.UnfinishedCount()
			}
		}
	})
	switch {
	case totalRuns >= maxUnfinishedRuns:
		return refusalf(wire.Code_CODE_FULL, "%d job runs are unfinished, the limit is %d", totalRuns, maxUnfinishedRuns)
	case runsOfJob >= quota:
		return &wire.OpResult{
			// REASON_FUNCTION stands for the quota of one function, and here for that of one job.
			Code:   wire.Code_CODE_FULL,
			Reason: wire.Reason_REASON_FUNCTION,
			Detail: fmt.Sprintf("%d runs of job %s are unfinished, the limit is %d", runsOfJob, name, quota),
		}
	case kind == wire.CallerKind_CALLER_KIND_OUTSIDE && anonymousRuns >= quota:
		return &wire.OpResult{
			Code:   wire.Code_CODE_FULL,
			Reason: wire.Reason_REASON_OUTSIDE,
			Detail: fmt.Sprintf("%d runs from external callers without an API key are unfinished, the limit is %d",
				anonymousRuns, quota),
		}
	}
	return nil
}

// canSeeRun reports whether the run exists on this node, belongs to the named job, and is visible to the
// caller.
func (s *Service) canSeeRun(id []byte, name string, caller principal) (found bool) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil && len(id) == len(raftcmd.ID{}) {
			run := state.Run(raftcmd.ID(id))
			found = run != nil && caller.canSeeRuns(state.Config(), run.GetJob(), name)
		}
	})
	return found
}

// FindRun returns the run that r names, without its output. It returns nil if there is none, or if the caller may not
// see it. r.Id must be a valid ID.
func (s *Service) FindRun(ctx context.Context, r *wire.GetJobRunRequest) (run *wire.JobRun, err error) {
	err = s.readJobs(ctx, func(state *jobfsm.State) {
		stored := state.Run(raftcmd.ID(r.GetId()))
		if stored != nil && s.principalOf(r).canSeeRuns(state.Config(), stored.GetJob(), r.GetJob()) {
			run = runSummary(stored)
			run.Job = job.ListedNames(state.Config())(run.GetJob())
		}
	})
	return run, err
}

// readJobs confirms the leadership and calls read with the up-to-date state of the jobs. It does not call
// read if there is no such state yet.
func (s *Service) readJobs(ctx context.Context, read func(*jobfsm.State)) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return err
	}
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			read(state)
		}
	})
	return nil
}

// runSummary returns a copy of run without its request, or nil if run is nil.
func runSummary(run *wire.JobRun) *wire.JobRun {
	if run == nil {
		return nil
	}
	return &wire.JobRun{
		Id:           run.GetId(),
		Job:          run.GetJob(),
		State:        run.GetState(),
		Position:     run.GetPosition(),
		QueuedUnixMs: run.GetQueuedUnixMs(),
		BegunUnixMs:  run.GetBegunUnixMs(),
		EndedUnixMs:  run.GetEndedUnixMs(),
		Attempts:     run.GetAttempts(),
		ExitCode:     run.GetExitCode(),
		Detail:       run.GetDetail(),
		Cancel:       run.GetCancel(),
		OutputSeq:    run.GetOutputSeq(),
	}
}

func runSummaries(runs []*wire.JobRun) []*wire.JobRun {
	list := make([]*wire.JobRun, len(runs))
	for i, run := range runs {
		list[i] = runSummary(run)
		list[i].OutputSeq = 0
		list[i].Job = job.ShortName(run.GetJob()) // older edges derive the run's name from it
	}
	return list
}

// ListRuns lists the runs of a job: first the started and finished ones, newest first, then the queued ones,
// oldest first.
func (s *Service) ListRuns(ctx context.Context, r *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error) {
	limit := int(min(r.GetLimit(), maxListedRuns))
	if limit == 0 {
		limit = job.ListedRuns
	}
	resp := &wire.ListJobRunsResponse{}
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		name := visibleJobName(state.Config(), r.GetJob(), s.principalOf(r))
		if name == "" {
			name = findRemovedJob(state, r.GetJob(), s.principalOf(r))
		}
		resp.Found = name != ""
		j := state.Jobs()[name]
		if j == nil {
			return
		}
		startedRuns := slices.Concat(lastN(j.Active, limit), lastN(j.Finished, limit))
		slices.SortFunc(startedRuns, func(a, b *wire.JobRun) int { return compareRunOrder(b, a) })
		resp.Runs = runSummaries(slices.Concat(startedRuns[:min(limit, len(startedRuns))],
			j.Queued[:min(limit, len(j.Queued))]))
		resp.Queued = uint64(len(j.Queued))
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// compareRunOrder orders runs as they were accepted.
func compareRunOrder(a, b *wire.JobRun) int { return cmp.Compare(a.GetPosition(), b.GetPosition()) }

func lastN(list []*wire.JobRun, n int) []*wire.JobRun { return list[max(0, len(list)-n):] }

// ListJobs lists the jobs that can be run.
func (s *Service) ListJobs(ctx context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
	if r.GetLookup() != nil {
		return s.lookUp(ctx, r)
	}
	resp := &wire.ListJobsResponse{}
	var catalog *wire.JobConfigure
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		catalog = state.Config()
		resp.Unavailable = catalog.GetUnavailable()
		if catalog == nil {
			resp.Unavailable = "no scaler has published the list of jobs yet"
		}
		schedules := statusSchedulesByJob(state)
		for _, jobConfig := range catalog.GetJobs() {
			if !s.principalOf(r).canSeeJob(catalog, jobConfig) {
				continue
			}
			status := &wire.JobStatus{Job: jobConfig, Schedules: schedules[jobConfig.GetName()]}
			if j := state.Jobs()[jobConfig.GetName()]; j != nil {
				status.Queued, status.Begun = uint64(len(j.Queued)), runSummaries(j.Active)
				status.Accepted = j.Accepted
				status.Succeeded = j.Succeeded
				status.Failed = j.Failed
				status.Cancelled = j.Cancelled
				status.LastRun, status.ConsecutiveFailures = summarizeResults(j.Finished)
			}
			resp.Jobs = append(resp.Jobs, status)
		}
	})
	if err != nil {
		return nil, err
	}
	listedName := job.ListedNames(catalog)
	statuses, _ := s.ScheduleStatuses(time.Now())
	failures := map[string]*wire.ScheduleFailure{}
	for _, status := range overdue.FirstFailing(statuses) {
		failures[status.Job] = status.Failure()
	}
	for _, status := range resp.GetJobs() {
		status.ScheduleFailure = failures[listedName(status.GetJob().GetName())]
		fillScheduleDetails(catalog, status.GetSchedules())
		// Report an invalid callback as one of the job's problems. The callback's function can be looked up
		// only once this node has received the whole function table.
		target, err := parseCallbackTarget(catalog, status.GetJob().GetName())
		if err == nil && target.function != "" && s.config.Table.Synced() {
			_, err = s.resolveCallbackFunction(target)
		}
		stored := status.GetJob()
		status.Job = &wire.JobConfiguration{
			Name:          listedName(stored.GetName()),
			Namespace:     stored.GetNamespace(),
			Configuration: stored.GetConfiguration(),
			Problems:      slices.Clone(stored.GetProblems()),
		}
		if err != nil {
			status.Job.Problems = append(status.Job.Problems, err.Error())
		}
		if status.GetLastRun() != nil {
			status.LastRun.Job = status.GetJob().GetName()
		}
	}
	return resp, nil
}
