package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobs "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// maxRuns that have not ended, all jobs together.
	maxRuns = 500_000
	// listedRuns is how many runs are listed where the caller does not say, maxListedRuns at most.
	listedRuns, maxListedRuns = 1_000, 10_000
	// maxQueuedWork bounds how many waiting runs of one job the scaler is told of.
	maxQueuedWork = job.MaxParallel
)

var _ wireconnect.JobServiceHandler = (*Server)(nil)

// Change carries out changes of jobs. Edges submit and cancel runs, scalers do the rest.
func (s *Server) Change(ctx context.Context, r *connect.Request[wire.JobChangeRequest]) (*connect.Response[wire.JobChangeResponse], error) {
	role := serve.Role(ctx)
	changes := r.Msg.GetChanges()
	if len(changes) == 0 || len(changes) > wire.MaxBatchOps {
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("a request has 1 to %d changes", wire.MaxBatchOps))
	}
	for _, change := range changes {
		if wants := roleOfJobChange(change); wants != role {
			return nil, connect.NewError(connect.CodePermissionDenied, fmt.Errorf("role %s may not ask for %T", role, change.GetChange()))
		}
	}
	if role == RoleEdge {
		s.awaitSetup(ctx)
	}
	results := make([]*wire.OpResult, len(changes))
	var commands []raftcmd.Command
	var at []int
	for i, change := range changes {
		refused, err := s.admit(ctx, change)
		if err != nil {
			return nil, s.failed(err)
		}
		if refused != nil {
			results[i] = refused
			continue
		}
		c, err := jobs.Command(change)
		if err != nil {
			results[i] = &wire.OpResult{Code: wire.Code_CODE_INVALID, Detail: err.Error()}
			continue
		}
		commands, at = append(commands, c), append(at, i)
	}
	if len(commands) > 0 {
		ctx, cancel := context.WithTimeout(ctx, answerWithin)
		defer cancel()
		done, _, err := s.config.Node.Propose(ctx, commands)
		if errors.Is(err, ErrUnknown) {
			return nil, connect.NewError(connect.CodeUnknown, err)
		}
		if err != nil {
			return nil, s.failed(err)
		}
		for i, result := range done {
			results[at[i]] = &wire.OpResult{Code: code(result.Code), Detail: result.Detail, Repeated: result.Repeated, Id: result.ID[:]}
		}
	}
	return connect.NewResponse(&wire.JobChangeResponse{Results: results}), nil
}

// roleOfJobChange is the one role that may ask for a change; empty: none may.
func roleOfJobChange(change *wire.JobChange) string {
	switch change.GetChange().(type) {
	case *wire.JobChange_Submit, *wire.JobChange_Cancel, *wire.JobChange_Put, *wire.JobChange_Drop:
		return RoleEdge
	case *wire.JobChange_Begin, *wire.JobChange_Report, *wire.JobChange_Configure, *wire.JobChange_Fire:
		return RoleScaler
	default:
		return ""
	}
}

func refusedRun(code wire.Code, detail string, args ...any) *wire.OpResult {
	return &wire.OpResult{Code: code, Detail: fmt.Sprintf(detail, args...)}
}

// admit checks a change, and completes it for the log. Neither result nor error: it may be proposed. An error is about the whole request.
func (s *Server) admit(ctx context.Context, change *wire.JobChange) (refused *wire.OpResult, err error) {
	switch change := change.GetChange().(type) {
	case *wire.JobChange_Submit:
		return s.admitSubmit(change.Submit), nil
	case *wire.JobChange_Cancel:
		if !s.mayFind(change.Cancel.GetId(), change.Cancel.GetJob(), askerOf(change.Cancel)) {
			return refusedRun(wire.Code_CODE_NOT_FOUND, "there is no such run"), nil
		}
		change.Cancel.Callback, err = s.callback(ctx, &wire.JobRun{
			Id: change.Cancel.GetId(), State: wire.JobRunState_JOB_RUN_STATE_CANCELLED, Detail: jobs.CancelledEarly,
		})
	case *wire.JobChange_Report:
		change.Report.Callback = nil
		if change.Report.GetRun().GetState() >= wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
			change.Report.Callback, err = s.callback(ctx, change.Report.GetRun())
		}
	case *wire.JobChange_Put:
		return s.admitPut(change.Put), nil
	case *wire.JobChange_Drop:
		return s.admitDrop(change.Drop), nil
	case *wire.JobChange_Fire:
		return s.admitFire(ctx, change.Fire)
	}
	return nil, err
}

