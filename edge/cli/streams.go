package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// streamsCommand returns the `streams` command, which lists streams if it has no subcommand.
func (cs commandSet) streamsCommand() *cobra.Command {
	c := cs.listStreamsCommand()
	c.Use = "streams [STREAM]"
	c.Short = "List streams and their lag, or publish, show and replay messages"
	c.Long = `A stream stores published messages and delivers them to every function that subscribes to it.

LAG is the number of stored messages that a subscriber has not acknowledged, including those that FAILED
permanently. EXPIRED is the number of messages that left the stream before the subscriber had processed them.`
	c.Example = cs.examples(
		"streams",
		"streams orders --json",
		"streams show orders --follow",
		"streams replay orders billing --from 24h")
	c.AddCommand(cs.listStreamsCommand(), cs.replayStreamCommand(), cs.deleteStreamCommand())
	for _, sub := range []*cobra.Command{cs.publishMessageCommand(), cs.showMessagesCommand()} {
		cs.preferExistingName(sub, cs.runListStreams, (*Edge).streamNames)
		c.AddCommand(sub)
	}
	return c
}

func (cs commandSet) listStreamsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "list [STREAM]",
		Short:             "List streams and each subscriber's lag",
		Example:           cs.examples("streams ls"),
		Args:              ArgsBetween(0, 1, ""),
		ValidArgsFunction: cs.completeStreamNames,
	}
	JSONFlag(c)
	c.RunE = cs.runListStreams
	return c
}

// runListStreams lists streams for a command that has the flag --json.
func (cs commandSet) runListStreams(c *cobra.Command, args []string) error {
	asJSON, _ := c.Flags().GetBool("json")
	if err := checkStreamName(args); err != nil {
		return err
	}
	return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
		list, err := e.listStreams(ctx, args)
		switch {
		case err != nil:
			return err
		case asJSON:
			return PrintJSON(c.OutOrStdout(), list)
		case len(list) == 0:
			fmt.Fprintln(c.OutOrStdout(), "No streams found.")
			return nil
		}
		return printStreams(c, list)
	})
}

// checkStreamName returns a usage error if the first argument is not a valid stream name.
func checkStreamName(args []string) error {
	if len(args) == 0 {
		return nil
	}
	if _, _, isValid := streams.SplitName(args[0]); !isValid {
		return program.UsageErrorf("invalid stream name %q; expected %s", args[0], streams.NameRule)
	}
	return nil
}

func streamPath(name string) string { return "/data/streams/" + name }

// listStreams returns the stream names[0], or all streams if names is empty, with their subscriptions.
func (e *Edge) listStreams(ctx context.Context, names []string) ([]streams.Stream, error) {
	if len(names) > 0 {
		list := make([]streams.Stream, 1)
		err := e.DoJSON(ctx, http.MethodGet, streamPath(names[0])+"/metadata?details=true", nil, &list[0])
		if isNotFound(err) {
			return nil, e.unknownStreamError(ctx, names[0])
		}
		return list, err
	}
	list := []streams.Stream{}
	query := url.Values{"details": {"true"}, "limit": {strconv.Itoa(streams.MaxPageSize)}}
	for {
		var page streams.Page[streams.Stream]
		err := e.DoJSON(ctx, http.MethodGet, "/data/streams?"+query.Encode(), nil, &page)
		if isNotFound(err) {
			return nil, e.operatorOnlyError()
		}
		list = append(list, page.Items...)
		if err != nil || page.NextCursor == nil {
			return list, err
		}
		query.Set("after", *page.NextCursor)
	}
}

// unknownStreamError explains a 404 for a stream, which is also the response to a caller without permission.
func (e *Edge) unknownStreamError(ctx context.Context, name string) error {
	if isNotFound(e.DoJSON(ctx, http.MethodGet, "/data/streams?limit=1", nil, nil)) {
		return e.operatorOnlyError()
	}
	return fmt.Errorf("stream %q not found%s; %s lists the streams",
		name, didYouMean(name, e.streamNames(ctx)), e.Suggest.Command("streams", ""))
}

// streamNames is like functionNames, but for streams.
func (e *Edge) streamNames(ctx context.Context) (names []string) {
	list, _ := e.listStreams(ctx, nil)
	for i := range list {
		names = append(names, list[i].Name)
	}
	return names
}

// describeUnread returns the note about a stream whose messages nobody gets.
func describeUnread(stream *streams.Stream) string {
	note := fmt.Sprintf("The stream %q receives messages, but has no subscriber or reader.", stream.Name)
	if stream.SimilarName != "" {
		note += fmt.Sprintf(" Did the publisher mean %q?", stream.SimilarName)
	}
	return note
}

