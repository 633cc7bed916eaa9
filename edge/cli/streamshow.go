package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// messagePollInterval is the interval at which --follow asks for new messages.
const messagePollInterval = 500 * time.Millisecond

func (cs commandSet) showMessagesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "show STREAM [MESSAGE]",
		Short: "Show or follow the messages of a stream",
		Long: `Print the latest messages of a stream, one per line: the time, the ID, and up to 1 KiB of the body. With
--json, each line is a JSON object. With a message ID, print the whole body of that message.

Subscribers are not affected.`,
		Example: cs.examples(
			"streams show orders",
			"streams show orders --follow --tail 0",
			"streams show orders ID > order.json"),
		Args:              ArgsBetween(0, 2, ""),
		ValidArgsFunction: cs.completeOnlyStreamName,
	}
	follow := c.Flags().BoolP("follow", "f", false, "print new messages until Ctrl-C")
	tail := c.Flags().Int("tail", 10, "number of recent messages, up to 500")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		switch err := cs.requireStreamName(args); {
		case err != nil:
			return err
		case *tail < 0 || *tail > streams.MaxPageSize:
			return program.UsageErrorf("--tail must be a number from 0 to %d", streams.MaxPageSize)
		case len(args) == 2 && (*follow || *asJSON || c.Flags().Changed("tail")):
			return program.UsageErrorf("--follow, --tail and --json apply to the list; omit them, or the message ID")
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			if len(args) == 2 {
				return e.printMessageBody(ctx, c.OutOrStdout(), args[0], args[1])
			}
			p := messagePrinter{edge: e, command: c, stream: args[0], asJSON: *asJSON}
			err := p.printLatest(ctx, *tail)
			switch {
			case isNotFound(err):
				return e.unknownStreamError(ctx, args[0])
			case err == nil && *follow:
				return p.follow(ctx)
			case err == nil && p.after == "":
				fmt.Fprintln(c.ErrOrStderr(), "No messages found.")
			}
			return err
		})
	}
	return c
}

func (e *Edge) printMessageBody(ctx context.Context, out io.Writer, stream, id string) error {
	path := streamPath(stream) + "/messages/" + url.PathEscape(id) + "/body?peek=true"
	resp, err := e.send(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		return err
	}
	if _, err := io.Copy(sanitizeForTerminal(out), resp.Body); err != nil {
		return fmt.Errorf("reading the message: %w", err)
	}
	return nil
}

// messagePrinter prints the messages of a stream in order.
type messagePrinter struct {
	edge    *Edge
	command *cobra.Command
	stream  string
	asJSON  bool
	after   string // the ID of the last message seen
}

// fetchPage returns the next messages. If tail is positive, it starts that many before the end.
func (p *messagePrinter) fetchPage(ctx context.Context, tail int) (page streams.Page[streams.Message], err error) {
	query := url.Values{"peek": {"true"}, "limit": {strconv.Itoa(streams.MaxPageSize)}, "after": {p.after}}
	if tail > 0 {
		query.Set("tail", strconv.Itoa(tail))
	}
	err = p.edge.DoJSON(ctx, http.MethodGet, streamPath(p.stream)+"/messages?"+query.Encode(), nil, &page)
	switch {
	case err != nil:
	case page.NextCursor != nil:
		p.after = *page.NextCursor
	case len(page.Items) > 0:
		p.after = page.Items[len(page.Items)-1].ID
	}
	return page, err
}

func (p *messagePrinter) printLatest(ctx context.Context, count int) error {
	page, err := p.fetchPage(ctx, max(count, 1)) // even to print none, it must find the end
	if err != nil || count == 0 {
		return err
	}
	return p.print(page.Items)
}

// follow prints new messages until ctx is done. It outlasts a change of the queue's leader.
func (p *messagePrinter) follow(ctx context.Context) error {
	wasUnavailable := false
	for {
		page, err := p.fetchPage(ctx, 0)
		status := 0
		if refusal, ok := errors.AsType[*responseError](err); ok {
			status = refusal.status
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case status == http.StatusGone:
			fmt.Fprintln(p.command.ErrOrStderr(), "Messages have expired or were deleted; continuing with the oldest.")
			p.after = ""
		case status == http.StatusServiceUnavailable:
			if !wasUnavailable {
				fmt.Fprintf(p.command.ErrOrStderr(), "Retrying: %v\n", err)
			}
		case status == http.StatusNotFound:
			return p.edge.unknownStreamError(ctx, p.stream)
		case err != nil:
			return err
		}
		wasUnavailable = status == http.StatusServiceUnavailable
		if err := p.print(page.Items); err != nil {
			return err
		}
		if page.NextCursor == nil && !notify.Sleep(ctx, messagePollInterval) {
			return nil
		}
	}
}

func (p *messagePrinter) print(messages []streams.Message) (err error) {
	out := p.command.OutOrStdout()
	for _, m := range messages {
		if p.asJSON {
			err = json.NewEncoder(out).Encode(m)
		} else {
			_, err = fmt.Fprintf(out, "%s  %s  %s\n", m.AppendedAt.Format(time.RFC3339), m.ID, describeBody(m))
		}
		if err != nil {
			return fmt.Errorf("printing a message: %w", err)
		}
	}
	return nil
}

// describeBody returns the beginning of a message's body as one line.
func describeBody(m streams.Message) string {
	text := printable.Escape(strings.TrimRight(*m.Preview, "\r\n"))
	switch {
	case m.PayloadSize == 0:
		return "(empty)"
	case *m.Preview == "":
		return "(binary, " + userinput.FormatCount(m.PayloadSize, "byte") + ")"
	case uint64(len(*m.Preview)) < m.PayloadSize:
		return text + "… (" + userinput.FormatCount(m.PayloadSize, "byte") + ")"
	}
	return text
}
