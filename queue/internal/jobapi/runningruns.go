package jobapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runningRun is a run for which a schedule may have to wait.
type runningRun struct {
	id        callid.ID
	startedAt time.Time
	deadline  time.Time // zero if it has no ActiveDeadlineSeconds
	// An older release stored the request in the run's record, and not under requestSeq.
	request    []byte
	requestSeq uint64
}

func newRunningRun(run *wire.JobRun) runningRun {
	return runningRun{
		id:         callid.ID(run.GetId()),
		startedAt:  time.UnixMilli(run.GetBegunUnixMs()),
		request:    run.GetRequest(),
		requestSeq: run.GetRequestSeq(),
	}
}

// blame names the run as the reason for a wait, unless its deadline is still to come.
func (run runningRun) blame(wait *overdue.Wait, now time.Time) {
	if run.deadline.After(now) {
		return
	}
	limit := "has no ActiveDeadlineSeconds"
	if !run.deadline.IsZero() { // the platform does not enforce it, as when it was set after the run had started
		limit = "was not stopped by ActiveDeadlineSeconds"
	}
	age := userinput.FormatDuration(now.Sub(run.startedAt).Truncate(time.Minute))
	wait.BlockingRun = run.id.String()
	wait.Reason = fmt.Sprintf("run %s has been running for %s, and %s", run.id, age, limit)
}

// waitOfOldest describes the wait of the schedule's oldest run that is not running.
func (r *scheduleRuns) waitOfOldest(j *jobRuns, now time.Time) overdue.Wait {
	wait := j.waitOf(r.oldestWaiting)
	if len(j.running) == 0 {
		return wait
	}
	// Any run that ends frees a slot. Without deadlines, this is the oldest.
	ahead := slices.MaxFunc(j.running, func(a, b runningRun) int { return a.deadline.Compare(b.deadline) })
	queuedAt := time.UnixMilli(r.oldestWaiting.GetQueuedUnixMs())
	since := overdue.Latest(r.oldestDueAt, queuedAt, ahead.startedAt, j.lastEndedAt, j.heldUntil)
	wait.CouldStartAt = overdue.Latest(wait.CouldStartAt, overdue.ExcusedUntil(r.times, since), ahead.deadline)
	if r.oldestWaiting.GetState() == wire.JobRunState_JOB_RUN_STATE_QUEUED && j.usedSlots >= j.slots {
		ahead.blame(&wait, now)
	}
	return wait
}

// waitBehindLatest describes the wait of the due times for which Forbid creates no run, because the schedule's latest
// run is running. startedAt is when this node started.
func (r *scheduleRuns) waitBehindLatest(j *jobRuns, startedAt, now time.Time) (wait overdue.Wait) {
	dueAt := r.times.Next(r.firedAt)
	i := slices.IndexFunc(j.running, func(run runningRun) bool { return run.id == callid.ID(r.latest.GetId()) })
	if i < 0 || dueAt.IsZero() || dueAt.After(now) {
		return wait
	}
	ahead := j.running[i]
	since := overdue.Latest(dueAt, ahead.startedAt)
	// The end of another run restarts the count, but brings this one no closer to its end, so the limit stays.
	excusedUntil := overdue.Earliest(
		overdue.ExcusedUntil(r.times, overdue.Latest(since, j.lastEndedAt)),
		since.Add(overdue.MaxExcusedWait))
	wait.CouldStartAt = overdue.Latest(excusedUntil, ahead.deadline, startedAt)
	ahead.blame(&wait, now)
	return wait
}

// deadlineCache holds the ActiveDeadlineSeconds that running runs have asked for, which are only on disk.
type deadlineCache struct {
	mu      sync.Mutex
	seconds map[callid.ID]int // of the runs in the last call of fillLimits
}

// fillLimits sets the slots and the deadlines of the jobs that have both a schedule and a running run.
func (s *Service) fillLimits(catalog *wire.JobConfigure, schedules []scheduleRuns, jobs map[string]*jobRuns) {
	s.deadlines.mu.Lock()
	defer s.deadlines.mu.Unlock()
	seconds := map[callid.ID]int{}
	isFilled := map[string]bool{}
	for i := range schedules {
		name := schedules[i].job
		j := jobs[name]
		if j == nil || len(j.running) == 0 || isFilled[name] {
			continue
		}
		isFilled[name] = true
		configuration, _ := parseJobConfig(findJobConfig(catalog, name)) // a removed job has no slots and no deadline
		j.slots = configuration.NumberParallelJob
		for k := range j.running {
			run := &j.running[k]
			requested, ok := s.deadlines.seconds[run.id]
			if !ok {
				requested, ok = s.readDeadlineSeconds(run)
			}
			if ok {
				seconds[run.id] = requested
			}
			if limit := configuration.Deadline(job.Run{ActiveDeadlineSeconds: requested}); limit > 0 {
				run.deadline = run.startedAt.Add(limit)
			}
		}
	}
	s.deadlines.seconds = seconds
}

// readDeadlineSeconds returns the ActiveDeadlineSeconds of a run's request, or 0 if it has none.
func (s *Service) readDeadlineSeconds(run *runningRun) (seconds int, ok bool) {
	request := run.request
	if run.requestSeq != 0 {
		var err error
		if request, err = s.config.Node.Payload(run.requestSeq); err != nil {
			return 0, false
		}
	}
	var spec job.Run
	err := json.Unmarshal(request, &spec)
	return spec.ActiveDeadlineSeconds, err == nil
}
