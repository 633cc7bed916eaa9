package jobapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxSchedules limits the schedules that callers have created, over all jobs. Schedules from job
	// configurations do not count, because operators write them.
	maxSchedules = 20_000
	// maxStatusSchedules limits the schedules that are listed with a job's status.
	maxStatusSchedules = 100
	// maxSchedulePageBytes limits the total size of the schedules in one response to the scaler.
	maxSchedulePageBytes = 1 << 20
)

// admitSchedulePut validates new schedules, including the runs that they will start, and converts them in
// place to their stored form. Like the other admit methods, it runs before the request is proposed to Raft,
// and returns the result for the client if the request is refused, or nil if it may proceed.
func (s *Service) admitSchedulePut(put *wire.JobPut) (refusal *wire.OpResult) {
	// The catalog holds the configurations of all jobs.
	catalog, refusal := s.usableJobCatalog()
	if refusal != nil {
		return refusal
	}
	// The optional key names a set of schedules, which a later put with the same key replaces as a whole.
	key := put.GetKey()
	put.Key = nil
	// A key arrives as a hash. HashIdempotencyKey is called only for the length of one.
	if (len(key) != 0 && len(key) != len(job.HashIdempotencyKey("", ""))) || len(put.GetSchedules()) == 0 {
		return refusalf(wire.Code_CODE_INVALID, "a schedule key must have 16 bytes and at least one schedule")
	}
	requestedName := put.GetSchedules()[0].GetJob()
	for i, sched := range put.GetSchedules() {
		if len(sched.GetId()) != len(raftcmd.ID{}) {
			return refusalf(wire.Code_CODE_INVALID, "a schedule ID must have 16 bytes")
		}
		if len(sched.GetSchedule()) > job.MaxScheduleBytes {
			return refusalf(wire.Code_CODE_TOO_LARGE, "the schedule has %d bytes, the limit is %d",
				len(sched.GetSchedule()), job.MaxScheduleBytes)
		}
		schedule, err := job.ParseSchedule(sched.GetSchedule())
		if err == nil {
			_, err = schedule.Check()
		}
		if err != nil {
			return refusalf(wire.Code_CODE_INVALID, "%v", err)
		}
		caller := principal{sched.GetCallerKind(), put.GetNeighbor(), s.config.Table.NamespaceRules()}
		jobConfig, callerKind, refusal := caller.resolveForStart(catalog, sched.GetJob())
		if refusal != nil {
			return refusal
		}
		// The run is built only to validate it.
		configuration, _, refusal := buildRun(jobConfig, sched.GetJob(), schedule.Request, jobPermissionsOf(callerKind))
		if refusal != nil {
			return refusal
		}
		stored := &wire.JobSchedule{
			Id:         sched.GetId(),
			Job:        jobConfig.GetName(),
			LastUnixMs: schedule.StartUnixMs(),
			CallerKind: callerKind,
			Key:        key,
		}
		schedule.Since = "" // the start time is now stored as LastUnixMs, the latest due time that counts as handled
		stored.Schedule, err = json.Marshal(configuration.StripDefaults(schedule))
		if err != nil {
			return refusalf(wire.Code_CODE_INTERNAL, "encode the schedule: %v", err)
		}
		put.Schedules[i] = stored
	}
	put.Neighbor = nil               // the caller's namespaces were needed only for the access check
	var existing []*wire.JobSchedule // copies of the schedules under the same key
	if len(key) > 0 {
		s.config.Node.View(func(m *fsm.Machine) {
			for _, sched := range fsm.StateOf[*jobfsm.State](m).SchedulesWithKey(key, put.GetSchedules()[0].GetCallerKind()) {
				existing = append(existing, publicScheduleCopy(sched))
			}
		})
		if refusal := checkKeyNamespace(catalog, requestedName, put.GetSchedules()[0].GetJob(), existing); refusal != nil {
			return refusal
		}
		linkReplacedSchedules(put.GetSchedules(), existing)
	}
	return s.checkScheduleQuota(put.GetSchedules(), existing)
}