func (s *Server) admitSubmit(submit *wire.JobSubmit) (refused *wire.OpResult) {
	if len(submit.GetRequest()) > job.MaxRequest {
		return refusedRun(wire.Code_CODE_TOO_LARGE, "the request has %d bytes, the limit is %d", len(submit.GetRequest()), job.MaxRequest)
	}
	request, err := job.ParseRequest(submit.GetRequest())
	if err != nil {
		return refusedRun(wire.Code_CODE_INVALID, "%v", err)
	}
	setup, refused := s.setup()
	if refused != nil {
		return refused
	}
	kind, open := askerOf(submit).to(setup, configurationOf(setup, submit.GetJob()))
	if !open {
		return noJob(submit.GetJob())
	}
	submit.CallerKind, submit.Neighbor = kind, nil
	return s.admitRun(setup, submit, request, callerOf(kind))
}

// admitRun checks a request against the job's configuration and the queue's limits, and puts the run that follows from it in its place.
func (s *Server) admitRun(setup *wire.JobConfigure, submit *wire.JobSubmit, request job.Request, caller job.Caller) (refused *wire.OpResult) {
	name, _, run, refused := checkRun(setup, submit.GetJob(), request, caller)
	if refused != nil {
		return refused
	}
	if full := s.noRoomForRun(name, submit.GetCallerKind()); full != nil {
		return full
	}
	submit.Job = name
	text, err := json.Marshal(run)
	if err != nil {
		return refusedRun(wire.Code_CODE_INTERNAL, "encode the run: %v", err)
	}
	submit.Request = text
	return nil
}

const olderNode = "a queue node runs an older release, which knows no jobs. They work when all queue nodes are upgraded"

// configured is what the leading scaler has said of jobs; nil: nothing yet.
func (s *Server) configured() (setup *wire.JobConfigure) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil {
			setup = state.Configured()
		}
	})
	return setup
}

// awaitSetup holds a request for up to a second while no scaler has named the jobs. The edges of a new installation are
// ready with the function table, and the scaler names the jobs a moment after the table.
func (s *Server) awaitSetup(ctx context.Context) {
	const within, every = time.Second, 10 * time.Millisecond
	if s.config.Node.KindVersion(jobs.Kind.Name) == 0 {
		return
	}
	for began := time.Now(); s.configured() == nil && time.Since(began) < within && notify.Pause(ctx, every); {
	}
}

// setup is what can be run; refused says why nothing can be accepted.
func (s *Server) setup() (setup *wire.JobConfigure, refused *wire.OpResult) {
	if reason := s.config.Node.Refusal(); reason != "" {
		return nil, &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_DISK, Detail: reason}
	}
	setup = s.configured()
	switch {
	case s.config.Node.KindVersion(jobs.Kind.Name) == 0:
		return nil, refusedRun(wire.Code_CODE_UNAVAILABLE, olderNode)
	case setup == nil:
		return nil, refusedRun(wire.Code_CODE_UNAVAILABLE, "no scaler has said yet which jobs there are; try again in some seconds")
	case setup.GetUnavailable() != "":
		return nil, refusedRun(wire.Code_CODE_UNAVAILABLE, "%s", setup.GetUnavailable())
	}
	return setup, nil
}

// checkRun is the run that a request makes of the job's configuration, with the name of that.
func checkRun(setup *wire.JobConfigure, wanted string, request job.Request, caller job.Caller) (name string, c job.Configuration, run job.Run, refused *wire.OpResult) {
	name, c, err := configured(setup, wanted)
	if err != nil {
		return "", c, run, refusedRun(wire.Code_CODE_NOT_FOUND, "%v", err)
	}
	run, err = c.Run(request, caller)
	if errors.Is(err, job.ErrPrivate) {
		return "", c, run, noJob(wanted)
	}
	if err != nil {
		return "", c, run, refusedRun(wire.Code_CODE_INVALID, "%v", err)
	}
	return name, c, run, nil
}

func noJob(name string) *wire.OpResult {
	return refusedRun(wire.Code_CODE_NOT_FOUND, "there is no job %s", name)
}

