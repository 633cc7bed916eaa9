// Package health detects health issues, such as a crashing function or a queue without a leader. Find is a
// pure function from the observed state and the time to a list of issues, each with a description and a
// remedy. The dashboard, the CLI and the metrics all show its results. Diagnose extends them with the
// checks that only `slimfaas doctor` makes.
package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind identifies a type of issue. The values appear as metric labels, so they must not change.
type Kind = function.IssueKind

// The kinds of issue. docs/reference/diagnostics.md describes each.
const (
	FunctionTableNotSynced Kind = "no-table"
	NoQueueLeader          Kind = "no-leader"
	NoLeadingScaler        Kind = "no-scaler"
	NoPlatform             Kind = "no-platform"
	Crashing               Kind = "crashing"
	InvalidAnnotations     Kind = "broken"
	HelperCrashing         Kind = "helper-crashing"
	CallsFailing           Kind = "failing"
	SlowStart              Kind = "slow-start"
	CallsStuck             Kind = "stuck"
	NodeDown               Kind = "node-away"
	ClockSkew              Kind = "clock-skew"
	ScheduleFailing        Kind = "schedule"
	DeadLetters            Kind = "dead-letters"
	StoreFull              Kind = "store-full"
	NamespaceNotWatched    Kind = "unwatched"
	StreamRefused          Kind = "stream-refused"
	StreamExpired          Kind = "stream-expired"
	StreamFull             Kind = "stream-full"
	KeyBlocked             Kind = "key-blocked"
	QueueFull              Kind = "queue-full"
)

// KindsBySeverity lists all kinds, most severe first. If one kind of issue can cause another, it is listed
// first.
var KindsBySeverity = []Kind{
	FunctionTableNotSynced, NoQueueLeader, NoLeadingScaler, NoPlatform, Crashing, InvalidAnnotations, CallsFailing,
	SlowStart, HelperCrashing,
	CallsStuck, KeyBlocked, NodeDown, ClockSkew, ScheduleFailing, StreamFull, StreamRefused, StreamExpired, DeadLetters,
	QueueFull, StoreFull, NamespaceNotWatched,
}

// Severity is how serious an issue is.
type Severity = function.Severity

// The severities.
const (
	Critical Severity = "bad" // callers are affected
	Warning  Severity = "warn"
)

// Issue is one health problem.
type Issue = function.Issue

// Input is the observed state that Find examines. Unknown values are left zero, and the zero Input is
// healthy.
type Input struct {
	// Each of these is true if the edge lacks something that it depends on: the scaler's list of functions
	// and replicas (the function table), a leader among the queue nodes, or a leader among the scalers.
	FunctionTableNotSynced, NoQueueLeader, NoLeadingScaler bool
	// QueueHearsScaler is true if a leading scaler is in contact with the queue, whether or not the edge hears it.
	QueueHearsScaler bool

	PlatformFailure    string // why the scaler cannot reach the engine or Kubernetes; empty if it can
	HelperFailures     []*wire.HelperFailure
	QueueNodes         []Node
	Schedules          *wire.ScheduleReport
	Functions          []Function
	FullStore          *FullStore // nil if the data store has capacity
	UnwatchedFunctions []string   // have queued calls, but are in a namespace that no scaler watches

	StreamProblems []StreamProblem
	Limits         []*wire.LimitReport

	// Suggest formats the commands in remedies.
	Suggest wire.Suggester
}

// Find returns all issues, most severe first. A function or job has at most one issue of each kind.
func Find(input Input, now time.Time) []Issue {
	issues := slices.Concat(findMissingComponents(input), findDownNodes(input.QueueNodes, input.Suggest),
		findClockSkew(input.QueueNodes), findFailingSchedules(input.Schedules, input.Suggest))
	var f Function
	for i := range input.Functions {
		f = input.Functions[i]
		f.suggest = input.Suggest
		for _, check := range functionChecks {
			if issue, ok := check(&f, now); ok {
				issue.Function = f.Name
				issues = append(issues, issue)
			}
		}
	}
	issues = append(issues, findCrashedHelpers(input.HelperFailures, input.Suggest)...)
	issues = append(issues, findFullStore(input.FullStore, input.Suggest)...)
	issues = append(issues, findUnwatchedNamespaces(input.UnwatchedFunctions, input.Suggest)...)
	issues = append(issues, findStreamIssues(input.StreamProblems, input.Suggest)...)
	issues = append(issues, findReachedLimits(input.Limits, input.Suggest)...)
	slices.SortStableFunc(issues, func(a, b Issue) int { return cmp.Compare(sortRank(a), sortRank(b)) })
	return issues
}

// sortRank returns the issue's sort key. More severe issues have lower ranks.
func sortRank(issue Issue) int {
	if issue.Severity == Critical {
		return slices.Index(KindsBySeverity, issue.Kind)
	}
	return len(KindsBySeverity) + slices.Index(KindsBySeverity, issue.Kind)
}

// WorstByFunction returns the most severe issue of each function that has any. issues must be sorted most
// severe first, as Find returns them.
func WorstByFunction(issues []Issue) map[string]Issue {
	worst := map[string]Issue{}
	for _, issue := range slices.Backward(issues) {
		if issue.Function != "" {
			worst[issue.Function] = issue
		}
	}
	return worst
}
