package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
)

// element is the form of the id of a call or a run. No function can have such a name.
var element = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// longestWait is how long an edge holds one request that waits for an end.
const longestWait = time.Minute

// storedCall is a call that the queue keeps.
type storedCall struct {
	ID         string  `json:"Id"`
	Function   string  `json:"Function"`
	State      string  `json:"State"`
	Tries      int     `json:"Tries"`
	MaxTries   int     `json:"MaxTries"`
	EnqueuedAt *string `json:"EnqueuedAt"`
	NextTryAt  *string `json:"NextTryAt"`
	FinishedAt *string `json:"FinishedAt"`
	LastError  *string `json:"LastError"`
	LastStatus *int    `json:"LastStatus"`
}

func (s *storedCall) row() []string {
	problem := ""
	if s.LastStatus != nil {
		problem = strconv.Itoa(*s.LastStatus)
	}
	if s.LastError != nil {
		problem = *s.LastError
	}
	return []string{s.ID, s.Function, s.State, fmt.Sprintf("%d of %d", s.Tries, s.MaxTries), ago(s.EnqueuedAt), ago(cmp.Or(s.FinishedAt, s.NextTryAt)), problem}
}

func titles(last string) []string {
	return []string{"ID", "FUNCTION", "STATE", "TRIES", "SENT", last, "LAST ANSWER"}
}

// ago says how far a time is from now. Empty: there is no time.
func ago(at *string) string {
	if at == nil {
		return ""
	}
	t, err := time.Parse(time.RFC3339, *at)
	if err != nil {
		return *at
	}
	if left := time.Until(t); left > 0 {
		return "in " + short(left)
	}
	return short(time.Since(t)) + " ago"
}

// printCalls prints a page of calls, and says where there may be more.
func printCalls(c *cobra.Command, answer []byte, titles []string, limit int, none string) error {
	var all []storedCall
	if err := json.Unmarshal(answer, &all); err != nil {
		return fmt.Errorf("reading the calls: %w", err)
	}
	if len(all) == 0 {
		fmt.Fprintln(c.OutOrStdout(), none)
		return nil
	}
	rows := [][]string{titles}
	for i := range all {
		rows = append(rows, all[i].row())
	}
	if err := Table(c.OutOrStdout(), rows); err != nil {
		return err
	}
	if len(all) == limit {
		fmt.Fprintf(c.ErrOrStderr(), "These are the first %d; --limit shows more.\n", limit)
	}
	return nil
}

func limitFlag(c *cobra.Command) *int {
	return c.Flags().Int("limit", 100, "the most calls to list, up to 1000")
}

func (a asker) calls() *cobra.Command {
	c := &cobra.Command{
		Use: "calls [FUNCTION | ID]", Short: "List async calls that have not ended, or follow one", GroupID: stored,
		Example: "  slimfaas calls fibonacci1 --state waiting\n  slimfaas calls 0193e0a8-… --wait\n  slimfaas calls fibonacci1 --cancel",
		Args:    Words(0, 1, ""), ValidArgsFunction: a.names,
	}
	state := c.Flags().String("state", "", "only those that are queued, running or waiting (for their time, or another try)")
	limit := limitFlag(c)
	wait := c.Flags().Bool("wait", false, "wait until the call with this id has ended")
	cancel := c.Flags().Bool("cancel", false, "cancel the call, or all calls of the function that no replica has")
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		one := len(args) == 1 && element.MatchString(args[0])
		switch {
		case *wait && !one:
			return program.Misusef("--wait needs the id of a call, as `slimfaas call --async` prints it")
		case *cancel && len(args) == 0:
			return program.Misusef("--cancel needs the name of a function, or the id of a call")
		}
		return a.with(c, func(ctx context.Context, e *Edge) error {
			if one {
				return e.oneCall(ctx, c, args[0], *wait, *cancel, *raw)
			}
			query := url.Values{}
			if len(args) == 1 {
				query.Set("function", args[0])
			}
			if *state != "" {
				query.Set("state", *state)
			}
			if *cancel {
				return e.cancelCalls(ctx, c, args[0], query, *raw)
			}
			query.Set("limit", strconv.Itoa(*limit))
			var answer json.RawMessage
			err := e.Ask(ctx, http.MethodGet, "/async-calls?"+query.Encode(), nil, &answer)
			switch {
			case missing(err):
				return e.noOperator()
			case err != nil:
				return err
			case *raw:
				return PrintJSON(c.OutOrStdout(), answer)
			case len(args) == 1 && string(answer) == "[]" && !e.knows(ctx, args[0]):
				return e.NoSuch(ctx, args[0])
			}
			return printCalls(c, answer, titles("NEXT TRY"), *limit, "No call waits or runs.")
		})
	}
	return c
}

