package jobapi

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxRemovedJobs limits the result of RemovedJobsWithSchedules.
const maxRemovedJobs = 1000

// ScheduleStatuses returns the verdict on each schedule, in order of creation. waiting has the runs without a schedule
// that have waited as long as makes a schedule fail, one for each job. Only the leader's result is meaningful.
func (s *Service) ScheduleStatuses(now time.Time) (statuses []overdue.Status, waiting []*wire.ScheduleFailure) {
	var schedules []scheduleRuns
	var jobs map[string]*jobRuns
	var catalog *wire.JobConfigure
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			catalog = state.Config()
			schedules, jobs = collectRuns(state, &s.waits, now)
		}
	})
	listedName := job.ListedNames(catalog)
	leadingSince := s.config.LeadingSince()
	for name, j := range jobs {
		next, isCurrent := s.waits.lookUp(waitKey{job: name}, now)
		j.heldUntil = next.expectedAt
		j.waitReason = next.reason
		// Only the scaler knows whether a wait was expected before this node became the leader.
		knownSince := leadingSince
		if isCurrent && next.since.Before(knownSince) {
			knownSince = next.since
		}
		if j.retryReason != "" { // the run has its slot, and the scaler has said since when it waits
			knownSince = time.Time{}
		}
		j.couldStartAt = overdue.Latest(j.couldStartAt, j.heldUntil, knownSince)
		if wait := j.waitOf(j.oldestUnscheduled); len(j.running) == 0 && wait.IsTooLong(now) {
			waiting = append(waiting, &wire.ScheduleFailure{
				Job:    listedName(name),
				Cause:  overdue.NotStarted,
				Detail: wait.Reason,
				Run:    wait.Run,
			})
		}
	}
	slices.SortFunc(waiting, func(a, b *wire.ScheduleFailure) int { return cmp.Compare(a.GetJob(), b.GetJob()) })
	s.definitions.fill(schedules)
	s.fillLimits(catalog, schedules, jobs)
	for i := range schedules {
		r := &schedules[i]
		status := overdue.Status{
			ID:                r.id,
			Job:               listedName(r.job),
			Schedule:          r.expression,
			DueAt:             r.dueAt,
			LastSuccessUnixMs: r.succeededUnixMs,
		}
		if !r.dueAt.IsZero() && !r.dueAt.After(now) {
			progress := r.progress(jobs[r.job], s.startedAt, now)
			status.Verdict = overdue.Judge(progress, now)
			if status.Cause == overdue.NotStarted && status.Run == "" && status.BlockingRun == "" {
				status.Detail = s.explainNoRun(r)
			}
		}
		statuses = append(statuses, status)
	}
	return statuses, waiting
}

// explainNoRun returns why a due time has got no run.
func (s *Service) explainNoRun(r *scheduleRuns) string {
	catalog, refusal := s.usableJobCatalog()
	if refusal != nil {
		return refusal.GetDetail()
	}
	var schedule *wire.JobSchedule
	s.config.Node.View(func(m *fsm.Machine) {
		if stored := fsm.StateOf[*jobfsm.State](m).Schedule(r.id[:]); stored != nil {
			schedule = publicScheduleCopy(stored)
		}
	})
	if schedule != nil {
		fillScheduleDetails(catalog, []*wire.JobSchedule{schedule})
	}
	return cmp.Or(schedule.GetProblem(), "no scaler has created the run")
}

// jobRuns is what a job's runs have in common.
type jobRuns struct {
	couldStartAt      time.Time // the end of the last wait that does not count, apart from those for running runs
	heldUntil         time.Time // the same, for pauses and dependencies alone
	lastEndedAt       time.Time // of the runs that had started
	waitReason        string
	retryReason       string       // set if a run has started, but waits for its next attempt
	oldestUnscheduled *wire.JobRun // of the runs that wait
	running           []runningRun
	usedSlots         int
	slots             int // NumberParallelJob; like the deadlines in running, it is set by fillLimits
}

// waitOf describes the wait of a run for its first or next attempt. run may be nil.
func (j *jobRuns) waitOf(run *wire.JobRun) overdue.Wait {
	if run == nil {
		return overdue.Wait{}
	}
	return overdue.Wait{
		CouldStartAt: overdue.Latest(time.UnixMilli(run.GetQueuedUnixMs()), j.couldStartAt),
		Reason:       cmp.Or(j.retryReason, j.waitReason, run.GetDetail()),
		Run:          callid.ID(run.GetId()).String(),
	}
}