// linkReplacedSchedules sets Replaces on each new schedule that has the same job, time zone and cron
// expression as an existing one under the same key. The new schedule then continues where the old one
// stopped, so that no due time is repeated or lost.
func linkReplacedSchedules(newSchedules, existing []*wire.JobSchedule) {
	timingKey := func(sched *wire.JobSchedule) string {
		schedule, err := job.ParseSchedule(sched.GetSchedule())
		if err != nil {
			return ""
		}
		return sched.GetJob() + "\x00" + schedule.TimeZone + "\x00" + schedule.Schedule
	}
	hasID := func(id []byte) func(*wire.JobSchedule) bool {
		return func(sched *wire.JobSchedule) bool { return bytes.Equal(sched.GetId(), id) }
	}
	unmatched := slices.Clone(existing)
	for _, sched := range newSchedules {
		unmatched = slices.DeleteFunc(unmatched, hasID(sched.GetId()))
	}
	for _, sched := range newSchedules {
		// Skip a schedule that has an explicit start time or is already stored.
		if sched.GetLastUnixMs() > 0 || slices.ContainsFunc(existing, hasID(sched.GetId())) {
			continue
		}
		newTiming := timingKey(sched)
		if matchIndex := slices.IndexFunc(unmatched, func(old *wire.JobSchedule) bool {
			return timingKey(old) == newTiming
		}); matchIndex >= 0 {
			sched.Replaces = unmatched[matchIndex].GetId()
			unmatched = slices.Delete(unmatched, matchIndex, matchIndex+1)
		}
	}
}

// checkScheduleQuota returns a refusal if the change would exceed maxSchedules or a quota. The quota is
// QuotaPercent of maxSchedules. It applies to each job, and to all external callers without an API key
// (CALLER_KIND_OUTSIDE) together. replaced are the schedules that the added ones supersede.
func (s *Service) checkScheduleQuota(added, replaced []*wire.JobSchedule) *wire.OpResult {
	quota := maxSchedules
	if percent := s.config.QuotaPercent; percent > 0 && percent < 100 {
		quota = maxSchedules / 100 * int(percent)
	}
	var totalCount, anonymousCount int
	countByJob := map[string]int{}
	addToCounts := func(sched *wire.JobSchedule, n int) {
		if sched.GetConfigured() {
			return
		}
		totalCount += n
		countByJob[sched.GetJob()] += n
		if sched.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
			anonymousCount += n
		}
	}
	s.config.Node.View(func(m *fsm.Machine) {
		for _, sched := range fsm.StateOf[*jobfsm.State](m).Schedules() {
			addToCounts(sched, 1)
		}
	})
	for _, sched := range added {
		addToCounts(sched, 1)
	}
	for _, sched := range replaced {
		addToCounts(sched, -1)
	}
	if totalCount > maxSchedules {
		return refusalf(wire.Code_CODE_FULL, "there would be %d schedules, the limit is %d", totalCount, maxSchedules)
	}
	for _, sched := range added {
		switch name := sched.GetJob(); {
		case countByJob[name] > quota:
			return &wire.OpResult{
				Code:   wire.Code_CODE_FULL,
				Reason: wire.Reason_REASON_FUNCTION,
				Detail: fmt.Sprintf("job %s would have %d schedules, the limit is %d", name, countByJob[name], quota),
			}
		case sched.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE && anonymousCount > quota:
			return &wire.OpResult{
				Code:   wire.Code_CODE_FULL,
				Reason: wire.Reason_REASON_OUTSIDE,
				Detail: fmt.Sprintf("external callers without an API key would have %d schedules, the limit is %d",
					anonymousCount, quota),
			}
		}
	}
	return nil
}

// admitScheduleDeletion returns a refusal unless the schedule exists and the caller may see it.
func (s *Service) admitScheduleDeletion(drop *wire.JobDrop) (refusal *wire.OpResult) {
	isVisible := false
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			sched := state.Schedule(drop.GetId())
			catalog, caller := state.Config(), s.principalOf(drop)
			name := visibleJobName(catalog, drop.GetJob(), caller)
			jobConfig := findJobConfig(catalog, sched.GetJob())
			if jobConfig != nil && caller.canSeeRuns(catalog, sched.GetJob(), drop.GetJob()) {
				name = jobConfig.GetName() // the ID tells namesakes apart
			}
			isVisible = sched != nil && caller.canSeeSchedule(catalog, sched, drop.GetJob(), name)
		}
	})
	if !isVisible {
		return refusalf(wire.Code_CODE_NOT_FOUND, "schedule not found")
	}
	return nil
}

