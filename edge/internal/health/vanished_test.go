package health

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestVanishedFunctionsAreDescribedFromNotes(t *testing.T) {
	describe := func(status *wire.ProcessStatus) []Issue {
		return describeVanishedFunctions(&Installation{Processes: []Process{{Status: status}}})
	}
	const kind = wire.NoteKind_NOTE_KIND_FUNCTION_VANISHED
	want := []Issue{
		vanishedNote("app was removed while it was asleep, perhaps by a prune.", "To bring it back, run `up`."),
		vanishedNote("3 more functions were removed while they were asleep.",
			"Run `slimfaas explain NAME` for each function that you miss."),
	}
	got := describe(&wire.ProcessStatus{
		VanishedFunctions: []string{"any. text"},
		Notes: []*wire.StatusNote{
			{Kind: wire.NoteKind_NOTE_KIND_GROUP_WAIT, Function: "other"},
			{Kind: kind, Function: "app", Detail: "run `up`"}, {Kind: kind, Detail: "3"},
		},
	})
	if !slices.Equal(got, want) {
		t.Errorf("notes = %+v, want %+v", got, want)
	}
}