// scheduleRuns is a schedule and its runs, copied out of the state machine. Each run may be nil.
type scheduleRuns struct {
	scheduleCursor
	parsedSchedule
	job             string
	definition      []byte    // JSON
	firedAt         time.Time // the latest due time that got a run
	succeededUnixMs int64

	latest        *wire.JobRun
	oldestWaiting *wire.JobRun // for its first or next attempt
	oldestDueAt   time.Time    // the due time of oldestWaiting
	hasUnstarted  bool
	lastFinished  *wire.JobRun // only if it was due after the last success
}

// progress returns what has become of the due times since the schedule's last success.
func (r *scheduleRuns) progress(j *jobRuns, startedAt, now time.Time) (p overdue.Progress) {
	isUnfinished := r.latest != nil && r.latest.GetEndedUnixMs() == 0
	switch run := r.lastFinished; {
	case run == nil && r.latest == nil && !r.firedAt.Before(r.dueAt):
		p.Last = overdue.Verdict{Cause: overdue.Failed, Detail: "its record has been deleted"}
	case run == nil:
	case run.GetState() != wire.JobRunState_JOB_RUN_STATE_CANCELLED:
		p.Last = overdue.Verdict{Cause: overdue.Failed, Detail: run.GetDetail()}
	case r.policy != job.Replace || !j.wasHeldBack(run):
		p.Last = overdue.Verdict{Cause: overdue.Cancelled}
	}
	skipped, due := overdue.Unhandled(r.times, r.deadline, r.firedAt, now)
	// A run that was still waiting at the skipped time does that time's work.
	isMadeUpFor := r.hasUnstarted || r.latest.GetBegunUnixMs() >= skipped.UnixMilli()
	// What becomes of the run decides about the times that Forbid skips behind it.
	wasBusy := isUnfinished || max(r.latest.GetEndedUnixMs(), r.succeededUnixMs) >= skipped.UnixMilli()
	wasForbidden := r.policy == job.Forbid && wasBusy
	p.WasSkipped = !skipped.IsZero() && !isMadeUpFor && !wasForbidden
	switch {
	case r.oldestWaiting != nil:
		p.Wait = r.waitOfOldest(j, now)
	case r.policy == job.Forbid && isUnfinished:
		p.Wait = r.waitBehindLatest(j, startedAt, now)
	case !due.IsZero():
		p.Wait.CouldStartAt = overdue.Latest(due, time.UnixMilli(r.latest.GetEndedUnixMs()), startedAt)
	}
	return p
}

// wasHeldBack reports whether a run never started, and was still waiting for a pause or a dependency when it ended.
func (j *jobRuns) wasHeldBack(run *wire.JobRun) bool {
	return run.GetBegunUnixMs() == 0 && j.heldUntil.Add(waitReportTTL).UnixMilli() >= run.GetEndedUnixMs()
}

// collectRuns copies the state of all schedules, and of the jobs that have an unfinished run or an unsuccessful
// schedule.
func collectRuns(state *jobfsm.State, waits *waitLog, now time.Time) ([]scheduleRuns, map[string]*jobRuns) {
	schedules := make([]scheduleRuns, len(state.Schedules()))
	unsuccessful := map[string]*scheduleRuns{} // by ID: those that have started a run since their last success
	hasUnsuccessful := map[string]bool{}
	for i, stored := range state.Schedules() {
		schedules[i] = scheduleRuns{
			scheduleCursor:  scheduleCursor{raftcmd.ID(stored.GetId()), stored.GetDoneUnixMs()},
			job:             stored.GetJob(),
			definition:      stored.GetSchedule(),
			firedAt:         time.UnixMilli(stored.GetLastUnixMs()),
			succeededUnixMs: stored.GetSucceededUnixMs(),
			latest:          runSummary(state.LastRun(stored)),
		}
		if stored.GetLastUnixMs() > stored.GetDoneUnixMs() {
			unsuccessful[string(stored.GetId())] = &schedules[i]
			hasUnsuccessful[stored.GetJob()] = true
		}
	}
	jobs := map[string]*jobRuns{}
	for name, stored := range state.Jobs() {
		if stored.UnfinishedCount() > 0 || hasUnsuccessful[name] {
			jobs[name] = scanRuns(stored, unsuccessful, waits, now)
		}
	}
	return schedules, jobs
}

