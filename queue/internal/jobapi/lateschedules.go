package jobapi

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxLateSchedules limits the late schedules in one response.
const maxLateSchedules = 1000

// scheduleProgress is the state of a schedule, copied out of the state machine. A schedule starts runs
// (executions) of a job at the times given by a cron expression.
type scheduleProgress struct {
	scheduleCursor
	jobName       string
	definition    []byte // JSON
	hasActiveRun  bool
	failureReason string // why the latest run failed; empty if it did not
}

// scheduleCursor identifies a schedule and the latest due time (a time that its cron expression matches)
// whose run succeeded, or the schedule's start time if none has. Together they determine the next due time.
type scheduleCursor struct {
	id                   raftcmd.ID
	lastSuccessDueUnixMs int64
}

// LateSchedules returns the schedules whose first due time since their last successful run has passed. The
// edges (the proxy nodes) fetch this list, and decide which of them to report as a health issue.
func (s *Service) LateSchedules(now time.Time) []*wire.LateSchedule {
	var progressList []scheduleProgress
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			progressList = collectProgress(state.Schedules(), state.Jobs())
		}
	})
	late := s.scheduleDueTimes.findLate(progressList, now)
	listedName := job.ListedNames(s.jobCatalog())
	for _, schedule := range late {
		schedule.Job = listedName(schedule.GetJob())
	}
	return late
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
	return names[:min(len(names), maxLateSchedules)]
}

// collectProgress copies the state of each schedule. In a schedule, Schedule is the JSON definition,
// LastUnixMs is the latest due time for which a run was started, and DoneUnixMs the latest whose run
// succeeded. In a run, Schedule is the ID of the schedule that started it, and InstantUnixMs is its due time.
func collectProgress(schedules []*wire.JobSchedule, jobs map[string]*jobfsm.Job) []scheduleProgress {
	lastFinishedRun, hasActiveRun, isJobScanned := map[string]*wire.JobRun{}, map[string]bool{}, map[string]bool{}
	progressList := make([]scheduleProgress, len(schedules))
	for i, schedule := range schedules {
		name, lastSuccessDueUnixMs := schedule.GetJob(), schedule.GetDoneUnixMs()
		// A job's runs matter only if the schedule has started one since its last success. Several schedules
		// can share a job, and one scan serves them all.
		if j := jobs[name]; j != nil && schedule.GetLastUnixMs() > lastSuccessDueUnixMs && !isJobScanned[name] {
			isJobScanned[name] = true
			for _, run := range j.Active {
				hasActiveRun[string(run.GetSchedule())] = true
			}
			for _, run := range j.Finished {
				if run.GetInstantUnixMs() > lastFinishedRun[string(run.GetSchedule())].GetInstantUnixMs() {
					lastFinishedRun[string(run.GetSchedule())] = run
				}
			}
		}
		progressList[i] = scheduleProgress{
			scheduleCursor: scheduleCursor{raftcmd.ID(schedule.GetId()), lastSuccessDueUnixMs}, jobName: name,
			definition:   schedule.GetSchedule(),
			hasActiveRun: hasActiveRun[string(schedule.GetId())],
		}
		if run := lastFinishedRun[string(schedule.GetId())]; run.GetInstantUnixMs() > lastSuccessDueUnixMs {
			progressList[i].failureReason = cmp.Or(run.GetDetail(), strings.ToLower(job.StateOf(run)))
		}
	}
	return progressList
}

// dueTimeCache caches the next due time of each schedule. Every open dashboard asks for the late schedules
// twice a second, and there may be 20,000 schedules to parse.
type dueTimeCache struct {
	mu      sync.Mutex
	entries map[scheduleCursor]dueTime // the schedules seen by the last findLate
}

type dueTime struct {
	cronSpec string
	dueAt    time.Time // zero if the schedule is never due
}

// findLate returns the overdue schedules: first those whose run failed, then the others, most overdue first.
func (c *dueTimeCache) findLate(progressList []scheduleProgress, now time.Time) []*wire.LateSchedule {
	c.mu.Lock()
	defer c.mu.Unlock()
	newEntries := make(map[scheduleCursor]dueTime, len(progressList))
	var failed, others []*wire.LateSchedule
	for _, progress := range progressList {
		next, ok := c.entries[progress.scheduleCursor]
		if !ok {
			next = progress.nextDueTime()
		}
		newEntries[progress.scheduleCursor] = next
		if next.dueAt.IsZero() || next.dueAt.After(now) {
			continue
		}
		late := &wire.LateSchedule{
			Job: progress.jobName, Schedule: next.cronSpec, OverdueMs: uint64(now.Sub(next.dueAt).Milliseconds()),
			Running: progress.hasActiveRun, Failure: progress.failureReason,
		}
		if progress.failureReason != "" {
			failed = append(failed, late)
		} else {
			others = append(others, late)
		}
	}
	c.entries = newEntries
	slices.SortStableFunc(others, func(a, b *wire.LateSchedule) int {
		return cmp.Compare(b.GetOverdueMs(), a.GetOverdueMs())
	})
	late := slices.Concat(failed, others)
	return late[:min(len(late), maxLateSchedules)]
}

// nextDueTime returns the first due time after the last one whose run succeeded.
func (s scheduleProgress) nextDueTime() dueTime {
	schedule, err := job.ParseSchedule(s.definition)
	if err != nil {
		return dueTime{} // not expected: definitions are validated before they are stored
	}
	cronSchedule, err := schedule.Check() // validates the schedule and parses its cron expression
	if err != nil {
		return dueTime{}
	}
	return dueTime{cronSpec: schedule.Schedule, dueAt: cronSchedule.Next(time.UnixMilli(s.lastSuccessDueUnixMs))}
}
