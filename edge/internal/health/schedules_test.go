package health

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEveryCauseOfAFailingScheduleHasAReasonAndARemedy(t *testing.T) {
	t.Parallel()
	for number := range wire.ScheduleCause_name {
		for want, failure := range map[string]*wire.ScheduleFailure{
			"warn: A schedule of job backup is failing.": {Job: "backup"},
			"warn: A schedule of shop is failing.":       {Function: "shop"},
		} {
			failure.Cause = wire.ScheduleCause(number)
			failure.Detail = "the platform's words"
			input := Input{Schedules: &wire.ScheduleReport{Failing: []*wire.ScheduleFailure{failure}}}
			wantIssue(t, failure.GetCause().String(), input, want)
			wantIssue(t, failure.GetCause().String(), input, ": the platform's words.")
		}
	}
}

func TestSchedulesPassOnlyIfAllWereExamined(t *testing.T) {
	t.Parallel()
	for want, in := range map[string]*Installation{
		"did not respond":         {StoredStateUnknown: true},
		"list of functions":       {Schedules: &wire.ScheduleReport{Count: 1, OmitsFunctions: true}},
		"none defined":            {Schedules: &wire.ScheduleReport{}},
		"2 defined, none failing": {Schedules: &wire.ScheduleReport{Count: 2}},
	} {
		check := checkSchedules(in, now)
		passes := strings.Contains(want, "defined")
		if !strings.Contains(check.Summary+strings.Join(check.Unchecked, ""), want) || passes != (check.Unchecked == nil) {
			t.Errorf("got %+v, want %q", check, want)
		}
	}
}

func TestUnreachablePlatformIsCritical(t *testing.T) {
	t.Parallel()
	wantIssue(t, "engine", Input{PlatformFailure: "the Docker engine does not respond"},
		"bad: SlimFaas cannot start or stop anything. Cause: the Docker engine does not respond.")
}

func TestCallsThatWaitForADependencyAreNotStuck(t *testing.T) {
	t.Parallel()
	f := Function{
		Name:             "api",
		PendingSince:     secondsAgo(600),
		OldestAsyncDueAt: secondsAgo(600),
		Stall:            Stall{Cause: wire.StallNoReplica, Since: secondsAgo(600), ObservedAt: now},
	}
	wantIssue(t, "no dependency", Input{Functions: []Function{f}}, "are stuck")
	f.WaitsForDependency = true
	issues := Find(Input{Functions: []Function{f}}, now)
	if len(issues) != 1 || strings.Contains(issues[0].Remedy, "--force") {
		t.Errorf("with a dependency that nothing starts: %+v", issues)
	}
	f.DependencyIsStarting = true
	wantIssue(t, "a starting dependency", Input{Functions: []Function{f}}, "")
}

func TestRemediesOfJobSchedules(t *testing.T) {
	t.Parallel()
	for want, failure := range map[string]*wire.ScheduleFailure{
		"`slimfaas jobs rm backup A`. Set SlimFaas/ActiveDeadlineSeconds": {
			Cause:       wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED,
			Run:         "B",
			BlockingRun: "A",
		},
		"it may have other arguments. Until then, `slimfaas doctor --ignore schedule`": {
			Cause: wire.ScheduleCause_SCHEDULE_CAUSE_FAILED,
		},
	} {
		failure.Job = "backup"
		if got := scheduledRunRemedy(failure, wire.Suggester{}); !strings.Contains(got, want) {
			t.Errorf("remedy for %v = %q, want %q in it", failure, got, want)
		}
	}
}

func TestUnheardScalerIsToldFromAMissingOne(t *testing.T) {
	t.Parallel()
	wantIssue(t, "no scaler", Input{NoLeadingScaler: true}, "bad: No scaler is the leader.")
	wantIssue(t, "unheard", Input{NoLeadingScaler: true, QueueHearsScaler: true}, "this edge does not hear it")
	wantIssue(t, "heard", Input{QueueHearsScaler: true}, "")
}
