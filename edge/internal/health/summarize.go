package health

import (
	"cmp"
	"fmt"
)

// Summarize merges the issues from Find into one entry per kind, for display. The result is never nil.
func Summarize(found []Issue) []Issue {
	summary, byKind := []Issue{}, map[Kind][]Issue{}
	for _, issue := range found {
		if byKind[issue.Kind] == nil {
			summary = append(summary, issue)
		}
		byKind[issue.Kind] = append(byKind[issue.Kind], issue)
	}
	for i, issue := range summary {
		if all := byKind[issue.Kind]; len(all) > 1 {
			summary[i] = mergeIssues(all)
		}
	}
	return summary
}

// pluralTexts holds the format of Text for merged issues. The argument is their number.
var pluralTexts = map[Kind]string{
	Crashing:  "%d functions crash.",
	Broken:    "%d functions have mistakes in their annotations.",
	Failing:   "%d functions fail more than a fifth of their calls.",
	SlowStart: "%d functions take long to start.",
	Stuck:     "Calls of %d functions wait and do not move.",
	Schedule:  "Schedules of %d jobs do not succeed.",
}

// mergeIssues merges several issues of one kind. The first, which is the most severe, provides the reason and
// the remedy.
func mergeIssues(all []Issue) Issue {
	var names []string
	var calls uint64
	for _, issue := range all {
		names, calls = append(names, cmp.Or(issue.Function, issue.Job)), calls+issue.deadLetters
	}
	first := all[0]
	issue := Issue{Kind: first.Kind, Severity: first.Severity, Remedy: first.Remedy}
	issue.Reason = fmt.Sprintf("They are %s. %s %s", joinNames(names), first.Text, first.Reason)
	if issue.Kind == DeadLetters {
		issue.Text = fmt.Sprintf("%d calls of %d functions failed for good.", calls, len(all))
		issue.Reason = fmt.Sprintf("The queue keeps these calls of %s.", joinNames(names))
		issue.Remedy = "`slimfaas dead-letters list` says why. `slimfaas dead-letters redrive NAME` sends them again."
	} else {
		issue.Text = fmt.Sprintf(pluralTexts[issue.Kind], len(all))
	}
	return issue
}