func (e *Edge) cancelCalls(ctx context.Context, c *cobra.Command, function string, query url.Values, raw bool) error {
	var answer struct {
		Cancelled int `json:"Cancelled"`
	}
	ctx, done := context.WithTimeout(ctx, longestWait)
	defer done()
	err := e.ask(ctx, http.MethodDelete, "/async-calls?"+query.Encode(), nil, &answer)
	switch {
	case missing(err):
		return e.noOperator()
	case err != nil:
		return err
	case raw:
		return PrintJSON(c.OutOrStdout(), answer)
	case answer.Cancelled == 0 && !e.knows(ctx, function):
		return e.NoSuch(ctx, function)
	}
	fmt.Fprintf(c.OutOrStdout(), "%s of %s cancelled\n", count(answer.Cancelled, "call"), function)
	return nil
}

// oneCall shows, follows or cancels one call.
func (e *Edge) oneCall(ctx context.Context, c *cobra.Command, id string, wait, cancel, raw bool) error {
	unknown := fmt.Errorf("there is no call %s (any more)", id)
	if cancel {
		err := e.Ask(ctx, http.MethodDelete, "/async-calls/"+id, nil, nil)
		if missing(err) {
			return unknown
		}
		if err == nil {
			fmt.Fprintf(c.OutOrStdout(), "%s is cancelled\n", id)
		}
		return err
	}
	answer, err := e.follow(ctx, "/async-calls/"+id, wait)
	switch {
	case missing(err):
		return unknown
	case err != nil:
		return err
	case raw:
		return PrintJSON(c.OutOrStdout(), answer)
	}
	return printCalls(c, append(append([]byte{'['}, answer...), ']'), titles("END"), 0, "")
}