// admitScheduledRun builds the run that a due schedule starts, from the job's current configuration. In fire,
// InstantUnixMs is the due time. The state machine repeats the checks, but refusing here saves a Raft log
// entry.
func (s *Service) admitScheduledRun(ctx context.Context, fire *wire.JobFire) (refusal *wire.OpResult, err error) {
	var sched *wire.JobSchedule
	var previousRun []byte
	previousIsUnfinished := false
	s.config.Node.View(func(m *fsm.Machine) {
		state := fsm.StateOf[*jobfsm.State](m)
		if stored := state.Schedule(fire.GetSchedule()); stored != nil {
			sched = publicScheduleCopy(stored)
			previousRun = stored.GetLastRun()
			previousIsUnfinished = state.HasUnfinishedRun(stored)
		}
	})
	switch {
	case sched == nil:
		return refusalf(wire.Code_CODE_NOT_FOUND, "schedule not found"), nil
	case fire.GetInstantUnixMs() <= sched.GetLastUnixMs():
		return refusalf(wire.Code_CODE_CONFLICT, "the schedule has already fired at or after this time"), nil
	case fire.GetInstantUnixMs()-time.Now().UnixMilli() > jobfsm.RestartThresholdMs:
		// Recording this time would stop the schedule until then. The scaler retries this code.
		return refusalf(wire.Code_CODE_UNAVAILABLE,
			"the due time is more than three hours ahead of the queue's clock; check the clocks of both machines"), nil
	}
	schedule, err := job.ParseSchedule(sched.GetSchedule())
	if err != nil {
		return refusalf(wire.Code_CODE_INVALID, "%v", err), nil
	}
	// Callback is the async call that reports the end of a replaced run. Only the leader may set it, not the
	// client.
	fire.Callback = nil
	switch schedule.ConcurrencyPolicy {
	case job.Forbid:
		if previousIsUnfinished {
			return refusalf(wire.Code_CODE_FULL, "the previous run has not finished"), nil
		}
		fire.Concurrency = wire.JobConcurrency_JOB_CONCURRENCY_FORBID
	case job.Replace:
		fire.Concurrency = wire.JobConcurrency_JOB_CONCURRENCY_REPLACE
		fire.Callback, err = s.buildJobCallback(ctx, &wire.JobRun{
			Id:     previousRun,
			State:  wire.JobRunState_JOB_RUN_STATE_CANCELLED,
			Detail: jobfsm.DetailCancelledWhileQueued,
		})
		if err != nil {
			return nil, err
		}
	}
	catalog, refusal := s.usableJobCatalog()
	if refusal != nil {
		return refusal, nil
	}
	jobConfig := findJobConfig(catalog, sched.GetJob())
	if jobConfig == nil {
		return refusalf(wire.Code_CODE_UNAVAILABLE, "%s", missingJobDetail(sched)), nil
	}
	fire.Run = &wire.JobSubmit{Id: fire.GetRun().GetId(), Job: sched.GetJob(), CallerKind: sched.GetCallerKind()}
	refusal = s.admitRun(jobConfig, fire.GetRun(), schedule.Request, schedulePermissions(sched))
	if refusal.GetCode() == wire.Code_CODE_NOT_FOUND {
		refusal.Code = wire.Code_CODE_UNAVAILABLE // the schedule exists, and its job may become public again
	}
	return refusal, nil
}

// missingJobDetail returns the message for a schedule whose job no longer exists. Such a schedule does not
// fall back to the default job configuration.
func missingJobDetail(sched *wire.JobSchedule) string {
	return "job " + sched.GetJob() + " no longer exists"
}

// schedulePermissions returns the permissions with which a schedule starts runs. Configured means that the
// schedule comes from the job's configuration, not from an API caller.
func schedulePermissions(sched *wire.JobSchedule) job.Caller {
	if sched.GetConfigured() {
		return job.ConfigurationOwner
	}
	return jobPermissionsOf(sched.GetCallerKind())
}