// scanRuns summarizes the runs of a job, and adds them to their schedules.
func scanRuns(stored *jobfsm.Job, schedules map[string]*scheduleRuns, waits *waitLog, now time.Time) *jobRuns {
	j := &jobRuns{usedSlots: len(stored.Active)}
	for _, runs := range [][]*wire.JobRun{stored.Active, stored.Queued} {
		for _, run := range runs {
			hasStarted := run.GetBegunUnixMs() > 0
			if hasStarted {
				retry, isWaiting := waits.lookUp(waitKey{run.GetJob(), string(run.GetId())}, now)
				if !isWaiting {
					j.running = append(j.running, newRunningRun(run))
					continue
				}
				j.couldStartAt = overdue.Latest(j.couldStartAt, retry.since)
				if j.retryReason == "" {
					j.retryReason = strings.TrimSuffix("a retry is waiting: "+retry.reason, ": ")
				}
			}
			switch r := schedules[string(run.GetSchedule())]; {
			case r != nil:
				r.hasUnstarted = r.hasUnstarted || !hasStarted
				if r.oldestWaiting == nil {
					r.oldestWaiting = runSummary(run)
					r.oldestDueAt = time.UnixMilli(run.GetInstantUnixMs())
				}
			case len(run.GetSchedule()) == 0 && j.oldestUnscheduled == nil:
				j.oldestUnscheduled = runSummary(run)
			}
		}
	}
	for _, run := range slices.Backward(stored.Finished) {
		if endedAt := time.UnixMilli(run.GetEndedUnixMs()); run.GetBegunUnixMs() > 0 && endedAt.After(j.lastEndedAt) {
			j.lastEndedAt = endedAt
		}
		r := schedules[string(run.GetSchedule())]
		if r != nil && r.lastFinished == nil && run.GetInstantUnixMs() > r.lastSuccessDueUnixMs {
			r.lastFinished = runSummary(run)
		}
	}
	j.couldStartAt = overdue.Latest(j.couldStartAt, j.lastEndedAt)
	return j
}

// scheduleCursor identifies a schedule and the latest due time whose run succeeded, or the schedule's start time if
// none has.
type scheduleCursor struct {
	id                   raftcmd.ID
	lastSuccessDueUnixMs int64
}

// parsedSchedule is what follows from a scheduleCursor.
type parsedSchedule struct {
	expression string
	times      cron.Schedule
	policy     job.ConcurrencyPolicy
	deadline   time.Duration
	dueAt      time.Time // the first due time after the last success; zero if there is none
}

// definitionCache holds the parsed schedules. Every open dashboard asks for their status twice a second, and there may
// be 20,000.
type definitionCache struct {
	mu      sync.Mutex
	entries map[scheduleCursor]parsedSchedule // those of the last call of fill
}

// fill sets the parsedSchedule of each schedule.
func (c *definitionCache) fill(schedules []scheduleRuns) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := make(map[scheduleCursor]parsedSchedule, len(schedules))
	for i := range schedules {
		r := &schedules[i]
		parsed, ok := c.entries[r.scheduleCursor]
		if !ok {
			parsed = r.parse()
		}
		entries[r.scheduleCursor] = parsed
		r.parsedSchedule = parsed
	}
	c.entries = entries
}

func (r *scheduleRuns) parse() parsedSchedule {
	// Definitions are validated before they are stored. One that is invalid anyway is never due.
	schedule, _ := job.ParseSchedule(r.definition)
	times, _ := schedule.Check()
	parsed := parsedSchedule{
		expression: schedule.Schedule,
		times:      times,
		policy:     schedule.ConcurrencyPolicy,
		dueAt:      times.Next(time.UnixMilli(r.lastSuccessDueUnixMs)),
	}
	if seconds := schedule.StartingDeadlineSeconds; seconds != nil {
		parsed.deadline = time.Duration(*seconds) * time.Second
	}
	return parsed
}

// RemovedJobsWithSchedules returns the names of the jobs that no longer exist, but still have schedules.
func (s *Service) RemovedJobsWithSchedules() (names []string) {
	catalog := s.jobCatalog()
	if catalog == nil || catalog.GetUnavailable() != "" { // the jobs are unknown
		return nil
	}
	hasSchedule := map[string]bool{}
	s.config.Node.View(func(m *fsm.Machine) {
		for _, schedule := range fsm.StateOf[*jobfsm.State](m).Schedules() {
			hasSchedule[schedule.GetJob()] = true
		}
	})
	listedName := job.ListedNames(catalog)
	for name := range hasSchedule {
		if findJobConfig(catalog, name) == nil {
			names = append(names, listedName(name))
		}
	}
	slices.Sort(names)
	return names[:min(len(names), maxRemovedJobs)]
}
