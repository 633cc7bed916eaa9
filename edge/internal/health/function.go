package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// A start is slow after twice its usual duration, but no sooner than startSlack past it. If no start has
	// been seen yet, the limit is firstStartLimit.
	startSlack      = 4 * time.Second
	firstStartLimit = 10 * time.Second
	// Waiting calls are stuck after stallThreshold without progress, or after callbackStallThreshold if
	// earlier calls are waiting for their callbacks.
	stallThreshold         = 10 * time.Second
	callbackStallThreshold = 5 * time.Minute
)

// Function is the state of a function across all edges and the queue. A zero time means that the condition
// does not hold.
type Function struct {
	Name     string
	Problems string // errors in its annotations
	Crash    string // the message about a replica that crashed and is not ready again
	Obstacle string // any other reason why replicas are not ready

	StartingSince time.Time     // the function should be awake, but no replica is ready
	UsualStart    time.Duration // 0 if no start has been seen
	ReadySince    time.Time
	StartSeen     bool // if false, the function may have been ready long before ReadySince

	Calls Calls

	PendingSince     time.Time // requests are waiting for a replica, and none has got one since
	DueSince         time.Time // when the oldest deliverable async call began to wait
	Running          uint64    // async calls in progress
	AwaitingCallback uint64    // async calls
	DeadLetters      uint64
}

var functionChecks = []func(*Function, time.Time) (Issue, bool){
	checkCrashing, checkInvalidAnnotations, checkFailingCalls, checkSlowStart, checkStuckCalls, checkDeadLetters,
}

func (f *Function) logsHint() string {
	return fmt.Sprintf("`slimfaas logs %s` shows what the function has printed.", f.Name)
}

func checkCrashing(f *Function, _ time.Time) (Issue, bool) {
	if f.Crash == "" {
		return Issue{}, false
	}
	issue := Issue{
		Kind: Crashing, Severity: Critical, Text: f.Name + " crashes.",
		Reason: quoteDetail("A replica failed: ", f.Crash), Remedy: f.logsHint(),
	}
	if !f.ReadySince.IsZero() {
		issue.Severity, issue.Text = Warning, "A replica of "+f.Name+" crashes."
	}
	return issue, true
}

func checkInvalidAnnotations(f *Function, _ time.Time) (Issue, bool) {
	if f.Problems == "" {
		return Issue{}, false
	}
	return Issue{
		Kind: Broken, Severity: Critical, Text: f.Name + " has a mistake in its annotations.",
		Reason: quoteDetail("", f.Problems),
		Remedy: fmt.Sprintf("Correct the annotations. `slimfaas explain %s` lists all mistakes.", f.Name),
	}, true
}

func checkSlowStart(f *Function, now time.Time) (Issue, bool) {
	limit := firstStartLimit
	if f.UsualStart > 0 {
		limit = f.UsualStart + max(f.UsualStart, startSlack)
	}
	if f.Crash != "" || f.Problems != "" || !isOlderThan(f.StartingSince, limit, now) {
		return Issue{}, false
	}
	issue := Issue{
		Kind: SlowStart, Severity: Warning, Text: f.Name + " takes long to start.",
		Reason: fmt.Sprintf("No replica is ready after %s.", formatDuration(limit)),
		Remedy: fmt.Sprintf("`slimfaas explain %s` says what is awaited. %s", f.Name, f.logsHint()),
	}
	if f.UsualStart > 0 {
		issue.Text = f.Name + " takes longer than usual to start."
		issue.Reason += fmt.Sprintf(" A start usually takes %s.", formatDuration(f.UsualStart))
	}
	if !f.PendingSince.IsZero() {
		issue.Severity, issue.Reason = Critical, "Callers wait. "+issue.Reason
	}
	issue.Reason += quoteDetail(" What is known: ", f.Obstacle)
	return issue, true
}

// checkStuckCalls detects waiting calls that make no progress. Calls that wait for a start are left to
// checkSlowStart, and a long queue that is moving is healthy.
func checkStuckCalls(f *Function, now time.Time) (Issue, bool) {
	if !f.StartingSince.IsZero() || f.Problems != "" {
		return Issue{}, false
	}
	limit := max(stallThreshold, 2*f.Calls.AttemptDuration)
	if f.AwaitingCallback > 0 {
		limit = max(limit, callbackStallThreshold)
	}
	issue := Issue{Kind: Stuck, Severity: Warning}
	switch {
	case !f.PendingSince.IsZero() && isOlderThan(latest(f.PendingSince, f.ReadySince), stallThreshold, now):
		issue.Severity, issue.Reason = Critical, fmt.Sprintf("No caller who waits has got a replica for %s.",
			formatDuration(stallThreshold))
	case !f.DueSince.IsZero() && isOlderThan(latest(f.DueSince, f.ReadySince, f.Calls.LastAttemptAt), limit, now):
		issue.Reason = fmt.Sprintf("No async call has ended for %s.", formatDuration(limit))
	default:
		return Issue{}, false
	}
	var cause string
	switch {
	case f.ReadySince.IsZero():
		cause = " Nobody starts a replica."
	case issue.Severity == Warning && f.AwaitingCallback > 0:
		cause = " Earlier calls wait for their callbacks."
	case issue.Severity == Warning && f.Running == 0:
		cause = " No edge delivers the calls."
	default:
		cause = " Earlier calls hold all places."
	}
	issue.Text = "Calls of " + f.Name + " wait and do not move."
	issue.Reason += cmp.Or(quoteDetail(" What is known: ", f.Obstacle), cause)
	issue.Remedy = fmt.Sprintf("`slimfaas explain %[1]s` says what runs. "+
		"`slimfaas restart %[1]s` replaces replicas that hang.", f.Name)
	return issue, true
}

func checkDeadLetters(f *Function, _ time.Time) (Issue, bool) {
	if f.DeadLetters == 0 {
		return Issue{}, false
	}
	calls := "calls"
	if f.DeadLetters == 1 {
		calls = "call"
	}
	return Issue{
		Kind: DeadLetters, Severity: Warning, deadLetters: f.DeadLetters,
		Text:   fmt.Sprintf("%d %s of %s failed for good.", f.DeadLetters, calls, f.Name),
		Reason: fmt.Sprintf("The queue keeps the %s.", calls),
		Remedy: fmt.Sprintf("`slimfaas dead-letters list %[1]s` says why. "+
			"`slimfaas dead-letters redrive %[1]s` sends the %[2]s again.", f.Name, calls),
	}, true
}

// isOlderThan reports whether since is set and lies more than limit before now.
func isOlderThan(since time.Time, limit time.Duration, now time.Time) bool {
	return !since.IsZero() && now.Sub(since) > limit
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
