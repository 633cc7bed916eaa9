package health

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// LeftoverNamespace is the kind of the note about namespaces that only have something stored.
const LeftoverNamespace Kind = "leftover-namespace"

func describeLeftoverNamespaces(in *Installation) []Issue {
	if len(in.LeftoverNamespaces) == 0 {
		return nil
	}
	return []Issue{{
		Kind:     LeftoverNamespace,
		Severity: Note,
		Text: fmt.Sprintf("The queue stores work or data for namespaces without a function or job: %s.",
			joinNames(in.LeftoverNamespaces)),
		Reason: "It counts against the limits that all namespaces share, and a new namespace of the same name inherits it.",
		Remedy: fmt.Sprintf("See it with %s. If a namespace will not return, erase it with %s.",
			in.Suggest.Command("namespaces", ""), in.Suggest.Command("namespaces rm", "", in.LeftoverNamespaces[0])),
	}}
}

// describeNamespaceWarning returns the issue for a warning about a Kubernetes Namespace.
func describeNamespaceWarning(warning *wire.ConfigWarning) Issue {
	return Issue{
		Kind:     IgnoredAnnotation,
		Severity: Warning,
		Text:     "Namespace " + warning.GetNamespace() + " is not served as its annotations say.",
		Reason:   formatDetail("", warning.GetText()),
		Remedy: "Correct or remove the annotation. If an erasure does not end, check that the queue has a leader, and " +
			"read the leading scaler's log.",
	}
}