// printStreams prints one row for each subscription, followed by notes about those that need attention.
func printStreams(c *cobra.Command, list []streams.Stream) error {
	rows := [][]string{{"STREAM", "VISIBILITY", "MESSAGES", "SUBSCRIBER", "LAG", "FAILED", "EXPIRED"}}
	var notes []string
	hasFailed := false
	for i := range list {
		stream := &list[i]
		row := []string{stream.Name, stream.Visibility, fmt.Sprint(stream.RetainedMessageCount)}
		if len(stream.Functions) == 0 {
			rows = append(rows, append(row, "(none)"))
		}
		if stream.Unread {
			notes = append(notes, describeUnread(stream))
		}
		for _, s := range stream.Functions {
			rows = append(rows, slices.Concat(row, []string{
				s.Function, fmt.Sprint(s.Lag), fmt.Sprint(s.FailedCount), fmt.Sprint(s.RetentionGapCount),
			}))
			hasFailed = hasFailed || s.FailedCount > 0
			notes = append(notes, describeLosses(stream.Name, &s)...)
		}
		for _, refusal := range stream.Refused {
			notes = append(notes,
				printable.Escape(fmt.Sprintf("%s is not subscribed to %s: %s", refusal.Function, stream.Name, refusal.Reason)))
		}
	}
	if err := PrintTable(c.OutOrStdout(), rows); err != nil {
		return err
	}
	if hasFailed {
		notes = append(notes, fmt.Sprintf("Run `%s dead-letters ls` to see why messages failed.", c.Root().Name()))
	}
	if len(notes) > 0 {
		fmt.Fprintln(c.ErrOrStderr())
	}
	for _, note := range notes {
		fmt.Fprintln(c.ErrOrStderr(), note)
	}
	return nil
}

// describeLosses returns a note for each limit to which a subscriber has lost messages.
func describeLosses(stream string, s *streams.Subscription) (notes []string) {
	add := func(count uint64, noun, limit string) {
		if count > 0 {
			notes = append(notes, printable.Escape(fmt.Sprintf("%s lost %s of %s. To keep more, raise %s.",
				s.Function, userinput.FormatCount(count, noun), stream, limit)))
		}
	}
	add(s.ExpiredByAgeCount, "message", function.AnnotationStreamMaxAge)
	add(s.ExpiredByLengthCount, "message", function.AnnotationStreamMaxLength)
	add(s.EvictedCount, "dead letter", "QUEUE_STREAM_BYTES, and check the queue's free disk space")
	// Stored counts may include losses without a recorded cause.
	add(s.RetentionGapCount-s.ExpiredByAgeCount-s.ExpiredByLengthCount-s.EvictedCount, "message",
		function.AnnotationStreamMaxAge+", "+function.AnnotationStreamMaxLength+" or QUEUE_STREAM_BYTES")
	return notes
}

func (cs commandSet) replayStreamCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "replay STREAM FUNCTION --from WHEN",
		Short: "Deliver stored messages to a subscriber again",
		Long: `Move a function's subscription to another point in a stream. The function then gets every stored message
from that point on, including those that it has already processed. If it has not yet processed messages
before that point, the command changes nothing, unless --force drops them. Other subscribers are not affected.`,
		Example: cs.examples(
			"streams replay orders billing --from 24h",
			"streams replay orders billing --from 2026-12-24T18:00:00Z",
			"streams replay orders billing --from earliest"),
		Args: ArgsBetween(2, 2,
			"specify a stream and one of its subscribers; "+cs.command("streams")+" lists both"),
		ValidArgsFunction: cs.completeStreamNames,
	}
	from := c.Flags().String("from", "",
		"`when` to start: a duration ago such as 24h or 7d, an RFC 3339 time, a message ID, or earliest")
	dryRun := c.Flags().Bool("dry-run", false, "print what would be replayed and dropped, and change nothing")
	force := c.Flags().Bool("force", false, "drop the unprocessed messages before that point")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *from == "" {
			return program.UsageErrorf("specify where to start, such as --from 24h or --from earliest")
		}
		if err := checkStreamName(args); err != nil {
			return err
		}
		if err := cs.resolve(c, args[1:], KindFunction); err != nil {
			return err
		}
		path := streamPath(args[0]) + "/functions/" + url.PathEscape(args[1]) + "/replay?from=" + url.QueryEscape(*from)
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var subscription streams.Subscription
			err := e.DoJSON(ctx, http.MethodGet, path, nil, &subscription) // only a preview
			if err == nil && !*dryRun {
				if dropped := subscription.DroppedCount; dropped != nil && *dropped > 0 && !*force {
					return fmt.Errorf("nothing was changed: %s would lose %s from before that point; choose an earlier "+
						"--from, or add --force", args[1], userinput.FormatCount(*dropped, "unprocessed message"))
				}
				err = e.DoJSON(ctx, http.MethodPost, path, nil, &subscription)
			}
			switch {
			case isNotFound(err):
				return cmp.Or(e.checkSubscribed(ctx, args[0], args[1]), e.operatorOnlyError())
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), subscription)
			}
			verb := "replaying"
			if *dryRun {
				verb = "would replay"
			}
			fmt.Fprintf(c.OutOrStdout(), "%s %s of %s to %s\n", verb, userinput.FormatCount(subscription.Lag, "message"),
				args[0], args[1])
			if subscription.DroppedCount != nil {
				printDropped(c, *subscription.DroppedCount, args[1], *dryRun)
			}
			return nil
		})
	}
	return c
}