// configurationOf a job, or that of all names without one; nil: there is neither.
func configurationOf(setup *wire.JobConfigure, name string) *wire.JobConfiguration {
	for _, wanted := range []string{name, job.Default} {
		for _, one := range setup.GetJobs() {
			if one.GetName() == wanted {
				return one
			}
		}
	}
	return nil
}

// configured reads the configuration of a job, or that of all names without one.
func configured(setup *wire.JobConfigure, name string) (string, job.Configuration, error) {
	one := configurationOf(setup, name)
	if one == nil {
		return "", job.Configuration{}, fmt.Errorf("there is no job %s, and no configuration %q for all others", name, job.Default)
	}
	var configuration job.Configuration
	if err := json.Unmarshal(one.GetConfiguration(), &configuration); err != nil {
		return "", configuration, fmt.Errorf("the configuration of job %s cannot be read: %w", one.GetName(), err)
	}
	complete, _ := configuration.Complete() // it was complete when it was written
	return one.GetName(), complete, nil
}

// noRoomForRun: no job, and not all callers from outside together, may have more than their share of the runs that have not ended.
func (s *Server) noRoomForRun(name string, kind wire.CallerKind) *wire.OpResult {
	share := maxRuns
	if percent := s.config.SharePercent; percent > 0 && percent < 100 {
		share = maxRuns / 100 * int(percent)
	}
	var all, ofJob, outside int
	s.config.Node.View(func(m *fsm.Machine) {
		for other, j := range fsm.StateOf[*jobs.State](m).Jobs() {
			all += j.Unfinished()
			outside += j.Outside
			if other == name {
				ofJob = j.Unfinished()
			}
		}
	})
	switch {
	case all >= maxRuns:
		return refusedRun(wire.Code_CODE_FULL, "%d runs have not ended, the limit is %d", all, maxRuns)
	case ofJob >= share:
		return &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_FUNCTION, Detail: fmt.Sprintf("%d runs of job %s have not ended, the limit is %d", ofJob, name, share)}
	case kind == wire.CallerKind_CALLER_KIND_OUTSIDE && outside >= share:
		return &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_OUTSIDE, Detail: fmt.Sprintf("%d runs of callers from outside without a key have not ended, the limit is %d", outside, share)}
	}
	return nil
}

// mayFind says whether a run is of this job, and the job may be shown to the caller. What is not known yet is found by nobody.
func (s *Server) mayFind(id []byte, name string, who asker) (found bool) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil && len(id) == len(raftcmd.ID{}) {
			run := state.Run(raftcmd.ID(id))
			found = run != nil && shownTo(state.Configured(), name, who) == run.GetJob()
		}
	})
	return found
}

// GetRun reads one run; with a wait it answers when the run has ended, or the time is up.
func (s *Server) GetRun(ctx context.Context, r *connect.Request[wire.GetJobRunRequest]) (*connect.Response[wire.GetJobRunResponse], error) {
	if len(r.Msg.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	id := raftcmd.ID(r.Msg.GetId())
	var run *wire.JobRun
	err := s.untilEnded(ctx, id, r.Msg.GetWaitMs(), func() (over bool, err error) {
		err = s.readJobs(ctx, func(state *jobs.State) {
			run = nil
			if known := state.Run(id); known != nil && shownTo(state.Configured(), r.Msg.GetJob(), askerOf(r.Msg)) == known.GetJob() {
				run = shown(known)
			}
		})
		return run == nil || run.GetEndedUnixMs() != 0, err
	})
	if err != nil {
		return nil, err
	}
	if seq := run.GetOutputSeq(); seq > 0 {
		output, err := s.config.Node.Payload(seq)
		if err != nil {
			return nil, s.failed(err)
		}
		run.Output, run.OutputSeq = output, 0
	}
	return connect.NewResponse(&wire.GetJobRunResponse{Run: run}), nil
}

// untilEnded looks until what has this id has ended or the time is up; look says whether it has.
func (s *Server) untilEnded(ctx context.Context, id raftcmd.ID, waitMs uint64, look func() (over bool, err error)) error {
	wait := time.Duration(min(waitMs, uint64(maxWait/time.Millisecond))) * time.Millisecond
	var ended <-chan struct{}
	if wait > 0 {
		// Before the first look, so that no end is missed.
		wakes, stop, ok := s.waiters.add(id)
		if !ok {
			return connect.NewError(connect.CodeResourceExhausted, errors.New("too many wait for an end; ask without a wait"))
		}
		defer stop()
		ended = wakes
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for last := wait == 0; ; {
		over, err := look()
		if err != nil {
			return s.failed(err)
		}
		if over || last {
			return nil
		}
		select {
		case <-ended:
		case <-timer.C:
			last = true
		case <-ctx.Done():
			return s.failed(ctx.Err())
		}
	}
}

// readJobs shows all that was committed before.
func (s *Server) readJobs(ctx context.Context, read func(*jobs.State)) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return err
	}
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil {
			read(state)
		}
	})
	return nil
}

