package health

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNotesDoNotFailDoctor(t *testing.T) {
	t.Parallel()
	in := &Installation{
		Schedules: &wire.ScheduleReport{
			Failing: []*wire.ScheduleFailure{{Job: "gone"}, {Job: "present"}},
			Waiting: []*wire.ScheduleFailure{{Job: "slow"}},
		},
		RemovedJobs:      []string{"gone"},
		RemovedFunctions: []*wire.FunctionDemand{{Function: "old", Waiting: 2}, {Function: "empty"}},
		Processes: []Process{{Program: Scaler, Status: &wire.ProcessStatus{Notes: []*wire.StatusNote{
			{Kind: wire.NoteKind_NOTE_KIND_UNKNOWN_DEPENDENCY, Job: "report"},
			{Kind: wire.NoteKind_NOTE_KIND_GROUP_WAIT, Function: "llm"},
			{Kind: wire.NoteKind_NOTE_KIND_KEDA_CONFLICT, Function: "api"},
			{Kind: 99},
		}}}},
	}
	var notes, problems []string
	for _, check := range Diagnose(in, time.Time{}) {
		for _, note := range check.Notes {
			notes = append(notes, string(note.Kind)+" "+note.Function+note.Job)
		}
		for _, issue := range check.Issues {
			problems = append(problems, string(issue.Kind)+" "+issue.Job)
		}
	}
	want := []string{
		"unknown-dependency report", "group-wait llm", "keda-conflict api",
		"removed-function old", "removed-job gone", "run-waiting slow",
	}
	if !slices.Equal(notes, want) || !slices.Equal(problems, []string{"schedule present"}) {
		t.Errorf("got the notes %q and the problems %q", notes, problems)
	}
	in.Issues = []Issue{{Kind: FunctionTableNotSynced}}
	if notes := describeRemovedFunctions(in); len(notes) > 0 {
		t.Errorf("an edge without a function table reports %v", notes)
	}
}
