package health

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The kinds of issue that concern a Kubernetes namespace.
const (
	LeftoverNamespace Kind = "leftover-namespace"
	FollowerReset     Kind = "follower-reset"
	FollowerUnready   Kind = "follower-unready"
	FollowersStopped  Kind = "followers-stopped"
)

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
	namespace := warning.GetNamespace()
	issue := Issue{Severity: Warning, Reason: formatDetail("", warning.GetText())}
	switch warning.GetKind() {
	case wire.WarningKind_WARNING_KIND_FOLLOWER_RESET:
		issue.Kind = FollowerReset
		issue.Text = "Namespace " + namespace + " stays awake, because something keeps undoing its sleep."
		issue.Remedy = "For a GitOps tool, follow docs/guides/sleeping-namespaces.md#gitops. If an operator manages the " +
			`workload, keep it running with SlimFaas/Function: "false".`
	case wire.WarningKind_WARNING_KIND_FOLLOWER_UNREADY:
		issue.Kind = FollowerUnready
		issue.Text = "Namespace " + namespace + " stays awake, because a follower does not become ready."
		issue.Remedy = "Look at its pods with `kubectl -n " + namespace + " get pods`. Fix the release, or roll it back."
	default:
		issue.Kind = IgnoredAnnotation
		issue.Text = "Namespace " + namespace + " is not served as its annotations say."
		issue.Remedy = "Correct or remove the annotation. If an erasure does not end, check that the queue has a leader, " +
			"and read the leading scaler's log."
	}
	return issue
}

// describeStoppedFollowers returns the note about a namespace in which no request starts a follower.
func describeStoppedFollowers(note *wire.StatusNote, suggest wire.Suggester) Issue {
	return Issue{
		Kind:     FollowersStopped,
		Severity: Note,
		Text:     "All followers in namespace " + note.GetNamespace() + " are stopped, and no request starts them.",
		Reason:   "SlimFaas has no replica counts for them, as after a restore from a backup that was made during the sleep.",
		Remedy: fmt.Sprintf("Give each follower that %s lists its count, as in `kubectl -n %s scale %s --replicas=1`.",
			suggest.Command("ls", ""), note.GetNamespace(), note.GetDetail()),
	}
}
