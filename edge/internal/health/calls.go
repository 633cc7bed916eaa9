package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// RecentCallCount is the number of most recent calls from which the failure rate is computed.
	RecentCallCount = 20
	// RateWindow is the period over which the failure rate is computed for a busy function, one that finishes
	// more than busyCallCount calls in this period. The last RecentCallCount calls of such a function cover
	// only an instant, so a rate based on them would raise and clear the issue in quick succession.
	RateWindow = 4 * time.Second
	// busyCallCount is the number of calls per RateWindow above which a function counts as busy.
	busyCallCount = 2 * RecentCallCount
	// The issue about failing calls is cleared failureExpiry after the last failure. It is cleared sooner,
	// after recoveryDelay, if the function has restarted or recoverySuccessCount calls have succeeded since
	// that failure.
	failureExpiry        = time.Minute
	recoveryDelay        = 5 * time.Second
	recoverySuccessCount = 5
)

// Call is the outcome of a finished call.
type Call struct {
	FinishedAt time.Time
	Failed     bool
	Status     int // set if Failed; 0 means that there was no complete response
}

// RecentCalls summarizes the recent calls of a function, on one edge or several.
type RecentCalls struct {
	// Latest holds up to RecentCallCount calls per edge, each edge's oldest first.
	Latest                           []Call
	FinishedInWindow, FailedInWindow uint64 // counts of calls within the last RateWindow

	LastAttemptAt       time.Time     // when the last attempt of an async call ended
	PeakAttemptDuration time.Duration // longest recent successful attempt; decays over time
}

// Add merges the calls of another edge into c.
func (c *RecentCalls) Add(other RecentCalls) {
	c.Latest = append(c.Latest, other.Latest...)
	c.FinishedInWindow = c.FinishedInWindow + other.FinishedInWindow
	c.FailedInWindow = c.FailedInWindow + other.FailedInWindow
	c.LastAttemptAt, c.PeakAttemptDuration = latest(c.LastAttemptAt, other.LastAttemptAt), max(c.PeakAttemptDuration,
		other.PeakAttemptDuration)
}

func hasFailed(c Call) bool { return c.Failed }

// checkFailingCalls detects a function that fails more than a fifth of its calls.
func checkFailingCalls(f *Function, now time.Time) (Issue, bool) {
	c := f.RecentCalls
	if c.FailedInWindow == 0 && !slices.ContainsFunc(c.Latest, hasFailed) {
		return Issue{}, false
	}
	newestFirst := slices.SortedStableFunc(slices.Values(c.Latest), func(a, b Call) int {
		return a.FinishedAt.Compare(b.FinishedAt)
	})
	slices.Reverse(newestFirst)
	newestFailureIndex := slices.IndexFunc(newestFirst, hasFailed)
	issue := Issue{
		Kind:     CallsFailing,
		Severity: Critical,
		Reason:   "The calls ended with a 5xx status or without a response.",
		Remedy:   f.logsHint(),
	}
	if newestFailureIndex >= 0 {
		issue.Reason = newestFirst[newestFailureIndex].describeFailure() + formatDetail(" Details: ", f.NotReadyReason)
	}
	if c.FinishedInWindow > busyCallCount {
		// Scale to failures per RecentCallCount calls, rounded up.
		scaledFailures := (c.FailedInWindow*RecentCallCount + c.FinishedInWindow - 1) / c.FinishedInWindow
		issue.Text = fmt.Sprintf("%s is failing %d of every %d calls.", f.Name, scaledFailures, RecentCallCount)
		return issue, 5*c.FailedInWindow > c.FinishedInWindow
	}
	sampleSize, failureCount := min(len(newestFirst), RecentCallCount), 0
	for _, call := range newestFirst[:sampleSize] {
		if call.Failed {
			failureCount++
		}
	}
	if failureCount < 2 || 5*failureCount <= sampleSize { // a single failure is never an issue
		return Issue{}, false
	}
	expiry := failureExpiry
	if newestFailureIndex >= recoverySuccessCount ||
		(f.StartWasObserved && f.ReadySince.After(newestFirst[newestFailureIndex].FinishedAt)) {
		expiry = recoveryDelay
	}
	issue.Text = fmt.Sprintf("%s failed %d of its last %d calls.", f.Name, failureCount, sampleSize)
	return issue, !isOlderThan(newestFirst[newestFailureIndex].FinishedAt, expiry, now)
}

func (c Call) describeFailure() string {
	if c.Status == 0 {
		return "The last failed call got no complete response."
	}
	return fmt.Sprintf("The last failed call returned status %d.", c.Status)
}

// describeHangingSubscribers reports the functions that keep deliveries of events open. A handler may be meant to take
// long, so that is only worth a note until an edge refuses events.
func describeHangingSubscribers(in *Installation) (issues, notes []Issue) {
	deliveries, blocksEvents := map[string]int{}, map[string]bool{}
	for _, p := range in.Processes {
		for _, subscriber := range p.Status.GetHangingSubscribers() {
			name := subscriber.GetFunction()
			deliveries[name] += int(subscriber.GetDeliveries())
			blocksEvents[name] = blocksEvents[name] || subscriber.GetRefusesEvents()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(deliveries)) {
		issue := Issue{
			Kind:     SubscriberHangs,
			Severity: Note,
			Function: name,
			Text: fmt.Sprintf("%s has had %s open for more than 10s.", name,
				userinput.FormatCount(deliveries[name], "event")),
			Reason: "Publishers wait for it, and an edge refuses all events once too many are open.",
			Remedy: fmt.Sprintf("Run %s to see why its handler does not respond. Lower its DefaultPublish.HttpTimeout, "+
				"or use a stream for long work.", in.Suggest.Command("logs", name)),
		}
		if !blocksEvents[name] {
			notes = append(notes, issue)
			continue
		}
		issue.Severity = Warning
		issue.Reason = "In the last minute, an edge has refused events with 429, also those for other subscribers."
		issues = append(issues, issue)
	}
	return issues, notes
}
