package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// A start is slow once it exceeds its typical duration by that duration again, or by minStartOverrun if
	// that is more. If the typical duration is not known yet, a start is slow after firstStartThreshold.
	minStartOverrun     = 4 * time.Second
	firstStartThreshold = 10 * time.Second
	// Waiting calls are stuck after stallThreshold without progress. The longer callbackStallThreshold
	// applies if earlier async calls have got a 202 response, and keep their slots until the function reports
	// their result by callback.
	stallThreshold         = 10 * time.Second
	callbackStallThreshold = 5 * time.Minute
	// turnStallThreshold applies while another member holds the function's exclusive group.
	turnStallThreshold = 10 * time.Minute
	// stopStallThreshold applies while a manual stop keeps the function from starting, as during a backup.
	stopStallThreshold = 10 * time.Minute
	// drainStallThreshold applies while calls wait for a drain. It is twice the default of SCALER_DRAIN_TIMEOUT.
	drainStallThreshold = 10 * time.Minute
)

// Function is the state of a function across all edges and the queue. Each time field gives the moment when a
// condition began, and is zero if that condition is not true now.
type Function struct {
	Name             string
	AnnotationErrors string // empty if the annotations are valid
	CrashMessage     string // why a replica crashed; empty if none did, or it is ready again
	StartTimedOut    bool   // CrashMessage describes a replica that was stopped because it never became ready
	NotReadyReason   string // any other reason why replicas are not ready

	StartingSince    time.Time     // the function should be awake, but no replica is ready
	TypicalStartTime time.Duration // 0 if no start has been seen
	// ReadySince is the time since which at least one replica has been ready.
	ReadySince       time.Time
	StartWasObserved bool // if false, the function may have been ready long before ReadySince
	IsDraining       bool // at least one replica is draining
	// LongestDrain is the limit of the drain that calls wait for, or zero. They are not stuck before it has passed.
	LongestDrain time.Duration

	RecentCalls RecentCalls

	// A restart is refused if another controller sets the replica count, or if the function must not be scaled down.
	IsScaledExternally bool
	CannotScaleDown    bool

	// StoppedBy names the function whose manual stop keeps this one from starting: itself or a dependency.
	StoppedBy string

	WaitsForDependency bool
	// DependencyIsStarting means that the calls are meant to wait. A slow or crashing dependency has its own issue.
	DependencyIsStarting bool

	GroupHolder       string    // the member of an exclusive group for which the function waits, or empty
	PendingSince      time.Time // requests wait for a replica, and none has obtained one since this time
	OldestAsyncDueAt  time.Time // when the oldest deliverable async call began to wait
	RunningAsyncCalls uint64    // async calls in progress
	AwaitingCallback  uint64    // async calls whose result the function has yet to report
	DeadLetters       uint64    // async calls that failed permanently and are still stored
	FailingWebhooks   uint64    // webhooks that have failed as often as a dead letter, and are still retried

	Stall       Stall
	BlockedKeys []*wire.BlockedKey

	suggest wire.Suggester // set by Find
}

// functionChecks are the checks that run for every function. Each returns an issue, and whether the function
// has that issue now.
var functionChecks = []func(*Function, time.Time) (Issue, bool){
	checkCrashing, checkInvalidAnnotations, checkFailingCalls, checkSlowStart, checkStuckCalls, checkDeadLetters,
	checkBlockedKey,
}

// command formats a command about the function for a remedy.
func (f *Function) command(verb string, args ...string) string {
	return f.suggest.Command(verb, f.Name, args...)
}

// logsHint returns a remedy that points the operator to the function's logs.
func (f *Function) logsHint() string {
	return fmt.Sprintf("Run %s to see the function's output.", f.command("logs"))
}

// startHint returns the remedy for a function that does not become ready.
func (f *Function) startHint() string {
	return fmt.Sprintf("Run %s to see what it is waiting for, and %s to see its output.",
		f.command("explain"), f.command("logs"))
}

// hangHint returns the remedy for a function whose calls do not end.
func (f *Function) hangHint() string {
	if f.IsScaledExternally && f.ReadySince.IsZero() {
		return fmt.Sprintf("SlimFaas does not start this function. Run %s to see what does.", f.command("explain"))
	}
	if f.IsScaledExternally || f.CannotScaleDown {
		return fmt.Sprintf("Run %s to see what is in progress. If the replicas hang, restart them where they run.",
			f.command("explain"))
	}
	return fmt.Sprintf("Run %s to see what is in progress. If the replicas hang, replace them with %s, "+
		"which aborts their calls.", f.command("explain"), f.command("restart", "--force"))
}

func checkCrashing(f *Function, _ time.Time) (Issue, bool) {
	if f.CrashMessage == "" {
		return Issue{}, false
	}
	if f.StartTimedOut {
		return describeStartTimeout(f), true
	}
	issue := Issue{
		Kind:     Crashing,
		Severity: Critical,
		Text:     f.Name + " is crashing.",
		Reason:   formatDetail("A replica failed: ", f.CrashMessage),
		Remedy:   f.logsHint(),
	}
	if !f.ReadySince.IsZero() {
		issue.Severity = Warning
		issue.Text = "A replica of " + f.Name + " is crashing."
	}
	return issue, true
}

