package rpc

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

// scheduleProgress is the state of a schedule, copied out of the state machine.
type scheduleProgress struct {
	scheduleCursor
	job        string
	definition []byte // JSON
	running    bool
	failure    string // why the latest run failed; empty if it did not
}

// scheduleCursor identifies a schedule and the latest due time whose run succeeded. Together they determine
// the next due time.
type scheduleCursor struct {
	id                raftcmd.ID
	lastSuccessUnixMs int64
}

// lateSchedules returns the schedules that have become due and not succeeded since. The edges decide which of
// them to report as a health issue.
func (s *Server) lateSchedules(now time.Time) []*wire.LateSchedule {
	var all []scheduleProgress
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil {
			all = collectProgress(state.Schedules(), state.Jobs())
		}
	})
	return s.dueTimes.findLate(all, now)
}

func collectProgress(schedules []*wire.JobSchedule, runs map[string]*jobfsm.Job) []scheduleProgress {
	lastEnded, running, seen := map[string]*wire.JobRun{}, map[string]bool{}, map[string]bool{}
	all := make([]scheduleProgress, len(schedules))
	for i, schedule := range schedules {
		name, doneUnixMs := schedule.GetJob(), schedule.GetDoneUnixMs()
		if j := runs[name]; j != nil && schedule.GetLastUnixMs() > doneUnixMs && !seen[name] {
			seen[name] = true
			for _, run := range j.Active {
				running[string(run.GetSchedule())] = true
			}
			for _, run := range j.Finished {
				if run.GetInstantUnixMs() > lastEnded[string(run.GetSchedule())].GetInstantUnixMs() {
					lastEnded[string(run.GetSchedule())] = run
				}
			}
		}
		all[i] = scheduleProgress{
			scheduleCursor: scheduleCursor{raftcmd.ID(schedule.GetId()), doneUnixMs}, job: name,
			definition: schedule.GetSchedule(),
			running:    running[string(schedule.GetId())],
		}
		if run := lastEnded[string(schedule.GetId())]; run.GetInstantUnixMs() > doneUnixMs {
			all[i].failure = cmp.Or(run.GetDetail(), strings.ToLower(job.StateOf(run)))
		}
	}
	return all
}

// dueTimeCache caches the next due time of each schedule. Every open dashboard asks twice a second, and there
// may be 20,000 schedules to parse.
type dueTimeCache struct {
	mu      sync.Mutex
	entries map[scheduleCursor]dueTime // the schedules seen by the last findLate
}

type dueTime struct {
	cronSpec string
	at       time.Time // zero if the schedule is never due
}

// findLate returns the overdue schedules: first those whose run failed, then the others, most overdue first.
func (c *dueTimeCache) findLate(all []scheduleProgress, now time.Time) []*wire.LateSchedule {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := make(map[scheduleCursor]dueTime, len(all))
	var failed, others []*wire.LateSchedule
	for _, progress := range all {
		next, ok := c.entries[progress.scheduleCursor]
		if !ok {
			next = progress.nextDueTime()
		}
		known[progress.scheduleCursor] = next
		if next.at.IsZero() || next.at.After(now) {
			continue
		}
		late := &wire.LateSchedule{
			Job: progress.job, Schedule: next.cronSpec, OverdueMs: uint64(now.Sub(next.at).Milliseconds()),
			Running: progress.running, Failure: progress.failure,
		}
		if progress.failure != "" {
			failed = append(failed, late)
		} else {
			others = append(others, late)
		}
	}
	c.entries = known
	slices.SortStableFunc(others, func(a, b *wire.LateSchedule) int {
		return cmp.Compare(b.GetOverdueMs(), a.GetOverdueMs())
	})
	late := slices.Concat(failed, others)
	return late[:min(len(late), maxLateSchedules)]
}

func (s scheduleProgress) nextDueTime() dueTime {
	schedule, err := job.ParseSchedule(s.definition)
	if err != nil {
		return dueTime{} // it was valid when it was accepted
	}
	due, err := schedule.Check()
	if err != nil {
		return dueTime{}
	}
	return dueTime{cronSpec: schedule.Schedule, at: due.Next(time.UnixMilli(s.lastSuccessUnixMs))}
}