// shown is a copy of a run without its request.
func shown(run *wire.JobRun) *wire.JobRun {
	if run == nil {
		return nil
	}
	return &wire.JobRun{
		Id: run.GetId(), Job: run.GetJob(), State: run.GetState(), Place: run.GetPlace(), QueuedUnixMs: run.GetQueuedUnixMs(), BegunUnixMs: run.GetBegunUnixMs(),
		EndedUnixMs: run.GetEndedUnixMs(), Attempts: run.GetAttempts(), ExitCode: run.GetExitCode(), Detail: run.GetDetail(), Cancel: run.GetCancel(), OutputSeq: run.GetOutputSeq(),
	}
}

func allShown(runs []*wire.JobRun) []*wire.JobRun {
	list := make([]*wire.JobRun, len(runs))
	for i, run := range runs {
		list[i] = shown(run)
		list[i].OutputSeq = 0
	}
	return list
}

// ListRuns lists the runs of a job: those that have begun or ended, newest first, then those that wait, oldest first.
func (s *Server) ListRuns(ctx context.Context, r *connect.Request[wire.ListJobRunsRequest]) (*connect.Response[wire.ListJobRunsResponse], error) {
	limit := int(min(r.Msg.GetLimit(), maxListedRuns))
	if limit == 0 {
		limit = listedRuns
	}
	answer := &wire.ListJobRunsResponse{}
	err := s.readJobs(ctx, func(state *jobs.State) {
		name := shownTo(state.Configured(), r.Msg.GetJob(), askerOf(r.Msg))
		answer.Found = name != ""
		j := state.Jobs()[name]
		if j == nil {
			return
		}
		past := slices.Concat(last(j.Begun, limit), last(j.Ended, limit))
		slices.SortFunc(past, func(a, b *wire.JobRun) int { return byPlace(b, a) })
		answer.Runs, answer.Queued = allShown(slices.Concat(past[:min(limit, len(past))], j.Queued[:min(limit, len(j.Queued))])), uint64(len(j.Queued))
	})
	if err != nil {
		return nil, s.failed(err)
	}
	return connect.NewResponse(answer), nil
}

func byPlace(a, b *wire.JobRun) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) }

func last(list []*wire.JobRun, n int) []*wire.JobRun { return list[max(0, len(list)-n):] }

// ListJobs lists the jobs that can be run.
func (s *Server) ListJobs(ctx context.Context, r *connect.Request[wire.ListJobsRequest]) (*connect.Response[wire.ListJobsResponse], error) {
	answer := &wire.ListJobsResponse{}
	var setup *wire.JobConfigure
	err := s.readJobs(ctx, func(state *jobs.State) {
		setup = state.Configured()
		answer.Unavailable = setup.GetUnavailable()
		if setup == nil {
			answer.Unavailable = "no scaler has said yet which jobs there are"
		}
		if s.config.Node.KindVersion(jobs.Kind.Name) == 0 {
			answer.Unavailable = olderNode
		}
		schedules := firstSchedules(state)
		for _, one := range setup.GetJobs() {
			if shownTo(setup, one.GetName(), askerOf(r.Msg)) == "" {
				continue
			}
			status := &wire.JobStatus{Job: one, Schedules: schedules[one.GetName()]}
			if j := state.Jobs()[one.GetName()]; j != nil {
				status.Queued, status.Begun = uint64(len(j.Queued)), allShown(j.Begun)
				status.Accepted, status.Succeeded, status.Failed, status.Cancelled = j.Accepted, j.Succeeded, j.Failed, j.Cancelled
			}
			answer.Jobs = append(answer.Jobs, status)
		}
	})
	if err != nil {
		return nil, s.failed(err)
	}
	for _, status := range answer.GetJobs() {
		complete(setup, status.GetSchedules())
		wish, err := wantedCallback(setup, status.GetJob().GetName())
		if err == nil && wish.function != "" && s.config.Table.Synced() {
			_, err = s.calledBack(wish)
		}
		if err != nil {
			told := status.GetJob()
			status.Job = &wire.JobConfiguration{
				Name: told.GetName(), Namespace: told.GetNamespace(), Configuration: told.GetConfiguration(), Problems: append(slices.Clone(told.GetProblems()), err.Error()),
			}
		}
	}
	return connect.NewResponse(answer), nil
}