// printDropped prints how many unprocessed messages a subscriber loses. subscriber is empty if the stream has none.
func printDropped(c *cobra.Command, count uint64, subscriber string, isDryRun bool) {
	line := "dropped "
	if isDryRun {
		line = "would drop "
	}
	line += userinput.FormatCount(count, "unprocessed message")
	if subscriber != "" {
		line += " for " + printable.Escape(subscriber)
	}
	fmt.Fprintln(c.OutOrStdout(), line)
}

// checkSubscribed returns an error unless the stream exists and has this subscriber.
func (e *Edge) checkSubscribed(ctx context.Context, stream, subscriber string) error {
	list, err := e.listStreams(ctx, []string{stream})
	if err != nil {
		return err
	}
	isSubscribed := slices.ContainsFunc(list[0].Functions, func(s streams.Subscription) bool {
		return s.Function == subscriber
	})
	if !isSubscribed {
		return fmt.Errorf("%q is not subscribed to %s; %s lists the subscribers",
			subscriber, stream, e.Suggest.Command("streams ls", "", stream))
	}
	return nil
}

func (cs commandSet) deleteStreamCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rm STREAM",
		Short: "Delete a stream and its messages",
		Long: `Delete a stream and its messages, and print how many of them each subscriber had not processed.

If functions still subscribe to the stream, it is created again, empty and with their visibility.`,
		Example:           cs.examples("streams rm orders"),
		Args:              ArgsBetween(1, 1, "missing stream name; "+cs.command("streams")+" lists the streams"),
		ValidArgsFunction: cs.completeStreamNames,
	}
	dryRun := c.Flags().Bool("dry-run", false, "print what would be dropped, and change nothing")
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := checkStreamName(args); err != nil {
			return err
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error { return e.deleteStream(ctx, c, args[0], *dryRun) })
	}
	return c
}

func (e *Edge) deleteStream(ctx context.Context, c *cobra.Command, name string, isDryRun bool) error {
	list, err := e.listStreams(ctx, []string{name})
	if err != nil {
		return err
	}
	outcome := "would be deleted"
	if !isDryRun {
		outcome = "deleted"
		err = e.DoJSON(ctx, http.MethodDelete, streamPath(name), nil, nil)
	}
	if isNotFound(err) {
		return e.operatorOnlyError()
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(), "stream %s %s\n", name, outcome)
	if len(list[0].Functions) == 0 {
		printDropped(c, list[0].RetainedMessageCount, "", isDryRun)
	}
	for _, s := range list[0].Functions {
		printDropped(c, s.RunnableCount, s.Function, isDryRun)
	}
	return nil
}

// completeStreamNames provides shell completion for a stream's name, and for a subscriber after it.
func (cs commandSet) completeStreamNames(
	c *cobra.Command, args []string, _ string,
) (names []string, _ cobra.ShellCompDirective) {
	if (c.ValidateArgs(append(slices.Clone(args), "")) != nil && len(args) > 0) || checkStreamName(args) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	_ = cs.withEdge(c, func(ctx context.Context, e *Edge) error { // completion ignores errors
		list, err := e.listStreams(ctx, args)
		for i := range list {
			if len(args) == 0 {
				names = append(names, list[i].Name)
				continue
			}
			for _, subscription := range list[i].Functions {
				names = append(names, subscription.Function)
			}
		}
		return err
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}
