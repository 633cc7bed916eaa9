package health

import (
	"fmt"
	"slices"
	"time"
)

const (
	// RecentCallCount is the number of most recent calls from which the failure rate is computed.
	RecentCallCount = 20
	// RateWindow replaces RecentCallCount for a function that finishes more than busyThreshold calls in this
	// time. The last 20 calls of a busy function cover only an instant on one edge, so the issue would flap.
	RateWindow    = 4 * time.Second
	busyThreshold = 2 * RecentCallCount
	// The issue clears failureExpiry after the last failure. It clears after only recoveryDelay if the
	// function has been restarted since, or recoverySuccesses calls have succeeded.
	failureExpiry     = time.Minute
	recoveryDelay     = 5 * time.Second
	recoverySuccesses = 5
)

// Call is the outcome of a finished call.
type Call struct {
	At     time.Time
	Failed bool
	Status int // set if Failed; 0 means that there was no complete response
}

// Calls summarizes the recent calls of a function, on one edge or several.
type Calls struct {
	Last          []Call // up to RecentCallCount per edge, each edge's oldest first
	Ended, Failed uint64 // within RateWindow

	LastAttemptAt   time.Time     // when the last attempt of an async call ended
	AttemptDuration time.Duration // how long the slower successful attempts take
}

// Add merges the calls of another edge into c.
func (c *Calls) Add(other Calls) {
	c.Last = append(c.Last, other.Last...)
	c.Ended, c.Failed = c.Ended+other.Ended, c.Failed+other.Failed
	c.LastAttemptAt, c.AttemptDuration = latest(c.LastAttemptAt, other.LastAttemptAt), max(c.AttemptDuration,
		other.AttemptDuration)
}

func hasFailed(c Call) bool { return c.Failed }

// checkFailingCalls detects a function that fails more than a fifth of its calls.
func checkFailingCalls(f *Function, now time.Time) (Issue, bool) {
	c := f.Calls
	if c.Failed == 0 && !slices.ContainsFunc(c.Last, hasFailed) {
		return Issue{}, false
	}
	last := slices.SortedStableFunc(slices.Values(c.Last), func(a, b Call) int { return a.At.Compare(b.At) })
	slices.Reverse(last)
	newest := slices.IndexFunc(last, hasFailed)
	issue := Issue{
		Kind: Failing, Severity: Critical, Reason: "The calls got a status from 500 on, or no answer.", Remedy: f.logsHint(),
	}
	if newest >= 0 {
		issue.Reason = last[newest].describeFailure() + quoteDetail(" What is known: ", f.Obstacle)
	}
	if c.Ended > busyThreshold {
		share := (c.Failed*RecentCallCount + c.Ended - 1) / c.Ended // rounded up
		issue.Text = fmt.Sprintf("%s fails %d of every %d calls.", f.Name, share, RecentCallCount)
		return issue, 5*c.Failed > c.Ended
	}
	considered, failed := min(len(last), RecentCallCount), 0
	for _, call := range last[:considered] {
		if call.Failed {
			failed++
		}
	}
	if failed < 2 || 5*failed <= considered { // a single failure is never an issue
		return Issue{}, false
	}
	expiry := failureExpiry
	if newest >= recoverySuccesses || f.StartSeen && f.ReadySince.After(last[newest].At) {
		expiry = recoveryDelay
	}
	issue.Text = fmt.Sprintf("%s fails %d of its last %d calls.", f.Name, failed, considered)
	return issue, !isOlderThan(last[newest].At, expiry, now)
}

func (c Call) describeFailure() string {
	if c.Status == 0 {
		return "The last call that failed got no whole answer."
	}
	return fmt.Sprintf("The last call that failed got the status %d.", c.Status)
}
