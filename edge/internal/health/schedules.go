package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RunWaiting is the kind of note about a run without a schedule that the platform does not start.
const RunWaiting Kind = "run-waiting"

// findFailingSchedules puts the queue's verdicts into words. report may be nil.
func findFailingSchedules(report *wire.ScheduleReport, suggest wire.Suggester) (issues []Issue) {
	for _, failure := range report.GetFailing() {
		issue := Issue{
			Kind:     ScheduleFailing,
			Severity: Warning,
			Job:      failure.GetJob(),
			Function: failure.GetFunction(),
			Text:     fmt.Sprintf("A schedule of %s is failing.", failure.GetFunction()),
			Reason:   formatDetail("Cause: ", failure.Describe()),
			Remedy:   scheduledCallRemedy(failure, suggest),
		}
		if issue.Job != "" {
			issue.Text = fmt.Sprintf("A schedule of job %s is failing.", issue.Job)
			issue.Remedy = scheduledRunRemedy(failure, suggest)
		}
		issues = append(issues, issue)
	}
	return issues
}

const skippedRemedy = "Let SlimFaas run at the due time, or raise or remove StartingDeadlineSeconds. " +
	"The problem ends at the next time that is not skipped."

func scheduledRunRemedy(failure *wire.ScheduleFailure, suggest wire.Suggester) string {
	name := failure.GetJob()
	if run := failure.GetBlockingRun(); run != "" {
		return fmt.Sprintf("See that run's output with %s. If it hangs, cancel it with %s. "+
			"Set SlimFaas/ActiveDeadlineSeconds to the longest time that a run needs: "+
			"later runs are then stopped at that time, and not reported before it.",
			suggest.Command("logs", name, run), suggest.Command("jobs rm", name, run))
	}
	runByHand := fmt.Sprintf(" A run by hand does not end it, because it may have other arguments. Until then, %s "+
		"leaves the problem out.", suggest.Command("doctor", "", "--ignore", string(ScheduleFailing)))
	switch failure.GetCause() {
	case wire.ScheduleCause_SCHEDULE_CAUSE_SKIPPED:
		return skippedRemedy + runByHand
	case wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED:
		remedy := fmt.Sprintf("Remove the cause, and the run starts by itself. %s shows what it is waiting for.",
			suggest.Command("explain", "job/"+name))
		if failure.GetRun() != "" {
			remedy += fmt.Sprintf(" If it still waits after you have changed the job, cancel it with %s.",
				suggest.Command("jobs rm", name, failure.GetRun()))
		}
		return remedy
	}
	return fmt.Sprintf("Run %s to list the runs, and %s to see the last one. The problem ends when a scheduled run "+
		"succeeds.", suggest.Command("jobs", name), suggest.Command("logs", name)) + runByHand
}

func scheduledCallRemedy(failure *wire.ScheduleFailure, suggest wire.Suggester) string {
	name := failure.GetFunction()
	switch failure.GetCause() {
	case wire.ScheduleCause_SCHEDULE_CAUSE_SKIPPED:
		return skippedRemedy
	case wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED:
		return fmt.Sprintf("Remove the cause, and the call is sent. %s shows what it is waiting for.",
			suggest.Command("explain", name))
	case wire.ScheduleCause_SCHEDULE_CAUSE_REFUSED:
		return fmt.Sprintf("Find the cause with %s. After fixing it, retry the call with %s.",
			suggest.Command("logs", name), suggest.Command("calls", name, "--retry"))
	}
	return fmt.Sprintf("Run %s to see the last call, and %s to see the function's output. The problem ends when that "+
		"call is redriven and succeeds, or a later one does. An application that checks the host name needs %s.",
		suggest.Command("explain", name), suggest.Command("logs", name), function.AnnotationHost)
}

// checkSchedules reads the report that it counts the schedules from, so that it passes only those it has seen.
func checkSchedules(in *Installation, _ time.Time) Check {
	var check Check
	switch {
	case in.StoredStateUnknown:
		check.Unchecked = []string{"The queue's leader did not respond."}
	case in.Schedules.GetOmitsFunctions():
		check.Unchecked = []string{"The queue has not received the list of functions from a scaler."}
	case in.Schedules.GetCount() == 0:
		check.Summary = "none defined"
	case in.rejectsNewWork(): // the queue reports a schedule only once its work has waited for some minutes
		check.Unchecked = []string{"Scheduled runs and calls wait until the queue has disk space."}
	default:
		check.Summary = fmt.Sprintf("%d defined, none failing", in.Schedules.GetCount())
	}
	check.Issues = slices.DeleteFunc(findFailingSchedules(in.Schedules, in.Suggest), func(issue Issue) bool {
		return slices.Contains(in.RemovedJobs, issue.Job) // a note replaces it
	})
	check.Notes = describeRemovedJobs(in)
	for _, run := range in.Schedules.GetWaiting() {
		check.Notes = append(check.Notes, Issue{
			Kind:     RunWaiting,
			Severity: Note,
			Job:      run.GetJob(),
			Text:     fmt.Sprintf("A run of job %s has not started for more than 5m.", run.GetJob()),
			Reason:   formatDetail("Cause: ", run.GetDetail()),
			Remedy:   scheduledRunRemedy(run, in.Suggest),
		})
	}
	return check
}
