package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// deadLettersCommand returns the `dead-letters` command. Redriving a dead letter puts it back into the queue.
func (cs commandSet) deadLettersCommand() *cobra.Command {
	c := AsParentCommand(&cobra.Command{
		Use:   "dead-letters",
		Short: "List, retry or delete async calls that failed permanently",
		Long: `A dead letter is an async call that failed permanently. SlimFaas keeps its request, so that you can
retry it after fixing the cause.`,
		Example: cs.examples(
			"dead-letters list             # or: ls",
			"dead-letters redrive api      # retry all dead letters of api",
			"dead-letters purge api --all  # delete them; or: rm"),
	})
	runParent := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		c.SuggestionsMinimumDistance = 2 // as in UnknownCommandError
		if len(args) == 1 && len(c.SuggestionsFor(args[0])) == 0 {
			word := args[0]
			if err := cs.resolve(c, args, KindFunction); err != nil {
				return err
			}
			return program.UsageErrorf("unknown command %q; to list the dead letters of a function, run %s",
				word, cs.suggester().Command("dead-letters ls", printable.Escape(args[0])))
		}
		return runParent(c, args)
	}
	c.AddCommand(cs.listDeadLettersCommand(), cs.redriveCommand(), cs.purgeCommand())
	return c
}

func (cs commandSet) listDeadLettersCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "list [FUNCTION]",
		Short:             "List dead letters and why they failed",
		Example:           cs.examples("dead-letters ls", "dead-letters ls api"),
		Args:              ArgsBetween(0, 1, ""),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	limit := addLimitFlag(c)
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			deadLetters, err := e.listDeadLetters(ctx, args, *limit)
			if err != nil {
				return err
			}
			resp, err := json.Marshal(deadLetters)
			switch {
			case err != nil:
				return fmt.Errorf("encoding the dead letters: %w", err)
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), deadLetters)
			case len(args) == 1 && len(deadLetters) == 0 && !e.hasFunction(ctx, args[0]):
				return e.UnknownFunctionError(ctx, args[0])
			}
			err = printCalls(c, resp, callListHeader("FAILED"), *limit, "No dead letters found.")
			if err == nil && len(deadLetters) > 0 {
				name := append(args, "FUNCTION")[0]
				fmt.Fprintf(c.ErrOrStderr(), "\nRun %s or %s to find the cause. After fixing it, retry with %s.\n",
					e.Suggest.Command("calls", "ID"), e.Suggest.Command("logs", name), e.Suggest.Command("dead-letters redrive", name))
			}
			return err
		})
	}
	return c
}

// listDeadLetters returns up to limit dead letters of the named functions. If names is empty, it covers all
// functions, including those that have been removed.
func (e *Edge) listDeadLetters(ctx context.Context, names []string, limit int) ([]json.RawMessage, error) {
	if len(names) == 0 {
		var counts []callview.DeadLetterCount
		err := e.DoJSON(ctx, http.MethodGet, "/dead-letters", nil, &counts)
		if isNotFound(err) {
			return nil, e.operatorOnlyError()
		}
		if err != nil {
			return nil, err
		}
		for _, count := range counts {
			names = append(names, count.Function)
		}
		slices.Sort(names)
	}
	deadLetters := []json.RawMessage{}
	for _, name := range names {
		if limit > 0 && len(deadLetters) >= limit {
			break
		}
		var page []json.RawMessage
		err := e.DoJSON(ctx, http.MethodGet, deadLettersPath(name)+"?limit="+strconv.Itoa(limit-len(deadLetters)), nil, &page)
		if isNotFound(err) {
			return nil, e.operatorOnlyError()
		}
		if err != nil {
			return nil, err
		}
		deadLetters = append(deadLetters, page...)
	}
	return deadLetters, nil
}

func deadLettersPath(function string) string { return "/dead-letters/" + url.PathEscape(function) }

