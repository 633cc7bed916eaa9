package health

import (
	"fmt"
	"slices"
	"time"
)

const (
	// LastCalls is how many calls of a function are judged.
	LastCalls = 20
	// Lately is the time of which all calls are judged, where they are more than busy. The last 20 calls of a busy
	// function are those of an instant on one edge, and the trouble would come and go by chance.
	Lately = 4 * time.Second
	busy   = 2 * LastCalls
	// The trouble ends forgottenAfter the last failure. It ends mendedAfter that failure if the function was started
	// anew since, or mendedBy calls have succeeded.
	forgottenAfter = time.Minute
	mendedAfter    = 5 * time.Second
	mendedBy       = 5
)

// Call is a call that has ended.
type Call struct {
	At     time.Time
	Failed bool
	Status int // of a call that failed; 0: there was no whole answer
}

// Calls says how the calls of a function have ended, on one edge or on several.
type Calls struct {
	Last          []Call // at most LastCalls of each edge, the oldest of an edge first
	Ended, Failed uint64 // Lately

	Attempted    time.Time     // when the last attempt of an async call ended
	AttemptTakes time.Duration // what the longer attempts take that succeed
}

// Add the calls of another edge.
func (c *Calls) Add(other Calls) {
	c.Last = append(c.Last, other.Last...)
	c.Ended, c.Failed = c.Ended+other.Ended, c.Failed+other.Failed
	c.Attempted, c.AttemptTakes = latest(c.Attempted, other.Attempted), max(c.AttemptTakes, other.AttemptTakes)
}

func hasFailed(c Call) bool { return c.Failed }

func failing(f *Function, now time.Time) (Trouble, bool) {
	c := f.Calls
	if c.Failed == 0 && !slices.ContainsFunc(c.Last, hasFailed) {
		return Trouble{}, false
	}
	last := slices.SortedStableFunc(slices.Values(c.Last), func(a, b Call) int { return a.At.Compare(b.At) })
	slices.Reverse(last)
	newest := slices.IndexFunc(last, hasFailed)
	t := Trouble{Kind: Failing, Tone: Bad, Why: "The calls got a status from 500 on, or no answer.", Do: f.readLogs()}
	if newest >= 0 {
		t.Why = last[newest].why() + quoting(" What is known: ", f.Obstacle)
	}
	if c.Ended > busy {
		share := (c.Failed*LastCalls + c.Ended - 1) / c.Ended // rounded up
		t.Text = fmt.Sprintf("%s fails %d of every %d calls.", f.Name, share, LastCalls)
		return t, 5*c.Failed > c.Ended
	}
	judged, failed := min(len(last), LastCalls), 0
	for _, call := range last[:judged] {
		if call.Failed {
			failed++
		}
	}
	if failed < 2 || 5*failed <= judged { // one failure is chance, however few the calls are
		return Trouble{}, false
	}
	lasts := forgottenAfter
	if newest >= mendedBy || f.StartSeen && f.ReadySince.After(last[newest].At) {
		lasts = mendedAfter
	}
	t.Text = fmt.Sprintf("%s fails %d of its last %d calls.", f.Name, failed, judged)
	return t, !over(last[newest].At, lasts, now)
}

func (c Call) why() string {
	if c.Status == 0 {
		return "The last call that failed got no whole answer."
	}
	return fmt.Sprintf("The last call that failed got the status %d.", c.Status)
}