// follow reads the state of a call or a run, and with wait asks again until it has ended.
func (e *Edge) follow(ctx context.Context, path string, wait bool) (answer json.RawMessage, err error) {
	for {
		var end struct {
			FinishedAt *string `json:"FinishedAt"`
		}
		if !wait {
			return answer, e.Ask(ctx, http.MethodGet, path, nil, &answer)
		}
		bounded, cancel := context.WithTimeout(ctx, longestWait+askTimeout)
		err := e.ask(bounded, http.MethodGet, path+"?wait="+longestWait.String(), nil, &answer)
		cancel()
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(answer, &end); err != nil || end.FinishedAt != nil {
			return answer, err
		}
		select {
		case <-time.After(time.Second): // an edge that holds too many such requests answers at once
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (a asker) deadLetters() *cobra.Command {
	c := Group(&cobra.Command{Use: "dead-letters", Short: "Async calls that failed for good: list them, send them again, forget them", GroupID: stored})
	c.AddCommand(a.listDead(), a.redrive(), a.purge())
	return c
}

func (a asker) listDead() *cobra.Command {
	c := &cobra.Command{
		Use: "list [FUNCTION]", Short: "List the dead letters of one function, or of all", Args: Words(0, 1, ""), ValidArgsFunction: a.names,
	}
	limit := limitFlag(c)
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(c, func(ctx context.Context, e *Edge) error {
			all, err := e.dead(ctx, args, *limit)
			if err != nil {
				return err
			}
			answer, err := json.Marshal(all)
			switch {
			case err != nil:
				return fmt.Errorf("putting the calls together: %w", err)
			case *raw:
				return PrintJSON(c.OutOrStdout(), all)
			case len(args) == 1 && len(all) == 0 && !e.knows(ctx, args[0]):
				return e.NoSuch(ctx, args[0])
			}
			return printCalls(c, answer, titles("DEAD"), *limit, "There are no dead letters.")
		})
	}
	return c
}

// dead lists up to limit dead letters: of the functions named, or else of all that there are.
func (e *Edge) dead(ctx context.Context, of []string, limit int) ([]json.RawMessage, error) {
	if len(of) == 0 {
		functions, err := e.Functions(ctx)
		if err != nil {
			return nil, err
		}
		for _, f := range functions {
			of = append(of, f.Name)
		}
	}
	all := []json.RawMessage{}
	for _, name := range of {
		if limit > 0 && len(all) >= limit {
			break
		}
		var some []json.RawMessage
		err := e.Ask(ctx, http.MethodGet, deadPath(name)+"?limit="+strconv.Itoa(limit-len(all)), nil, &some)
		if missing(err) {
			return nil, e.noOperator()
		}
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func deadPath(function string) string { return "/dead-letters/" + url.PathEscape(function) }

func (a asker) redrive() *cobra.Command {
	c := &cobra.Command{
		Use: "redrive FUNCTION [ID]", Short: "Send dead letters again: one, or all of a function", ValidArgsFunction: a.names,
		Args: Words(1, 2, "name the function whose dead letters to send again; `slimfaas dead-letters list` shows them"),
	}
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.deal(c, args, *raw, http.MethodPost, "/redrive", func(out io.Writer, n int) {
			fmt.Fprintf(out, "%s of %s will be delivered again\n", count(n, "dead letter"), args[0])
		})
	}
	return c
}

func (a asker) purge() *cobra.Command {
	c := &cobra.Command{
		Use: "purge FUNCTION (ID | --all)", Short: "Forget dead letters, with their requests", ValidArgsFunction: a.names,
		Args: Words(1, 2, "name the function whose dead letters to forget, and an id or --all"),
	}
	all := c.Flags().Bool("all", false, "forget all of the function")
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *all == (len(args) == 2) {
			return program.Misusef("write either the id of one dead letter or --all")
		}
		return a.deal(c, args, *raw, http.MethodDelete, "", func(out io.Writer, n int) {
			fmt.Fprintf(out, "%s of %s forgotten\n", count(n, "dead letter"), args[0])
		})
	}
	return c
}

// deal does something to the dead letters of a function, args[0], or to the one with the id args[1].
func (a asker) deal(c *cobra.Command, args []string, raw bool, method, path string, tell func(out io.Writer, n int)) error {
	path = deadPath(args[0]) + path
	if len(args) == 2 {
		if !element.MatchString(args[1]) {
			return program.Misusef("%q is no id; `slimfaas dead-letters list %s` shows them", args[1], args[0])
		}
		path += "?id=" + args[1]
	}
	return a.with(c, func(ctx context.Context, e *Edge) error {
		ctx, cancel := context.WithTimeout(ctx, longestWait+askTimeout)
		defer cancel()
		var done struct {
			Redriven int `json:"Redriven"`
			Purged   int `json:"Purged"`
		}
		var answer json.RawMessage
		err := e.ask(ctx, method, path, nil, &answer)
		if missing(err) {
			return e.noOperator()
		}
		if err == nil {
			err = json.Unmarshal(answer, &done)
		}
		n := done.Redriven + done.Purged
		switch {
		case err != nil:
			return err
		case raw:
			return PrintJSON(c.OutOrStdout(), answer)
		case n == 0 && len(args) == 2:
			return errors.New("there is no such dead letter (any more)")
		case n == 0 && !e.knows(ctx, args[0]):
			return e.NoSuch(ctx, args[0])
		}
		tell(c.OutOrStdout(), n)
		return nil
	})
}
