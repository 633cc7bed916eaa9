package jobs

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxWaitReasonBytes keeps the request for work small.
const maxWaitReasonBytes = 1000

// trackWaits says, for each job, why its oldest run that has not started is waiting, and lists the runs that have
// started but are not running. The queue decides from that whether a schedule is failing.
func (t *leaderTerm) trackWaits(in PlanInput, plan Plan) (waits []*wire.JobWait) {
	startErrors := t.keepStartErrors(plan.ToRetryStart)
	hasNextRun, hasRetry := map[string]bool{}, map[string]bool{}
	for _, run := range in.Runs {
		observed := in.ObservedRuns[run.Name]
		hasStarted := run.HasStarted || !observed.StartedAt.IsZero()
		unready := plan.unreadyDependencies[run.Name]
		isHeldBack := len(unready) > 0 &&
			!slices.ContainsFunc(unready, func(function string) bool { return !t.IsStartingOrHeldBack(function) })
		switch {
		case run.HasEnded:
		case hasStarted:
			wait := describeRetry(run, observed, cmp.Or(plan.WaitReasons[run.Name], startErrors[run.Name]), in.Now)
			if wait == nil {
				continue
			}
			wait.Expected = wait.GetExpected() || isHeldBack
			if hasRetry[run.Job] {
				wait.Reason = "" // the queue shows one for each job
			}
			hasRetry[run.Job] = true
			waits = append(waits, wait)
		case !hasNextRun[run.Job]:
			hasNextRun[run.Job] = true
			backoff, lacksImage := in.ImageBackoffs[in.imageOf(run)]
			reason := cmp.Or(plan.WaitReasons[run.Name], observed.Detail, startErrors[run.Name], backoff.LastError)
			// Each new attempt to get an image wakes the dependencies again, which must not hide that it is missing.
			waits = append(waits, &wire.JobWait{
				Job:      run.Job,
				Reason:   truncateReason(reason),
				Expected: (isHeldBack && !lacksImage) || observed.IsInitializing,
			})
		}
	}
	t.waitClock.measure(waits, in.Now)
	return waits
}

// describeRetry describes a started run's wait for its next attempt, with the WaitedMs of a wait that begins now. It
// returns nil if the run is running or has ended.
func describeRetry(run Run, observed orchestrator.Run, whyNotStarted string, now time.Time) *wire.JobWait {
	wait := &wire.JobWait{
		Job:      run.Job,
		Run:      run.ID[:],
		Attempts: uint32(max(observed.Attempts, 0)),
		WaitedMs: -observed.MaxRetryDelay().Milliseconds(),
	}
	switch {
	case observed.Phase.IsTerminal():
		return nil
	case !observed.StopDeadline.IsZero() && now.After(observed.StopDeadline):
		wait.Reason = "its pod has not stopped within its grace period; check that its node is reachable"
	case observed.Phase == orchestrator.RunRunning:
		return nil
	case observed.IsInitializing:
		wait.Expected = true
		wait.WaitedMs = 0 // the back-off is over
	default:
		wait.Reason = truncateReason(cmp.Or(observed.Detail, whyNotStarted))
	}
	return wait
}

func truncateReason(reason string) string {
	return truncate.ValidPrefix(reason, maxWaitReasonBytes)
}

// maxPassGap is the longest time between two passes for which a wait is assumed to have lasted. It allows for an
// election in the queue.
const maxPassGap = time.Minute

// waitClock measures how long waits last, so that a new leader of the queue need not count from zero.
type waitClock struct {
	measuredAt time.Time
	since      map[waitKey]time.Time
}

type waitKey struct {
	job, run string
	attempts uint32
}

// measure sets WaitedMs of the waits that continue from the previous call, and forgets those that have ended.
func (c *waitClock) measure(waits []*wire.JobWait, now time.Time) {
	earlier := c.since
	if now.Sub(c.measuredAt) > maxPassGap {
		earlier = nil
	}
	c.measuredAt = now
	c.since = make(map[waitKey]time.Time, len(waits))
	for _, wait := range waits {
		key := waitKey{wait.GetJob(), string(wait.GetRun()), wait.GetAttempts()}
		since, continues := earlier[key]
		if !continues || wait.GetExpected() {
			since = now.Add(-time.Duration(wait.GetWaitedMs()) * time.Millisecond)
		}
		c.since[key] = since
		wait.WaitedMs = now.Sub(since).Milliseconds()
	}
}

// recordStartError remembers why the orchestrator has not accepted a run. err may be nil.
func (t *leaderTerm) recordStartError(name string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.startErrors, name)
	if err != nil {
		t.startErrors[name] = truncateReason(err.Error())
	}
}

// keepStartErrors forgets the start errors of all but the given runs, and returns a copy of the rest.
func (t *leaderTerm) keepStartErrors(runs []Run) map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.startErrors, func(name, _ string) bool {
		return !slices.ContainsFunc(runs, func(run Run) bool { return run.Name == name })
	})
	return maps.Clone(t.startErrors)
}
