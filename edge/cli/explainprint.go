package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// labeledRows is a table of labels and values, as `kubectl describe` prints it.
type labeledRows [][]string

// add appends a row for each value that is not empty. Only the first has the label.
func (rows *labeledRows) add(label string, values ...string) {
	label = "  " + label + ":"
	for _, value := range values {
		if value != "" {
			*rows = append(*rows, []string{label, value})
			label = ""
		}
	}
}

// print writes the state and a summary, then the problems with the commands to run next, and then the details.
// listing is the overview of this function alone; it has no functions if it could not be fetched.
func (result *explanation) print(out io.Writer, listing *overview, suggest wire.Suggester) error {
	var listed listedFunction
	functionURL := ""
	if len(listing.Functions) > 0 {
		listed = listing.Functions[0]
		functionURL = listing.functionURL(&listed)
	}
	if listed.Unreachable != "" {
		functionURL = "none, because " + listed.Unreachable
	}
	state := displayState(listed.State, listed.Paused, listed.Stopped)
	fmt.Fprintf(out, "%s %s: %s.\n", result.Function, result.describeState(state),
		printable.Escape(strings.TrimSuffix(result.describeCause(listed.State), ".")))
	summary := result.summaryRows(functionURL, result.describeNext(listed.State))
	problems, commands := result.problemRows(&listed, suggest)
	if len(problems) > 0 {
		problems.add("See also", commands...)
	} else {
		summary.add("See also", commands...)
	}
	for _, section := range []struct {
		title string
		rows  labeledRows
	}{
		{"", summary},
		{"\nProblems:\n", problems},
		{"\nDetails:\n", result.detailRows(listed.State)},
	} {
		if len(section.rows) == 0 {
			continue
		}
		fmt.Fprint(out, section.title)
		if err := PrintTable(out, section.rows); err != nil {
			return err
		}
	}
	return nil
}

// describeState completes a sentence that begins with the function's name. listedState is its state in `ls`.
func (result *explanation) describeState(listedState string) string {
	switch {
	case result.Pause != nil:
		return "is paused"
	case listedState == "Stopped":
		return "is stopped"
	case listedState == "Crashing":
		return "is crashing"
	case result.Replicas.Ready > 0:
		return "is awake"
	case len(result.Problems) > 0:
		return "is misconfigured"
	case result.Replicas.Draining > 0 && result.AwaitsOpenCalls:
		return "is draining"
	case result.Replicas.Requested > 0:
		return "is not ready"
	case result.Replicas.Draining > 0: // for example, until a callback arrives or an idle check passes
		return "is draining"
	}
	return "is asleep"
}

// describeCause says why the function is in its state. If it fails to start, that matters more than why it was
// woken.
func (result *explanation) describeCause(listedState string) string {
	if result.failsToStart(listedState) {
		return result.NotReadyReasons[0]
	}
	return cmp.Or(result.ReasonCode.Describe(result.Reason), "reason unknown")
}

// failsToStart reports whether the function should be awake, but is not ready for a known reason.
func (result *explanation) failsToStart(listedState string) bool {
	isDown := listedState == "Crashing" || (result.Replicas.Ready == 0 && result.Replicas.Requested > 0)
	return isDown && result.Pause == nil && len(result.NotReadyReasons) > 0
}

// describeNext says what happens to the function next.
func (result *explanation) describeNext(listedState string) string {
	next, minReplicas := result.WhatWouldChangeIt, result.Inputs.ReplicasMin
	if sleepsIn := formatSleepsIn(result.sleepsInMs(), 0); sleepsIn != "" {
		next = sleepsIn + " unless it is called"
		if result.IdleCheck != nil {
			next += " or busy"
		}
	}
	if result.ReasonCode == function.CodeIdle && minReplicas > 0 && result.Replicas.Requested <= minReplicas {
		next = "stays at its minimum of " + userinput.FormatCount(minReplicas, "replica")
	}
	if listedState == "Crashing" && result.Pause == nil {
		next = "is restarted after a delay; " + next
	}
	return next
}