// schedulePage returns copies of as many leading schedules as fit into about maxSchedulePageBytes.
func schedulePage(schedules []*wire.JobSchedule) (page []*wire.JobSchedule) {
	for size := 0; len(page) < len(schedules) && size < maxSchedulePageBytes; {
		sched := schedules[len(page)]
		size += len(sched.GetSchedule())
		page = append(page, &wire.JobSchedule{
			Id:         sched.GetId(),
			Job:        sched.GetJob(),
			Schedule:   sched.GetSchedule(),
			LastUnixMs: sched.GetLastUnixMs(),
			Position:   sched.GetPosition(),
		})
	}
	return page
}

// publicScheduleCopy returns a copy with only the fields that callers may see.
func publicScheduleCopy(sched *wire.JobSchedule) *wire.JobSchedule {
	return &wire.JobSchedule{
		Id:         sched.GetId(),
		Job:        sched.GetJob(),
		Schedule:   sched.GetSchedule(),
		LastUnixMs: sched.GetLastUnixMs(),
		Configured: sched.GetConfigured(),
		CallerKind: sched.GetCallerKind(),
	}
}

// fillScheduleDetails prepares schedules for display. It fills in the defaults from each job's configuration,
// and sets Problem if a schedule could not start a run now.
func fillScheduleDetails(catalog *wire.JobConfigure, schedules []*wire.JobSchedule) {
	configurations := map[string]job.Configuration{}
	for _, sched := range schedules {
		name := sched.GetJob()
		configuration, isCached := configurations[name]
		if !isCached {
			if parsed, err := parseJobConfig(findJobConfig(catalog, name)); err == nil {
				configuration = parsed
			}
			configurations[name] = configuration
		}
		schedule, err := job.ParseSchedule(sched.GetSchedule())
		if err == nil && configuration.NumberParallelJob == 0 { // a valid configuration never has 0, so the job is gone
			err = errors.New(missingJobDetail(sched))
		}
		if err == nil {
			_, err = configuration.NewRun(schedule.Request, schedulePermissions(sched))
		}
		if err != nil {
			sched.Problem = err.Error()
		}
		// The start time is shown only while it lies in the future.
		schedule.Since = ""
		if sched.GetLastUnixMs() > time.Now().UnixMilli() {
			schedule.Since = time.UnixMilli(sched.GetLastUnixMs()).UTC().Format(time.RFC3339)
		}
		if text, err := json.Marshal(configuration.ExpandDefaults(schedule)); err == nil {
			sched.Schedule = text
		}
	}
}

// statusSchedulesByJob returns copies of up to maxStatusSchedules schedules per job: first those from its
// configuration, then those that callers created.
func statusSchedulesByJob(state *jobfsm.State) map[string][]*wire.JobSchedule {
	lists := map[string][]*wire.JobSchedule{}
	for _, fromConfig := range []bool{true, false} {
		for _, sched := range state.Schedules() {
			if name := sched.GetJob(); sched.GetConfigured() == fromConfig && len(lists[name]) < maxStatusSchedules {
				lists[name] = append(lists[name], publicScheduleCopy(sched))
			}
		}
	}
	return lists
}

// ListSchedules lists the schedules that callers have created for a job, oldest first.
func (s *Service) ListSchedules(
	ctx context.Context, r *wire.ListJobSchedulesRequest,
) (*wire.ListJobSchedulesResponse, error) {
	resp := &wire.ListJobSchedulesResponse{}
	var catalog *wire.JobConfigure
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		catalog = state.Config()
		caller := s.principalOf(r)
		name := visibleJobName(catalog, r.GetJob(), caller)
		for _, sched := range state.Schedules() {
			if caller.canSeeSchedule(catalog, sched, r.GetJob(), name) {
				resp.Schedules = append(resp.Schedules, publicScheduleCopy(sched))
			}
		}
		// name is empty if the job does not exist or the caller may not see it. A deleted job may still have
		// schedules.
		resp.Found = name != "" || len(resp.GetSchedules()) > 0
	})
	if err != nil {
		return nil, err
	}
	fillScheduleDetails(catalog, resp.GetSchedules())
	return resp, nil
}
