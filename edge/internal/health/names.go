package health

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The kinds of notes about names that several Kubernetes namespaces have.
const (
	StreamShared  Kind = "stream-shared"
	NameAmbiguous Kind = "name-ambiguous"
)

// describeSharedStreams returns a note for each stream that several environments use.
func describeSharedStreams(streams []*wire.NameInNamespaces, suggest wire.Suggester) (notes []Issue) {
	for _, s := range streams {
		notes = append(notes, Issue{
			Kind:     StreamShared,
			Severity: Note,
			Text:     fmt.Sprintf("The namespaces %s share the stream %q.", joinNames(s.GetNamespaces()), s.GetName()),
			Reason:   "They share its retention too, so the traffic of one can expire the messages of another.",
			Remedy: fmt.Sprintf("Stop its publishers, wait until no subscriber lags, and run %s. Each namespace then gets "+
				"its own.", suggest.Command("streams rm", "", s.GetName())),
		})
	}
	return notes
}

// describeAmbiguousShortNames returns a note for each name that unassigned callers get 409 for.
func describeAmbiguousShortNames(names []*wire.NameInNamespaces) (notes []Issue) {
	for _, n := range names {
		kind := environment.Called
		if n.GetNoun() == "event" || n.GetNoun() == "stream" {
			kind = environment.Published
		}
		notes = append(notes, Issue{
			Kind:     NameAmbiguous,
			Severity: Note,
			Text:     fmt.Sprintf("Unassigned callers, such as webhooks, get 409 for the %s %q.", n.GetNoun(), n.GetName()),
			Reason:   "Several namespaces have it, and none of them is the default namespace.",
			Remedy: fmt.Sprintf("Set SCALER_DEFAULT_NAMESPACE (the chart's defaultNamespace), or have them write %s.",
				kind.Forms(n.GetName(), n.GetNamespaces())),
		})
	}
	return notes
}
