// Package overdue holds the rule that decides whether a schedule of a job or function is failing. It judges what became
// of the due work, and needs no list of the things that can stop it. `slimfaas doctor`, the dashboard, the lists and
// the metrics all show its verdict.
//
// Due work includes the retry of a run and the replacement of an evicted pod. These waits do not count:
//   - a pause, a turn in an exclusive group, or the start of the function or of a dependency, until it has failed;
//   - a running run of the same job, until its deadline or, without one, until ExcusedUntil;
//   - a run's own init container, or the function's other async calls;
//   - the back-off before a retry: 10 s, doubled after each attempt, up to 10 minutes;
//   - the time in which SlimFaas was off. A new leader continues the count, but restarting all nodes can reset it.
//
// A schedule that is edited, or whose job is removed and added again, is a new one and has no failures yet.
package overdue

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// startTimeout is how long due work may take to start, once it could have.
	startTimeout = 5 * time.Minute
	// MaxExcusedWait is the longest time for which due work may wait for something that has no known end.
	MaxExcusedWait = 6 * time.Hour
)

// The causes for which a schedule is failing.
const (
	Failed     = wire.ScheduleCause_SCHEDULE_CAUSE_FAILED
	Cancelled  = wire.ScheduleCause_SCHEDULE_CAUSE_CANCELLED
	Skipped    = wire.ScheduleCause_SCHEDULE_CAUSE_SKIPPED
	Refused    = wire.ScheduleCause_SCHEDULE_CAUSE_REFUSED
	NotStarted = wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED
)

// Verdict says why a schedule is failing. The zero value means that it is not.
type Verdict struct {
	Cause  wire.ScheduleCause
	Detail string
	Run    string // the ID of the run or call that has not started or is refused, if there is one
	// BlockingRun is the ID of the run behind which the schedule waits, if no deadline will end that run.
	BlockingRun string
}

// IsFailing reports whether there is a cause.
func (v Verdict) IsFailing() bool { return v.Cause != wire.ScheduleCause_SCHEDULE_CAUSE_UNSPECIFIED }

// Wait is due work that has not started.
type Wait struct {
	// CouldStartAt is the latest of its due time and the ends of the waits that do not count. It is zero if no work
	// waits.
	CouldStartAt time.Time
	Reason       string
	Run          string // empty if no run or call has been stored yet
	BlockingRun  string // see Verdict
}

// IsTooLong reports whether the work should have started by now.
func (w Wait) IsTooLong(now time.Time) bool {
	return !w.CouldStartAt.IsZero() && now.Sub(w.CouldStartAt) > startTimeout
}

// ExcusedUntil returns when a wait behind a run without a deadline begins to count: at the schedule's next time after
// since, and at most MaxExcusedWait later.
func ExcusedUntil(times cron.Schedule, since time.Time) time.Time {
	limit := since.Add(MaxExcusedWait)
	if next := times.Next(since); !next.IsZero() {
		return Earliest(next, limit)
	}
	return limit
}

// Progress is what has become of a schedule's due times.
type Progress struct {
	Last       Verdict // how its last finished run or call ended
	WasSkipped bool    // a later time was skipped, and neither during a pause nor behind its own work
	Refusal    Verdict // set if its call is still being refused, although the next time is due
	Wait       Wait
}

// Judge returns the verdict on a schedule. If several causes apply, it names the one that stops the work now.
func Judge(p Progress, now time.Time) Verdict {
	switch {
	case p.Wait.IsTooLong(now):
		return Verdict{Cause: NotStarted, Detail: p.Wait.Reason, Run: p.Wait.Run, BlockingRun: p.Wait.BlockingRun}
	case p.Refusal.IsFailing():
		return p.Refusal
	case p.WasSkipped:
		return Verdict{Cause: Skipped, Detail: p.Wait.Reason}
	case p.Last.Cause == Cancelled: // perhaps replaced by a run that waits for the same thing
		return Verdict{Cause: Cancelled, Detail: p.Wait.Reason, BlockingRun: p.Wait.BlockingRun}
	}
	return p.Last
}

// Unhandled examines the due times after handled. It returns the latest whose deadline has passed, and the first whose
// deadline has not. Either is zero if there is none. A deadline of 0 never passes.
func Unhandled(times cron.Schedule, deadline time.Duration, handled, now time.Time) (skipped, due time.Time) {
	if deadline > 0 && now.Add(-deadline).After(handled) {
		skipped = times.Latest(handled, now.Add(-deadline))
	}
	if next := times.Next(Latest(handled, skipped)); !next.After(now) {
		due = next
	}
	return skipped, due
}

// Latest returns the latest of the times.
func Latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// Earliest returns the earliest of the times.
func Earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// Status is the verdict on one schedule.
type Status struct {
	Verdict
	ID            [16]byte
	Job, Function string // one of them is set
	Schedule      string // the cron expression
	// DueAt is the first known due time since the last success. It matters only while the schedule is failing.
	DueAt time.Time
	// LastSuccessUnixMs is when a job's scheduled run last succeeded, or 0.
	LastSuccessUnixMs int64
}

// OverdueBy returns how long a failing schedule has been due without a success. It is 0 for any other.
func (s *Status) OverdueBy(now time.Time) time.Duration {
	if !s.IsFailing() {
		return 0
	}
	return max(time.Millisecond, now.Sub(s.DueAt))
}

// Failure returns the status as a message, or nil if the schedule is not failing.
func (s *Status) Failure() *wire.ScheduleFailure {
	if !s.IsFailing() {
		return nil
	}
	return &wire.ScheduleFailure{
		Job:         s.Job,
		Function:    s.Function,
		Schedule:    s.Schedule,
		Cause:       s.Cause,
		Detail:      s.Detail,
		Run:         s.Run,
		BlockingRun: s.BlockingRun,
	}
}

// FirstFailing returns the first failing schedule of each job and function, sorted by name.
func FirstFailing(statuses []Status) (failing []Status) {
	isListed := map[[2]string]bool{}
	for i := range statuses {
		if owner := [2]string{statuses[i].Job, statuses[i].Function}; statuses[i].IsFailing() && !isListed[owner] {
			isListed[owner] = true
			failing = append(failing, statuses[i])
		}
	}
	slices.SortFunc(failing, func(a, b Status) int { return cmp.Compare(a.Job+a.Function, b.Job+b.Function) })
	return failing
}
