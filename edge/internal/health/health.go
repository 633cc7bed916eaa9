// Package health detects health issues, such as a crashing function or a queue without a leader. Find is a
// pure function from the observed state and the time to a list of issues, each with a description and a
// remedy. The dashboard, the CLI and the metrics all show its results.
package health

import (
	"cmp"
	"slices"
	"time"
)

// Kind identifies a type of issue. The values appear as metric labels, so they must not change.
type Kind string

// The kinds of issue. docs/observability.md describes when each is raised and cleared.
const (
	NoTable     Kind = "no-table"
	NoLeader    Kind = "no-leader"
	NoScaler    Kind = "no-scaler"
	Crashing    Kind = "crashing"
	Broken      Kind = "broken"
	Failing     Kind = "failing"
	SlowStart   Kind = "slow-start"
	Stuck       Kind = "stuck"
	NodeDown    Kind = "node-away"
	ClockSkew   Kind = "clock-skew"
	Schedule    Kind = "schedule"
	DeadLetters Kind = "dead-letters"
	StoreFull   Kind = "store-full"
	Unwatched   Kind = "unwatched"
)

// Kinds lists all kinds, most severe first. A cause comes before its consequences.
var Kinds = []Kind{
	NoTable, NoLeader, NoScaler, Crashing, Broken, Failing, SlowStart, Stuck, NodeDown, ClockSkew, Schedule, DeadLetters,
	StoreFull, Unwatched,
}

// Severity is how serious an issue is.
type Severity string

// The severities.
const (
	Critical Severity = "bad" // callers are affected
	Warning  Severity = "warn"
)

// Issue is one health problem. Its texts contain no running timers, because a screen reader would announce
// every change.
type Issue struct {
	Kind     Kind     `json:"Kind"`
	Severity Severity `json:"Tone"`
	Function string   `json:"Function,omitempty"`
	Job      string   `json:"Job,omitempty"`
	// Text describes the problem, Reason its cause, and Remedy what an operator can do. All are complete
	// sentences.
	Text   string `json:"Text"`
	Reason string `json:"Why"`
	Remedy string `json:"Do"`

	deadLetters uint64 // the count, for the kind DeadLetters
}

// Input is the observed state that Find examines. Unknown values are left zero, and the zero Input is
// healthy.
type Input struct {
	// The edge has no function table, the queue has no leader, or no scaler is leading.
	NoTable, NoLeader, NoScaler bool

	Nodes     []Node
	Schedules []LateSchedule
	Functions []Function
	FullStore *FullStore // nil if the data store has capacity
	Unwatched []string   // functions whose calls wait for a namespace that is not watched
}

// Find returns all issues, most severe first. A function or job has at most one issue of each kind.
func Find(input Input, now time.Time) []Issue {
	found := slices.Concat(findMissingComponents(input), findDownNodes(input.Nodes), findClockSkew(input.Nodes),
		findFailingSchedules(input.Schedules))
	for i := range input.Functions {
		f := &input.Functions[i]
		for _, check := range functionChecks {
			if issue, ok := check(f, now); ok {
				issue.Function = f.Name
				found = append(found, issue)
			}
		}
	}
	found = append(found, findFullStore(input.FullStore)...)
	found = append(found, findUnwatched(input.Unwatched)...)
	slices.SortStableFunc(found, func(a, b Issue) int { return cmp.Compare(a.rank(), b.rank()) })
	return found
}

func (issue Issue) rank() int {
	if issue.Severity == Critical {
		return slices.Index(Kinds, issue.Kind)
	}
	return len(Kinds) + slices.Index(Kinds, issue.Kind)
}

// WorstByFunction returns the most severe issue of each function that has any. found must be in the order of
// Find.
func WorstByFunction(found []Issue) map[string]Issue {
	worst := map[string]Issue{}
	for _, issue := range slices.Backward(found) {
		if issue.Function != "" {
			worst[issue.Function] = issue
		}
	}
	return worst
}
