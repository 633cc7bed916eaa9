package health

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunWithoutItsJobIsReportedOnce(t *testing.T) {
	t.Parallel()
	const reason = "exceeded quota: few"
	notStarted := []*wire.ScheduleFailure{
		{Job: "report", Cause: wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED, Detail: reason},
	}
	failed := []*wire.ScheduleFailure{{Job: "report", Cause: wire.ScheduleCause_SCHEDULE_CAUSE_FAILED}}
	for name, report := range map[string]*wire.ScheduleReport{
		"at once":                   nil,
		"after five minutes":        {Waiting: notStarted},
		"as a failing schedule":     {Failing: notStarted},
		"beside an earlier failure": {Failing: failed},
	} {
		notes := []*wire.StatusNote{{Kind: wire.NoteKind_NOTE_KIND_RUN_NOT_CREATED, Job: "report", Detail: reason}}
		in := &Installation{
			Schedules: report,
			Processes: []Process{{Program: Scaler, Status: &wire.ProcessStatus{Notes: notes}}},
		}
		count := 0
		for _, check := range Diagnose(in, time.Time{}) {
			for _, issue := range append(check.Issues, check.Notes...) {
				count += strings.Count(issue.Reason, reason)
			}
		}
		if count != 1 {
			t.Errorf("%s: the reason is given %d times, want once", name, count)
		}
	}
}

func TestStoppedFollowersGetANoteWithTheCommand(t *testing.T) {
	t.Parallel()
	status := &wire.ProcessStatus{Notes: []*wire.StatusNote{
		{Kind: wire.NoteKind_NOTE_KIND_FOLLOWERS_STOPPED, Namespace: "staging", Detail: "statefulset/db"},
	}}
	notes := describeScalerNotes(&Installation{Processes: []Process{{Program: Scaler, Status: status}}})
	const want = "kubectl -n staging scale statefulset/db --replicas=1"
	if len(notes) != 1 || notes[0].Severity != Note || !strings.Contains(notes[0].Remedy, want) {
		t.Errorf("notes = %+v, want one that shows %q", notes, want)
	}
}

func TestDeniedNamespaceIsRepairedByApplyingAgain(t *testing.T) {
	t.Parallel()
	status := &wire.ProcessStatus{MissingPermissions: []*wire.MissingPermission{{Resource: "pods", Namespace: "blog"}}}
	check := checkPermissions(&Installation{Processes: []Process{{Program: Scaler, Status: status}}}, time.Time{})
	if len(check.Issues) != 1 {
		t.Fatalf("issues = %v, want one", check.Issues)
	}
	const want = "apply the Helm chart or your overlay again"
	if got := check.Issues[0].Remedy; !strings.Contains(got, want) {
		t.Errorf("Remedy = %q, want it to say %q", got, want)
	}
}
