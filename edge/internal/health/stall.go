package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Stall is the queue leader's account of a function that has due async calls and has completed none for a while.
type Stall struct {
	// Since is when that began, and ObservedAt when it was last known to hold. Both are zero if no call is due or
	// the function is paused.
	Since, ObservedAt time.Time
	Cause             string // such as wire.StallBusy
	AttemptTimeout    time.Duration
	LastError         string
}

// checkStalledQueue detects due async calls of which none completes within the attempt timeout, however many
// attempts are made.
func checkStalledQueue(f *Function, now time.Time) (Issue, bool) {
	if f.Stall.Since.IsZero() || f.GroupHolder != "" || f.StoppedBy != "" || f.AnnotationErrors != "" {
		return Issue{}, false
	}
	threshold := f.Stall.AttemptTimeout
	if f.ReadySince.IsZero() {
		if _, isSlow := checkSlowStart(f, now); isSlow || f.CrashMessage != "" {
			return Issue{}, false // reported with its own kind
		}
		threshold = max(threshold, stallThreshold) // a short timeout says nothing about the time to start or drain
	}
	// Before its start, the function may have been paused or waiting for its group.
	if !isOlderThan(latest(f.Stall.Since, f.StartingSince, f.ReadySince), threshold, f.Stall.ObservedAt) {
		return Issue{}, false
	}
	issue := f.describeStall(threshold)
	issue.StallCause = f.Stall.Cause
	return issue, true
}

// describeStall returns the issue of a function that has completed no async call for the given time.
func (f *Function) describeStall(duration time.Duration) Issue {
	var cause string
	remedy := fmt.Sprintf("Run %s to see the last result of each call. %s", f.command("calls"), f.logsHint())
	retryHint := fmt.Sprintf(" After fixing the cause, retry the calls with %s.", f.command("calls", "--retry"))
	switch f.Stall.Cause {
	case wire.StallBusy: // the last error has a delay that keeps changing
		cause = " The function responds that it is busy, with a status such as 429 or 503."
		remedy += retryHint
	case wire.StallFailing:
		cause = " The attempts fail." + formatDetail(" Last result: ", f.Stall.LastError)
		remedy += retryHint
	case wire.StallUnreachable:
		cause = " The calls cannot be sent to a replica." + formatDetail(" Last result: ", f.Stall.LastError)
		remedy = f.startHint()
	case wire.StallNoResponse:
		cause = " Earlier calls occupy all concurrency slots, and get no response."
		remedy = f.hangHint()
	case wire.StallNoCallback:
		cause = " Earlier calls are waiting for their callbacks."
		remedy = `Send a callback after each 202, or set "WaitForCallback": false in DefaultAsync of SlimFaas/Configuration.`
	case wire.StallIsolation:
		cause = " A replica is reserved for the retry of a call that was lost in a crash."
		remedy = "The other calls continue when that attempt has ended. " + remedy
	case wire.StallNoTable:
		cause = " The queue has not received the list of functions from a scaler."
		remedy = f.componentHint("scaler")
	case wire.StallNoEdge:
		cause = " No edge is delivering the calls."
		remedy = f.componentHint("edge")
	case wire.StallNoReplica:
		cause = cmp.Or(formatDetail(" Details: ", f.NotReadyReason), " No replica is ready.")
		if f.IsDraining {
			cause = " Its replicas are still draining."
		}
		remedy = f.startHint()
	}
	return Issue{
		Kind:     CallsStuck,
		Severity: Warning,
		Text:     "Calls to " + f.Name + " are stuck.",
		Remedy:   remedy,
		Reason:   fmt.Sprintf("No async call has finished for %s.%s", formatDuration(duration), cause),
	}
}

// componentHint returns the remedy for a stall that the edges or the scalers cause.
func (f *Function) componentHint(component string) string {
	return fmt.Sprintf("Run %s to see the %ss, and %s to see their errors.",
		f.suggest.Command("cluster", ""), component, f.suggest.Command("logs", "", component))
}