func (result *explanation) summaryRows(functionURL, next string) (rows labeledRows) {
	rows.add("URL", functionURL)
	rows.add("Listens on", result.describePorts()...)
	rows.add("Command", result.Command)
	rows.add("Image", result.Images...)
	rows.add("Idle timeout", formatDuration(time.Duration(result.Inputs.IdleTimeoutSeconds)*time.Second))
	if check := result.IdleCheck; check != nil {
		rows.add("Idle check", check.Rule)
		rows.add("Last result", check.Results...)
	}
	rows.add("Min replicas", strconv.Itoa(result.Inputs.ReplicasMin))
	rows.add("Depends on", result.describeDependencies())
	rows.add("Wake group", result.Inputs.WakeGroup)
	rows.add("Wakes at", result.Inputs.WakeSchedule)
	rows.add("Scheduled", result.describeSchedules()...)
	rows.add("From Namespace", result.describeOrigins(function.FromNamespace)...)
	rows.add("From workload", result.describeOrigins(function.FromWorkload)...)
	rows.add("Next", next)
	rows.add("Last wake", describeActivity(result.LastWake))
	rows.add("Last call", describeActivity(result.LastCall), result.adviseOnLastCall())
	return rows
}

func describeActivity(activity *statusview.Activity) string {
	if activity == nil {
		return ""
	}
	return formatDuration(max(time.Duration(activity.AgoMs)*time.Millisecond, time.Second)) + " ago: " + activity.Text
}

// adviseOnLastCall says how to keep requests like the last one from waking the function, if they can.
func (result *explanation) adviseOnLastCall() string {
	call := result.LastCall
	ignoresCalls := result.Inputs.ReplicasMin > 0 || result.Pause != nil || result.ReasonCode == function.CodeStoppedByUser
	if call == nil || call.Kind != function.ActivityRequest || ignoresCalls {
		return ""
	}
	remedy := "a part of its user agent in " + function.AnnotationNoWakeUserAgents
	if call.UserAgent == "" {
		remedy = "its path in " + function.AnnotationNoWakePaths
	}
	return "to sleep despite such a caller, list " + remedy + "; it then gets 503 during a sleep"
}

// describeOrigins returns a line for each annotation that comes from one source.
func (result *explanation) describeOrigins(source string) (lines []string) {
	for _, origin := range result.Origins {
		if origin.From != source {
			continue
		}
		line := origin.Annotation + "=" + strings.Join(strings.Fields(origin.Value), " ")
		if origin.Skipped != "" {
			line += " is skipped: " + origin.Skipped
		}
		lines = append(lines, printable.Escape(line))
	}
	return lines
}