func (cs commandSet) redriveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "redrive FUNCTION [ID]",
		Short:             "Retry one dead letter, or all of a function",
		Example:           cs.examples("dead-letters redrive api", "dead-letters redrive api ID"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args: ArgsBetween(1, 2,
			"missing function name; list the dead letters with "+cs.command("dead-letters ls")),
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return cs.redriveOrPurge(c, args, *asJSON, http.MethodPost, "/redrive", func(out io.Writer, n int) {
			fmt.Fprintf(out, "%s of %s queued for retry\n", userinput.FormatCount(n, "dead letter"), args[0])
		})
	}
	return c
}

func (cs commandSet) purgeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "purge FUNCTION (ID | --all)",
		Short:             "Delete dead letters and their stored requests",
		Example:           cs.examples("dead-letters purge api ID", "dead-letters purge api --all"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 2, "expected a function name, and a dead letter's ID or --all"),
	}
	purgeAll := c.Flags().Bool("all", false, "delete all dead letters of the function")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *purgeAll == (len(args) == 2) {
			return program.UsageErrorf("specify either the ID of a dead letter or --all")
		}
		return cs.redriveOrPurge(c, args, *asJSON, http.MethodDelete, "", func(out io.Writer, n int) {
			fmt.Fprintf(out, "%s of %s deleted\n", userinput.FormatCount(n, "dead letter"), args[0])
		})
	}
	return c
}

// redriveOrPurge redrives or purges the dead letters of the function args[0], or only the one with the ID
// args[1]. The operation is selected by method and by path, which is appended to the function's dead letter
// URL. It passes the number of affected calls to printResult.
func (cs commandSet) redriveOrPurge(
	c *cobra.Command, args []string, asJSON bool, method, path string, printResult func(out io.Writer, n int),
) error {
	if err := cs.resolve(c, args[:1], KindFunction); err != nil {
		return err
	}
	path = deadLettersPath(args[0]) + path
	if len(args) == 2 && !uuidPattern.MatchString(args[1]) && !isShortID(args[1]) {
		return program.UsageErrorf("invalid ID %q; list the dead letters with %s",
			args[1], cs.suggester().Command("dead-letters ls", args[0]))
	}
	return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
		if len(args) == 2 && isShortID(args[1]) {
			id, err := e.expandShortID(ctx, c, args[1], asJSON)
			if id == "" { // without an ID, the request would affect all dead letters
				return cmp.Or(err, fmt.Errorf("%s is the name of a function; give the whole ID", args[1]))
			}
			args[1] = id
		}
		if len(args) == 2 {
			path += "?id=" + args[1]
		}
		ctx, cancel := context.WithTimeout(ctx, maxLongPoll+requestTimeout)
		defer cancel()
		var counts struct {
			callview.RedriveResult
			callview.PurgeResult
		}
		var resp json.RawMessage
		err := e.doJSONNoTimeout(ctx, method, path, nil, &resp)
		if isNotFound(err) {
			return e.operatorOnlyError()
		}
		if err == nil {
			err = json.Unmarshal(resp, &counts)
		}
		affected := int(counts.Redriven + counts.Purged)
		switch {
		case err != nil:
			return err
		case asJSON:
			return PrintJSON(c.OutOrStdout(), resp)
		case affected == 0 && len(args) == 2:
			return e.diagnoseDeadLetterNotFound(ctx, args[0], args[1])
		case affected == 0 && !e.hasFunction(ctx, args[0]):
			return e.UnknownFunctionError(ctx, args[0])
		}
		printResult(c.OutOrStdout(), affected)
		return nil
	})
}

// diagnoseDeadLetterNotFound returns the error for an ID that is not among the function's dead letters.
func (e *Edge) diagnoseDeadLetterNotFound(ctx context.Context, function, id string) error {
	var call asyncCall
	err := e.DoJSON(ctx, http.MethodGet, "/async-calls/"+id, nil, &call)
	switch {
	case err != nil: // the status is gone too
	case call.State != "Dead":
		return fmt.Errorf("call %s is not a dead letter: its state is %s; see %s",
			id, call.StateName(), e.Suggest.Command("calls", id))
	case call.Function != function:
		return fmt.Errorf("dead letter %s not found for %s; the call was sent to %s", id, function, call.Function)
	}
	return fmt.Errorf("dead letter %s not found; it may have been retried or deleted, or have expired", id)
}
