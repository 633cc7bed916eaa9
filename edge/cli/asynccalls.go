package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// uuidPattern matches the ID of an async call or a job run. No function name matches it, so it tells whether
// an argument is an ID or a name.
var uuidPattern = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// callIDPattern also matches the form in which a function sees the ID of a stream message's call.
var callIDPattern = regexp.MustCompile(uuidPattern.String() + `|^stream_[0-9a-fA-F]{32}$`)

// maxLongPoll is the longest time for which an edge delays its response to a request with a wait parameter.
const maxLongPoll = time.Minute

// asyncCall is the status of an async call as the API returns it.
type asyncCall callview.Line

func (c *asyncCall) tableRow() []string {
	lastOutcome := ""
	if c.LastStatus != nil {
		lastOutcome = strconv.Itoa(int(*c.LastStatus))
	}
	if c.LastError != nil {
		lastOutcome = *c.LastError
	}
	if c.WaitsForOrderingKey {
		lastOutcome = "waits for its ordering key"
	}
	nextOrLast := relativeTime(cmp.Or(c.FinishedAt, c.NextTryAt))
	if c.Paused {
		nextOrLast = "function is paused"
	}
	attempts := strconv.Itoa(int(c.Tries))
	// A finished call has no attempts left, whatever its limit was. The limit of a removed function is unknown.
	if c.FinishedAt == nil && c.MaxTries > 0 {
		attempts += " of " + strconv.Itoa(int(c.MaxTries))
	}
	return []string{
		c.ID, c.Function, c.StateName(), attempts, relativeTime(c.EnqueuedAt), nextOrLast, lastOutcome, c.Method, c.Path,
	}
}

// callTableHeader returns the column titles for asyncCall.tableRow. timeColumnTitle is the title of the
// column that shows when the call finished or will be retried.
func callTableHeader(timeColumnTitle string) []string {
	return []string{"ID", "FUNCTION", "STATE", "ATTEMPTS", "SENT", timeColumnTitle, "LAST RESULT"}
}

// callListHeader is like callTableHeader for a list, which also shows each call's request.
func callListHeader(timeColumnTitle string) []string {
	return append(callTableHeader(timeColumnTitle), "METHOD", "PATH")
}

// relativeTime formats an RFC 3339 time as "in 5s" or "5s ago". It returns "" for nil.
func relativeTime(timestamp *string) string {
	if timestamp == nil {
		return ""
	}
	t, err := time.Parse(time.RFC3339, *timestamp)
	if err != nil {
		return *timestamp
	}
	if remaining := time.Until(t); remaining > 0 {
		return "in " + formatDuration(remaining)
	}
	return formatDuration(time.Since(t)) + " ago"
}

// printCalls prints resp, a JSON array of calls, as a table. If the array has exactly limit entries, it adds
// a hint that there may be more. A limit of 0 disables the hint.
func printCalls(c *cobra.Command, resp []byte, header []string, limit int, emptyMessage string) error {
	var calls []asyncCall
	if err := json.Unmarshal(resp, &calls); err != nil {
		return fmt.Errorf("decoding the list of calls: %w", err)
	}
	if len(calls) == 0 {
		fmt.Fprintln(c.OutOrStdout(), emptyMessage)
		return nil
	}
	rows := [][]string{header}
	hasStreams := slices.ContainsFunc(calls, func(call asyncCall) bool { return call.Stream != "" })
	if hasStreams { // the column comes last, and only if it is needed, so that the others keep their positions
		rows[0] = append(slices.Clone(header), "STREAM")
	}
	hasResponses := slices.ContainsFunc(calls, func(call asyncCall) bool { return call.LastResponse != "" })
	if hasResponses {
		rows[0] = append(slices.Clone(rows[0]), "RESPONSE")
	}
	hasKeys := slices.ContainsFunc(calls, func(call asyncCall) bool { return call.OrderingKey != "" })
	if hasKeys {
		rows[0] = append(slices.Clone(rows[0]), "ORDERING KEY")
	}
	for i := range calls {
		row := calls[i].tableRow()[:len(header)]
		if hasStreams {
			row = append(row, calls[i].Stream)
		}
		if hasResponses {
			row = append(row, summarizeResponse(calls[i].LastResponse))
		}
		if hasKeys {
			row = append(row, calls[i].OrderingKey)
		}
		rows = append(rows, row)
	}
	if err := PrintTable(c.OutOrStdout(), rows); err != nil {
		return err
	}
	if len(calls) == limit {
		fmt.Fprintf(c.ErrOrStderr(), "Showing the first %d calls. Raise --limit to see more.\n", limit)
	}
	return nil
}

// summarizeResponse shortens the text of a response to fit a table cell.
func summarizeResponse(text string) string {
	const maxRunes = 60
	return truncate.Runes(strings.Join(strings.Fields(text), " "), maxRunes)
}