// Work lists what the leading scaler has to look after.
func (s *Server) Work(ctx context.Context, r *connect.Request[wire.JobWorkRequest]) (*connect.Response[wire.JobWorkResponse], error) {
	answer := &wire.JobWorkResponse{NowUnixMs: time.Now().UnixMilli()}
	most := int(min(r.Msg.GetQueued(), maxQueuedWork))
	var missing, waiting, seen []*wire.JobRun
	turns := map[*wire.JobRun]int{} // which of its job's places a run that waits would take
	err := s.readJobs(ctx, func(state *jobs.State) {
		known := make(map[raftcmd.ID]bool, len(r.Msg.GetAlso()))
		for _, id := range r.Msg.GetAlso() {
			if len(id) != len(raftcmd.ID{}) || known[raftcmd.ID(id)] {
				continue
			}
			known[raftcmd.ID(id)] = true
			if run := state.Run(raftcmd.ID(id)); run != nil {
				seen = append(seen, work(run))
			}
		}
		for _, j := range state.Jobs() {
			for i, run := range slices.Concat(j.Begun, j.Queued[:min(most, len(j.Queued))]) {
				switch {
				case known[raftcmd.ID(run.GetId())]:
				case i < len(j.Begun):
					missing = append(missing, work(run))
				default:
					waiting = append(waiting, work(run))
					turns[waiting[len(waiting)-1]] = i
				}
			}
		}
		answer.Schedules, answer.ScheduleCount = someSchedules(state.SchedulesAfter(r.Msg.GetSchedulesAfter())), uint64(len(state.Schedules()))
	})
	if err != nil {
		return nil, s.failed(err)
	}
	// What the orchestrator does not have yet needs its request most. Then come runs that wait, in turns, so that one job with large requests
	// does not hold up the others. One for whose request there is no room is left out.
	slices.SortFunc(waiting, func(a, b *wire.JobRun) int { return cmp.Or(cmp.Compare(turns[a], turns[b]), byPlace(a, b)) })
	read := make(map[string]bool, len(r.Msg.GetRead()))
	for _, id := range r.Msg.GetRead() {
		read[string(id)] = true
	}
	room := maxRequestBytes
	for _, part := range [][]*wire.JobRun{missing, waiting, seen} {
		if err := s.fillRequests(part, read, &room); err != nil {
			return nil, s.failed(err)
		}
	}
	waiting = slices.DeleteFunc(waiting, func(run *wire.JobRun) bool { return run.GetRequestSeq() > 0 && !read[string(run.GetId())] })
	answer.Runs = slices.Concat(missing, waiting, seen)
	slices.SortFunc(answer.Runs, byPlace)
	return connect.NewResponse(answer), nil
}

// maxRequestBytes bounds the requests in one answer to the scaler, which asks after every change.
const maxRequestBytes = 2 << 20

// work is a run for the scaler. Its request follows, unless there is no room for it.
func work(run *wire.JobRun) *wire.JobRun {
	told := shown(run)
	told.Request, told.RequestSeq, told.OutputSeq = run.GetRequest(), run.GetRequestSeq(), 0
	return told
}

// fillRequests puts requests in the places of their numbers, but for those that were read before, and as long as there is room.
func (s *Server) fillRequests(runs []*wire.JobRun, read map[string]bool, room *int) error {
	for _, run := range runs {
		if *room <= 0 {
			return nil
		}
		if run.GetRequestSeq() == 0 {
			*room -= len(run.GetRequest()) // a run that was accepted when requests were kept in records
			continue
		}
		if read[string(run.GetId())] {
			continue
		}
		request, err := s.config.Node.Payload(run.GetRequestSeq())
		if errors.Is(err, statestore.ErrNotFound) {
			continue // the run was forgotten a moment ago
		}
		if err != nil {
			return err
		}
		run.Request, run.RequestSeq = request, 0
		*room -= len(request)
	}
	return nil
}
