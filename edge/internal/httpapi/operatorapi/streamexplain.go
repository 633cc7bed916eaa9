package operatorapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addStreamWarnings adds what the queue knows about a function's streams to the Warnings of the scaler's explanation.
func (o Routes) addStreamWarnings(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	name := f.Name()
	isDeclared := len(f.Spec().SubscribeStreams) > 0
	if !isDeclared && !mayHaveFullWindow(&e.Inputs) { // an operator can subscribe any function
		return
	}
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	all, err := o.Queue.ListStreams(ctx)
	if err == nil && f.Record().HasStreamList() {
		e.Warnings = append(e.Warnings, describeStreamConflicts(name, f.Spec().SubscribeStreams, all)...)
	}
	e.Warnings = append(e.Warnings, describeFullWindows(name, all, o.api.Projects.Suggester())...)
}

// mayHaveFullWindow reports whether the function has more unfinished calls than the window of a stream holds.
func mayHaveFullWindow(calls *statusview.DecisionInputs) bool {
	return calls.Running+calls.AwaitingCallback+calls.Delayed > streams.WindowSize
}

// describeFullWindows returns a line for each stream whose next messages cannot start for the named function.
func describeFullWindows(name string, all []streams.Stream, suggest wire.Suggester) (lines []string) {
	for i := range all {
		for _, s := range all[i].Functions {
			if s.Function == name && s.BlockedCount > 0 {
				lines = append(lines, fmt.Sprintf("the window of stream %s is full: %d messages are unfinished, of which %d "+
					"wait for a retry and %d for a callback, so the next %d cannot start; %s lists them",
					all[i].Name, s.PendingCount-s.FailedCount, s.RetryScheduledCount, s.WaitingForCallbackCount, s.BlockedCount,
					suggest.Command("calls", name)))
			}
		}
	}
	return lines
}

// findDeclaredStream returns the index of the stream that a short name means to the named function, or -1.
func findDeclaredStream(name, shortName string, all []streams.Stream) int {
	listsFunction := func(s streams.Stream) bool {
		if listed, _, _ := streams.SplitName(s.Name); listed != shortName {
			return false
		}
		return slices.ContainsFunc(s.Functions, func(sub streams.Subscription) bool { return sub.Function == name }) ||
			slices.ContainsFunc(s.Refused, func(r streams.Refusal) bool { return r.Function == name })
	}
	if i := slices.IndexFunc(all, listsFunction); i >= 0 {
		return i
	}
	return slices.IndexFunc(all, func(s streams.Stream) bool { return s.Name == shortName })
}

// describeStreamConflicts returns a line for each stream that refuses the named function, or whose retention is not the
// one that the function asks for.
func describeStreamConflicts(name string, wanted []function.StreamSubscription, all []streams.Stream) (lines []string) {
	for _, want := range wanted {
		i := findDeclaredStream(name, want.Name, all)
		if i < 0 {
			lines = append(lines, "stream "+want.Name+" has not been created; if this lasts, QUEUE_MAX_STREAMS is reached")
			continue
		}
		stream := &all[i]
		if j := slices.IndexFunc(stream.Refused, func(r streams.Refusal) bool { return r.Function == name }); j >= 0 {
			lines = append(lines, "not subscribed to stream "+want.Name+": "+stream.Refused[j].Reason)
			continue
		}
		const format = "the subscribers of stream %s disagree about %s, so the largest value applies: %v instead of %v"
		if stream.MaxAgeSeconds > int64(want.MaxAgeSeconds) {
			lines = append(lines, fmt.Sprintf(format, want.Name, function.AnnotationStreamMaxAge,
				userinput.FormatDuration(time.Duration(stream.MaxAgeSeconds)*time.Second),
				userinput.FormatDuration(time.Duration(want.MaxAgeSeconds)*time.Second)))
		}
		if stream.MaxLength > uint64(want.MaxLength) {
			lines = append(lines,
				fmt.Sprintf(format, want.Name, function.AnnotationStreamMaxLength, stream.MaxLength, want.MaxLength))
		}
	}
	return lines
}