// describeStartTimeout returns the issue of a function whose replica keeps running without becoming ready. It
// has the kind Crashing, on which alerts rely, but its text does not claim a crash.
func describeStartTimeout(f *Function) Issue {
	issue := Issue{
		Kind:          Crashing,
		Severity:      Critical,
		Text:          f.Name + " fails to start.",
		StartTimedOut: true,
		Reason:        formatDetail("Its ", f.CrashMessage),
		Remedy:        f.startHint(),
	}
	if !f.ReadySince.IsZero() {
		issue.Severity = Warning
		issue.Text = "A replica of " + f.Name + " fails to start."
	}
	return issue
}

func checkInvalidAnnotations(f *Function, _ time.Time) (Issue, bool) {
	if f.AnnotationErrors == "" {
		return Issue{}, false
	}
	return Issue{
		Kind:     InvalidAnnotations,
		Severity: Critical,
		Text:     f.Name + " has an invalid configuration.",
		Reason:   formatDetail("", f.AnnotationErrors),
		Remedy:   fmt.Sprintf("Correct it. Run %s to list all errors.", f.command("explain")),
	}, true
}

func checkSlowStart(f *Function, now time.Time) (Issue, bool) {
	threshold := firstStartThreshold
	if f.TypicalStartTime > 0 {
		threshold = f.TypicalStartTime + max(f.TypicalStartTime, minStartOverrun)
	}
	if f.CrashMessage != "" || f.AnnotationErrors != "" || !isOlderThan(f.StartingSince, threshold, now) {
		return Issue{}, false
	}
	issue := Issue{
		Kind:     SlowStart,
		Severity: Warning,
		Text:     f.Name + " is not ready.",
		Reason: cmp.Or(formatDetail("Cause: ", f.NotReadyReason),
			fmt.Sprintf("It has been starting for more than %s.", formatDuration(threshold))),
		Remedy: f.startHint(),
	}
	if f.TypicalStartTime > 0 {
		issue.Text = f.Name + " is taking longer than usual to start."
		issue.Reason += fmt.Sprintf(" A cold start usually takes %s.", formatDuration(f.TypicalStartTime))
	}
	if !f.PendingSince.IsZero() {
		issue.Severity = Critical
		issue.Reason = issue.Reason + " Requests are waiting."
	}
	return issue, true
}

// checkStuckCalls detects waiting calls that make no progress.
func checkStuckCalls(f *Function, now time.Time) (Issue, bool) {
	if f.DependencyIsStarting {
		return Issue{}, false
	}
	issue, isStuck := checkNoAttempts(f, now)
	stalled, isStalled := checkStalledQueue(f, now)
	if isStalled && issue.Severity != Critical {
		return stalled, true
	}
	issue.StallCause = stalled.StallCause
	return issue, isStuck
}

// checkNoAttempts detects waiting calls that do not reach a replica. It ignores a function that is starting, which
// checkSlowStart covers. A long queue is not an issue as long as calls keep finishing.
func checkNoAttempts(f *Function, now time.Time) (Issue, bool) {
	if !f.StartingSince.IsZero() || f.AnnotationErrors != "" {
		return Issue{}, false
	}
	if f.StoppedBy != "" {
		return checkLongWaitForStart(f, now)
	}
	if f.GroupHolder != "" {
		return checkLongWaitForTurn(f, now)
	}
	if f.IsDraining && f.ReadySince.IsZero() {
		return checkLongWaitForDrain(f, now)
	}
	threshold := max(stallThreshold, 2*f.RecentCalls.PeakAttemptDuration)
	if f.AwaitingCallback > 0 {
		threshold = max(threshold, callbackStallThreshold)
	}
	issue := Issue{Kind: CallsStuck, Severity: Warning}
	switch {
	case !f.PendingSince.IsZero() && isOlderThan(latest(f.PendingSince, f.ReadySince), stallThreshold, now):
		issue.Severity, issue.Reason = Critical, fmt.Sprintf("No waiting request has reached a replica for %s.",
			formatDuration(stallThreshold))
	case !f.OldestAsyncDueAt.IsZero() &&
		isOlderThan(latest(f.OldestAsyncDueAt, f.ReadySince, f.RecentCalls.LastAttemptAt), threshold, now):
		if f.Stall.Cause != "" && !f.ReadySince.IsZero() {
			return f.describeStall(threshold), true
		}
		issue.Reason = fmt.Sprintf("No async call has finished for %s.", formatDuration(threshold))
	default:
		return Issue{}, false
	}
	var cause string
	switch {
	case f.ReadySince.IsZero():
		cause = " No replica is being started."
	case issue.Severity == Warning && f.AwaitingCallback > 0:
		cause = " Earlier calls are waiting for their callbacks."
	case issue.Severity == Warning && f.RunningAsyncCalls == 0:
		cause = " No edge is delivering the calls."
	default:
		cause = " Earlier calls occupy all concurrency slots."
	}
	issue.Text = "Calls to " + f.Name + " are stuck."
	issue.Reason += cmp.Or(formatDetail(" Details: ", f.NotReadyReason), cause)
	issue.Remedy = f.hangHint()
	if f.WaitsForDependency { // a restart would not help
		issue.Remedy = f.startHint()
	}
	return issue, true
}