func (result *explanation) describeDependencies() string {
	names := slices.Clone(result.Inputs.DependsOn)
	for i, name := range names {
		if slices.Contains(result.Inputs.RememberedDependsOn, name) {
			names[i] += " (remembered from a replaced container)"
		}
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

func (result *explanation) problemRows(
	listed *listedFunction, suggest wire.Suggester,
) (rows labeledRows, commands []string) {
	// The first line of the output already says that a function fails to start, and why.
	isInFirstLine := result.failsToStart(listed.State)
	isStartIssue := listed.IssueKind == crashingIssueKind || listed.IssueKind == slowStartIssueKind
	if listed.IssueKind != deadLettersIssueKind && (!isInFirstLine || !isStartIssue) {
		rows.add("Health", listed.IssueText)
	}
	rows.add("Error", result.Problems...)
	if !isInFirstLine || len(result.NotReadyReasons) > 1 {
		rows.add("Not ready", result.NotReadyReasons...)
	}
	if start := result.LastFailedStart; start.Cause != "" && listed.State != "Crashing" {
		age := max(time.Since(time.UnixMilli(start.AtUnixMs)), time.Second)
		rows.add("Last start", fmt.Sprintf("failed %s ago (%s): %s", formatDuration(age), start.Cause, start.Detail))
	}
	rows.add("Warning", result.Warnings...)
	if len(result.NotReadyReasons) > 0 || (len(result.Problems) == 0 && listed.needsExplanation()) {
		commands = append(commands, suggest.Line("logs", result.Function))
	}
	if listed.DeadLetters > 0 {
		rows.add("Dead letters", userinput.FormatCount(listed.DeadLetters, "async call")+" failed permanently")
		commands = append(commands, suggest.Line("dead-letters ls", result.Function))
	}
	return rows, commands
}

func (result *explanation) detailRows(listedState string) (rows labeledRows) {
	activity := &result.Inputs
	rows.add("Replicas", formatLabeledCounts("desired", result.Replicas.Requested, "ready", result.Replicas.Ready,
		"starting", result.Replicas.Starting, "draining", result.Replicas.Draining))
	if result.failsToStart(listedState) && result.ReasonCode != function.CodeIdle {
		rows.add("Reason", result.ReasonCode.Describe(result.Reason))
	}
	rows.add("Scaled by", result.ScaledBy)
	if activity.Connections > 0 {
		rows.add("TCP connections", strconv.Itoa(activity.Connections))
	}
	streams, streamLabel := max(activity.Streams-activity.Connections, 0), "open streams or WebSockets"
	if streams == 1 {
		streamLabel = "open stream or WebSocket"
	}
	calls := formatLabeledCounts(
		"running", max(activity.InFlight-activity.Streams, 0)+activity.Deliveries,
		streamLabel, streams, "waiting for a replica", activity.Pending,
		"queued", int(activity.Queued), "retrying or delayed", int(activity.Delayed),
		"running until a callback", int(activity.AwaitingCallback),
	)
	// These counts leave out the calls that wait for the rate, which the row "Rate limit" has.
	if calls == "none" && result.RateLimit != "" && activity.NextAttemptInMs != nil {
		calls = "waiting for the rate limit"
	}
	rows.add("Open calls", calls)
	rows.add("Held open by", result.describeHolders())
	rows.add("Async calls", result.AsyncLimitNote)
	rows.add("Rate limit", result.RateLimit)
	rows.add("Ordering keys", result.OrderingKeys...)
	rows.add("Next attempt", result.describeNextAttempt())
	if activity.LastActiveAgoMs != nil {
		rows.add("Last active", formatDuration(time.Duration(*activity.LastActiveAgoMs)*time.Millisecond)+" ago")
	}
	result.addScalingRows(&rows)
	rows.add("Waiting for", strings.Join(result.WaitingFor, ", "))
	for _, cut := range slices.Backward(result.Cuts) {
		rows.add("Cut", formatDuration(time.Duration(cut.AgoMs)*time.Millisecond)+" ago: "+cut.Detail)
	}
	rows.add("Port", result.Port)
	return rows
}

// describeNextAttempt says when the next delayed call is due, or what a due one waits for.
func (result *explanation) describeNextAttempt() string {
	switch activity := &result.Inputs; {
	case activity.NextAttemptInMs == nil:
		return ""
	case result.ReasonCode == function.CodePaused:
		return "not while the function is paused"
	case *activity.NextAttemptInMs > 0:
		return "in " + formatDuration(time.Duration(*activity.NextAttemptInMs)*time.Millisecond)
	case result.Replicas.Ready == 0:
		return "due, but no replica is ready"
	case result.RateLimit != "":
		return "as soon as the rate limit and the concurrency limits allow"
	case activity.Running+activity.AwaitingCallback > 0:
		return "due, behind " + userinput.FormatCount(activity.Running+activity.AwaitingCallback, "call") +
			" in progress (concurrency is limited, and calls lost in a crash are retried one at a time)"
	case result.AsyncLimitNote != "":
		return "due, but the function has responded that it is busy"
	}
	return "due now"
}

// describeHolders names the clients with the oldest standing connections.
func (result *explanation) describeHolders() string {
	const maxNamed = 3
	var parts []string
	for i, holder := range result.Holders {
		if i == maxNamed {
			parts = append(parts, "and others (see --json)")
			break
		}
		parts = append(parts, fmt.Sprintf("%s (%s, for %s)", holder.Address,
			userinput.FormatCount(int(holder.Connections), "connection"),
			formatDuration(time.Duration(holder.OpenForMs)*time.Millisecond)))
	}
	return strings.Join(parts, ", ")
}

func (result *explanation) addScalingRows(rows *labeledRows) {
	scaling := result.Scaling
	if scaling == nil {
		return
	}
	if scaling.SuggestOnly {
		rows.add("Recommended", userinput.FormatCount(scaling.Replicas, "replica"))
	}
	for _, signal := range scaling.Signals {
		rows.add(signal.Name, signal.Formula, signal.UnknownReason)
	}
	for _, limit := range scaling.Limits {
		rows.add("Limit", limit.Name+": "+limit.Description)
	}
	const maxChangesShown = 3 // the output of --json includes all changes
	for _, change := range slices.Backward(scaling.Changes[max(len(scaling.Changes)-maxChangesShown, 0):]) {
		ago := formatDuration(time.Duration(change.AgoMs) * time.Millisecond)
		rows.add("Scaled", fmt.Sprintf("%s ago from %d to %d: %s", ago, change.From, change.To, change.Reason))
	}
}