func addLimitFlag(c *cobra.Command) *int {
	return c.Flags().Int("limit", 100, "maximum number of calls to list, up to 1000")
}

// callsCommand returns the `calls` command, which lists, awaits, retries or cancels async calls.
func (cs commandSet) callsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "calls [FUNCTION | ID]",
		Short: "List pending async calls, or inspect or cancel one",
		Long: `List the async calls that are pending: queued, blocked, running, retrying or delayed.

With an ID, show the status of that call. Operators can give only its last 8 characters, as the dashboard shows them.
Calls that failed permanently are listed by "` + cs.program + ` dead-letters ls".

For --state, queued includes blocked calls, waiting is retrying or delayed, and finished is succeeded or cancelled.

--retry gives calls that wait for a retry an extra attempt now. If that fails, they keep their remaining retries.`,
		Example: cs.examples(
			"calls                      # all pending calls",
			"calls --state finished     # calls that have recently succeeded or been cancelled",
			"calls api --retry          # after a fix, retry the waiting calls now",
			"calls ID --wait            # wait for the result of one call",
			"calls api --cancel         # cancel the calls that are not running"),
		Args:              ArgsBetween(0, 1, ""),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	state := c.Flags().String("state", "",
		"only calls in this state: queued, running, retrying, delayed, waiting, finished or dead")
	limit := addLimitFlag(c)
	wait := c.Flags().Bool("wait", false, "wait until the call with this ID has finished")
	cancel := c.Flags().Bool("cancel", false, "cancel the call, or all of the function's calls that are not running")
	retry := c.Flags().Bool("retry", false, "retry the call now, or all of the function's calls that wait for a retry")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		isID := len(args) == 1 && callIDPattern.MatchString(args[0])
		isAll, noSuchFlag := c.Flags().GetBool("all")
		cancelsOne := *cancel && noSuchFlag == nil && !isAll // `calls rm` without --all
		mayBeShortID := len(args) == 1 && isShortID(args[0]) && !isAll
		errNeedsID := program.UsageErrorf("--wait requires a call ID, which %s prints", cs.command("call --async"))
		switch {
		case *wait && !isID && !mayBeShortID:
			return errNeedsID
		case *retry && len(args) == 0:
			return program.UsageErrorf("--retry requires a function name or a call ID")
		case *retry && (*cancel || *wait || *state != "" || c.Flags().Changed("limit")):
			return program.UsageErrorf("--retry cannot be combined with --cancel, --wait, --state or --limit")
		case *cancel && len(args) == 0:
			return program.UsageErrorf("--cancel requires a function name or a call ID")
		case *cancel && c.Flags().Changed("limit"):
			return program.UsageErrorf("--limit does not apply to --cancel; to cancel only some calls, name each by its ID")
		}
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			if mayBeShortID && isShortID(args[0]) { // a project may have translated it
				id, err := e.expandShortID(ctx, c, args[0], *asJSON)
				if err != nil {
					return err
				}
				isID = id != ""
				args[0] = cmp.Or(id, args[0])
			}
			switch {
			case *wait && !isID:
				return errNeedsID
			case cancelsOne && !isID:
				return errCancelWhat
			case *cancel && isID && *state != "":
				return program.UsageErrorf("--state does not apply to a call ID; omit it to cancel that call")
			}
			if *retry {
				return e.retryCalls(ctx, c, args[0], isID, *asJSON)
			}
			if isID {
				return e.showOrCancelCall(ctx, c, args[0], *wait, *cancel, *asJSON)
			}
			if err := checkStateFlag(e, *state, len(args) == 1, *cancel); err != nil {
				return err
			}
			query := url.Values{}
			if len(args) == 1 {
				query.Set("function", args[0])
			}
			if *state != "" {
				query.Set("state", *state)
			}
			if *cancel {
				return e.cancelCalls(ctx, c, args[0], query, *asJSON)
			}
			query.Set("limit", strconv.Itoa(*limit))
			return e.listCalls(ctx, c, query, *limit, *asJSON)
		})
	}
	return c
}

// checkStateFlag says what to use in place of a --state that the API cannot select. It never substitutes a wider state,
// which would cancel other calls.
func checkStateFlag(e *Edge, state string, hasFunction, cancels bool) error {
	state = strings.ToLower(state)
	switch state {
	case "", "queued", "retrying", "delayed", "waiting":
		return nil
	case "blocked":
		if cancels {
			return errors.New("--cancel cannot select only blocked calls; list them with --state queued, " +
				"and cancel each by its ID")
		}
		return errors.New("use --state queued, which lists blocked calls together with the other queued ones")
	case "running", "finished", "succeeded", "cancelled", "dead":
	default:
		return fmt.Errorf("unknown state %q; use queued, running, retrying, delayed, waiting, finished or dead", state)
	}
	switch {
	case cancels:
		return fmt.Errorf("%s calls cannot be cancelled; use --state queued, retrying, delayed or waiting", state)
	case state == "succeeded" || state == "cancelled":
		return errors.New("use --state finished, which lists succeeded and cancelled calls")
	case state == "dead" && !hasFunction:
		return fmt.Errorf("--state dead requires a function name; %s lists the functions that have dead letters",
			e.Suggest.Command("dead-letters ls", ""))
	}
	return nil
}

