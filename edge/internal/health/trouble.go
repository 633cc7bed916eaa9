// Package health is the one rule that says what is not well: facts and the time go in, and sentences come out. The
// live page, the command and the metrics all show what this rule finds.
package health

import (
	"cmp"
	"slices"
	"time"
)

// Kind of a trouble. The words are values of a metric's label, so they stay.
type Kind string

// The kinds; docs/observability.md says when each begins and ends.
const (
	NoTable     Kind = "no-table"
	NoLeader    Kind = "no-leader"
	NoScaler    Kind = "no-scaler"
	Crashing    Kind = "crashing"
	Broken      Kind = "broken"
	Failing     Kind = "failing"
	SlowStart   Kind = "slow-start"
	Stuck       Kind = "stuck"
	NodeAway    Kind = "node-away"
	ClockSkew   Kind = "clock-skew"
	Schedule    Kind = "schedule"
	DeadLetters Kind = "dead-letters"
	StoreFull   Kind = "store-full"
	Unwatched   Kind = "unwatched"
)

// Kinds are all kinds, the worst first. A cause stands before what follows from it.
var Kinds = []Kind{
	NoTable, NoLeader, NoScaler, Crashing, Broken, Failing, SlowStart, Stuck, NodeAway, ClockSkew, Schedule, DeadLetters,
	StoreFull, Unwatched,
}

// Tone says how bad a trouble is.
type Tone string

// The tones.
const (
	Bad  Tone = "bad" // callers notice the trouble
	Warn Tone = "warn"
)

// Trouble is one thing that is not well. No sentence counts seconds, or a screen reader would read it again and again.
type Trouble struct {
	Kind     Kind   `json:"Kind"`
	Tone     Tone   `json:"Tone"`
	Function string `json:"Function,omitempty"`
	Job      string `json:"Job,omitempty"`
	// Text says what is wrong, Why gives the reason, and Do says what a person can do. All are whole sentences.
	Text string `json:"Text"`
	Why  string `json:"Why"`
	Do   string `json:"Do"`

	calls uint64 // that failed for good
}

// Facts are what the rule judges. What nobody knows is left out: the zero Facts are well.
type Facts struct {
	NoTable, NoLeader, NoScaler bool

	Nodes     []Node
	Schedules []LateSchedule
	Functions []Function
	FullStore *FullStore // nil: the data store has capacity
	Unwatched []string   // functions whose calls wait for a namespace that is not watched
}

// Find all troubles, the worst first. A function or a job has at most one trouble of each kind.
func Find(facts Facts, now time.Time) []Trouble {
	found := slices.Concat(ofPrograms(facts), ofNodes(facts.Nodes), findClockSkew(facts.Nodes), ofSchedules(facts.Schedules))
	for i := range facts.Functions {
		f := &facts.Functions[i]
		for _, judge := range ofFunction {
			if t, is := judge(f, now); is {
				t.Function = f.Name
				found = append(found, t)
			}
		}
	}
	found = append(found, findFullStore(facts.FullStore)...)
	found = append(found, findUnwatched(facts.Unwatched)...)
	slices.SortStableFunc(found, func(a, b Trouble) int { return cmp.Compare(a.rank(), b.rank()) })
	return found
}

func (t Trouble) rank() int {
	if t.Tone == Bad {
		return slices.Index(Kinds, t.Kind)
	}
	return len(Kinds) + slices.Index(Kinds, t.Kind)
}

// Worst is the worst trouble of each function that has one, of those that Find has found.
func Worst(found []Trouble) map[string]Trouble {
	worst := map[string]Trouble{}
	for _, t := range slices.Backward(found) {
		if t.Function != "" {
			worst[t.Function] = t
		}
	}
	return worst
}