// checkLongWaitForTurn replaces checkNoAttempts for a function whose calls are meant to wait for a while.
func checkLongWaitForTurn(f *Function, now time.Time) (Issue, bool) {
	threshold := max(turnStallThreshold, f.LongestDrain)
	if !f.hasStalledFor(threshold, now) {
		return Issue{}, false
	}
	return Issue{
		Kind:     CallsStuck,
		Severity: Warning,
		Text:     "Calls to " + f.Name + " are stuck.",
		Reason: fmt.Sprintf("They have waited more than %s for their turn in an exclusive group, which %s holds.",
			formatDuration(threshold), f.GroupHolder),
		Remedy: fmt.Sprintf("Run %s to see why it keeps running.", f.suggest.Command("explain", f.GroupHolder)),
	}, true
}

// checkLongWaitForStart replaces checkNoAttempts while a manual stop keeps the function from starting.
func checkLongWaitForStart(f *Function, now time.Time) (Issue, bool) {
	if !f.hasStalledFor(stopStallThreshold, now) {
		return Issue{}, false
	}
	return Issue{
		Kind:     CallsStuck,
		Severity: Warning,
		Text:     "Calls to " + f.Name + " are stuck.",
		Reason: fmt.Sprintf("They have waited more than %s, because %s was stopped manually.",
			formatDuration(stopStallThreshold), f.StoppedBy),
		Remedy: "Start it with " + function.HowToStartStopped + ".",
	}, true
}

// checkLongWaitForDrain replaces checkNoAttempts while new calls wait for the last replicas to finish their work.
func checkLongWaitForDrain(f *Function, now time.Time) (Issue, bool) {
	threshold := max(drainStallThreshold, f.LongestDrain)
	if !f.hasStalledFor(threshold, now) {
		return Issue{}, false
	}
	return Issue{
		Kind:     CallsStuck,
		Severity: Warning,
		Text:     "Calls to " + f.Name + " are stuck.",
		Reason: fmt.Sprintf("They have waited more than %s, and its replicas are still draining.",
			formatDuration(threshold)),
		Remedy: fmt.Sprintf("Run %s to see what the drain is waiting for.", f.command("explain")),
	}, true
}

// hasStalledFor reports whether sync or async calls have waited without progress for more than threshold.
func (f *Function) hasStalledFor(threshold time.Duration, now time.Time) bool {
	asyncIsStuck := !f.OldestAsyncDueAt.IsZero() &&
		isOlderThan(latest(f.OldestAsyncDueAt, f.RecentCalls.LastAttemptAt), threshold, now)
	return asyncIsStuck || isOlderThan(f.PendingSince, threshold, now)
}

// checkDeadLetters also reports webhooks, from the failure at which other calls are dead letters. They have the same
// kind, so that whoever watches it learns of an outage as early.
func checkDeadLetters(f *Function, _ time.Time) (Issue, bool) {
	if f.DeadLetters+f.FailingWebhooks == 0 {
		return Issue{}, false
	}
	webhooks := fmt.Sprintf("%s to %s failed at least four times.",
		userinput.FormatCount(int(f.FailingWebhooks), "webhook"), f.Name)
	if f.DeadLetters == 0 {
		return Issue{
			Kind:     DeadLetters,
			Severity: Warning,
			Text:     webhooks,
			Reason:   "A webhook is retried for 31 hours, and then becomes a dead letter.",
			Remedy: fmt.Sprintf("Find the cause with %s and %s. After fixing it, retry at once with %s.",
				f.command("calls"), f.command("logs"), f.command("calls", "--retry")),
		}, true
	}
	noun, keptAs := "calls", "them as dead letters"
	if f.DeadLetters == 1 {
		noun = "call"
		keptAs = "it as a dead letter"
	}
	issue := Issue{
		Kind:            DeadLetters,
		Severity:        Warning,
		DeadLetterCount: f.DeadLetters,
		Text:            fmt.Sprintf("%d async %s to %s failed permanently.", f.DeadLetters, noun, f.Name),
		Reason:          fmt.Sprintf("The queue keeps %s.", keptAs),
		Remedy: fmt.Sprintf("Find the cause with %s and %s. After fixing it, retry the %s with %s.",
			f.command("dead-letters ls"), f.command("logs"), noun, f.command("dead-letters redrive")),
	}
	if f.FailingWebhooks > 0 {
		issue.Reason += " Still being retried: " + webhooks
	}
	return issue, true
}

// isOlderThan reports whether t is not zero and lies more than threshold before now.
func isOlderThan(t time.Time, threshold time.Duration, now time.Time) bool {
	return !t.IsZero() && now.Sub(t) > threshold
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