// printDeadLettersHint mentions the dead letters of the named function, or of all functions if name is empty,
// because a call that is not pending may have failed.
func (e *Edge) printDeadLettersHint(ctx context.Context, c *cobra.Command, name string) {
	listing, _ := e.fetchOverview(ctx, name) // the hint is optional
	var count uint64
	for i := range listing.Functions {
		count += listing.Functions[i].DeadLetters
	}
	if count > 0 {
		fmt.Fprintf(c.ErrOrStderr(), "%s failed permanently; see %s.\n",
			userinput.FormatCount(count, "async call"), e.Suggest.Command("dead-letters ls", name))
	}
}

// cancelCalls cancels the async calls that query selects, and prints how many there were. The function's name
// is used only for the messages.
func (e *Edge) cancelCalls(
	ctx context.Context, c *cobra.Command, function string, query url.Values, asJSON bool,
) error {
	var resp callview.CancelResult
	received := receivedJSON{target: &resp}
	ctx, cancel := context.WithTimeout(ctx, maxLongPoll)
	defer cancel()
	err := e.doJSONNoTimeout(ctx, http.MethodDelete, "/async-calls?"+query.Encode(), nil, &received)
	switch {
	case isNotFound(err):
		return e.operatorOnlyError()
	case err != nil:
		return err
	case asJSON:
		return PrintJSON(c.OutOrStdout(), received.text)
	case resp.Cancelled == 0 && !e.hasFunction(ctx, function):
		return e.UnknownFunctionError(ctx, function)
	}
	fmt.Fprintf(c.OutOrStdout(), "%s of %s cancelled\n", userinput.FormatCount(resp.Cancelled, "call"), function)
	return nil
}

// showOrCancelCall cancels the call with the given ID or prints its status, optionally after waiting for it
// to finish.
func (e *Edge) showOrCancelCall(ctx context.Context, c *cobra.Command, id string, wait, cancel, asJSON bool) error {
	errNoSuchCall := callNotFoundError(id)
	if cancel {
		err := e.DoJSON(ctx, http.MethodDelete, "/async-calls/"+id, nil, nil)
		if isNotFound(err) {
			return errNoSuchCall
		}
		if err == nil {
			fmt.Fprintf(c.OutOrStdout(), "call %s cancelled\n", id)
		}
		return err
	}
	resp, err := e.fetchStatus(ctx, "/async-calls/"+id, wait)
	switch {
	case isNotFound(err):
		return errNoSuchCall
	case err != nil:
		return err
	case asJSON:
		return PrintJSON(c.OutOrStdout(), resp)
	}
	var call asyncCall
	if err := json.Unmarshal(resp, &call); err != nil {
		return fmt.Errorf("decoding the status of the call: %w", err)
	}
	header := callTableHeader("FINISHED")
	if call.FinishedAt == nil {
		header = callTableHeader("NEXT ATTEMPT")
	}
	if err := printCalls(c, append(append([]byte{'['}, resp...), ']'), header, 0, ""); err != nil {
		return err
	}
	isRetrying := call.FinishedAt == nil && call.LastStatus != nil
	if call.State == "Dead" || isRetrying || call.WaitsForOrderingKey {
		_ = e.DoJSON(ctx, http.MethodGet, "/async-calls/"+id+"/details", nil, &call) // fails unless the user is an operator
	}
	if call.BlockedBy != "" {
		fmt.Fprintf(c.OutOrStdout(), "\nCall %s holds the ordering key %q.\n",
			printable.Escape(call.BlockedBy), call.OrderingKey)
	}
	if call.LastResponse != "" {
		fmt.Fprintf(c.OutOrStdout(), "\nLast response:\n%s\n", strings.TrimSpace(printable.String(call.LastResponse)))
	}
	return nil
}

// fetchStatus returns the status of a call or run. If wait is true, it long-polls until the call or run has
// finished.
func (e *Edge) fetchStatus(ctx context.Context, path string, wait bool) (resp json.RawMessage, err error) {
	for {
		var status struct {
			FinishedAt *string `json:"FinishedAt"`
		}
		if !wait {
			return resp, e.DoJSON(ctx, http.MethodGet, path, nil, &resp)
		}
		pollCtx, cancel := context.WithTimeout(ctx, maxLongPoll+requestTimeout)
		err := e.doJSONNoTimeout(pollCtx, http.MethodGet, path+"?wait="+maxLongPoll.String(), nil, &resp)
		cancel()
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(resp, &status); err != nil || status.FinishedAt != nil {
			return resp, err
		}
		select {
		case <-time.After(time.Second): // avoid a busy loop: an edge with too many long polls responds immediately
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
