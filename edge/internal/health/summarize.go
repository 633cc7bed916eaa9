package health

import (
	"cmp"
	"fmt"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Summarize merges the issues from Find into one entry per kind, for display. Start timeouts are kept apart
// from crashes, and failing webhooks from dead letters. The result is never nil.
func Summarize(issues []Issue) []Issue { return SummarizeFor(issues, "") }

// SummarizeFor is like Summarize, with remedies for a user of the named program. The default is slimfaas.
func SummarizeFor(issues []Issue, program string) []Issue {
	type group struct {
		kind           Kind
		startTimedOut  bool
		hasDeadLetters bool
	}
	groupOf := func(issue Issue) group { return group{issue.Kind, issue.StartTimedOut, issue.DeadLetterCount > 0} }
	summary, groups := []Issue{}, map[group][]Issue{}
	for _, issue := range issues {
		key := groupOf(issue)
		if groups[key] == nil {
			summary = append(summary, issue)
		}
		groups[key] = append(groups[key], issue)
	}
	for i, issue := range summary {
		if sameKind := groups[groupOf(issue)]; len(sameKind) > 1 {
			summary[i] = mergeIssues(sameKind, wire.Suggester{Program: program})
		}
	}
	return summary
}

// mergedTextFormats holds, for each kind, the format of Issue.Text for a merged issue. The format's argument
// is the number of issues that were merged.
var mergedTextFormats = map[Kind]string{
	Crashing:           "%d functions are crashing.",
	HelperCrashing:     "%d helper processes have crashed.",
	InvalidAnnotations: "%d functions have an invalid configuration.",
	CallsFailing:       "%d functions are failing more than 20%% of their calls.",
	SlowStart:          "%d functions are not ready.",
	CallsStuck:         "Calls to %d functions are stuck.",
	DeadLetters:        "Webhooks to %d functions keep failing.",
	KeyBlocked:         "%d functions have blocked ordering keys.",
	ScheduleFailing:    "Schedules of %d jobs or functions are failing.",
	StreamRefused:      "Stream subscriptions of %d functions were refused.",
	StreamFull:         "Publishers get 429, because %d functions lag behind their streams.",
	QueueFull:          "The queue refuses requests with 429, because %d limits are reached.",
	StreamExpired:      "%d functions missed stream messages.",
}

// mergeIssues merges several issues of one kind. The first, which is the most severe, provides the reason and
// the remedy.
func mergeIssues(sameKind []Issue, suggest wire.Suggester) Issue {
	var names []string
	var deadLetterCount uint64
	for _, issue := range sameKind {
		names = append(names, cmp.Or(issue.Function, issue.Job, issue.Helper, "the queue"))
		deadLetterCount += issue.DeadLetterCount
	}
	mostSevere := sameKind[0]
	issue := Issue{Kind: mostSevere.Kind, Severity: mostSevere.Severity, Remedy: mostSevere.Remedy}
	issue.Reason = fmt.Sprintf("Affected: %s. %s %s", joinNames(names), mostSevere.Text, mostSevere.Reason)
	switch {
	case deadLetterCount > 0:
		issue.Text = fmt.Sprintf("%d async calls to %d functions failed permanently.", deadLetterCount, len(sameKind))
		issue.Reason = fmt.Sprintf("The queue keeps dead letters for %s.", joinNames(names))
		issue.Remedy = fmt.Sprintf("Find the causes with %s and %s. After fixing them, retry the calls with %s.",
			suggest.Command("dead-letters ls", ""), suggest.Command("logs", "NAME"),
			suggest.Command("dead-letters redrive", "NAME"))
	case mostSevere.StartTimedOut:
		issue.Text = fmt.Sprintf("%d functions fail to start.", len(sameKind))
	default:
		issue.Text = fmt.Sprintf(mergedTextFormats[issue.Kind], len(sameKind))
	}
	return issue
}
