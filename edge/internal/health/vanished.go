package health

import (
	"github.com/slimfaas/slimfaas/shared/wire"
)

// FunctionVanished is the kind of the note about a function whose container was removed while it slept.
const FunctionVanished Kind = "function-vanished"

// describeVanishedFunctions returns a note for each function that the leading scaler reports as vanished.
func describeVanishedFunctions(in *Installation) (notes []Issue) {
	lookUp := "Run " + in.Suggest.Command("explain", "NAME") + " for each function that you miss."
	for _, p := range in.Processes {
		for _, n := range p.Status.GetNotes() {
			switch {
			case n.GetKind() != wire.NoteKind_NOTE_KIND_FUNCTION_VANISHED:
			case n.GetFunction() == "":
				notes = append(notes, vanishedNote(n.GetDetail()+" more functions were removed while they were asleep.", lookUp))
			default:
				notes = append(notes, vanishedNote(n.GetFunction()+" was removed while it was asleep, perhaps by a prune.",
					"To bring it back, "+n.GetDetail()+"."))
			}
		}
	}
	return notes
}

func vanishedNote(text, remedy string) Issue {
	return Issue{
		Kind:     FunctionVanished,
		Severity: Note,
		Text:     text,
		Reason: "`docker system prune` deletes stopped containers. SlimFaas cannot undo a prune that it has missed, " +
			"as during a restart, or whose filter spared its marker container. If the removal was intended, " +
			"ignore this note, which expires after a day.",
		Remedy: remedy,
	}
}
