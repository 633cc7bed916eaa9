package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
)

// synonyms lists the subcommand names that are interchangeable under every noun.
var synonyms = [][]string{{"ls", "list"}, {"rm", "delete", "purge", "forget"}}

// addSynonyms lets each subcommand of noun that lists or deletes be called as in kubectl and docker.
func addSynonyms(noun *cobra.Command) {
	for _, c := range noun.Commands() {
		for _, names := range synonyms {
			if !slices.Contains(names, c.Name()) {
				continue
			}
			for _, name := range names[:2] {
				if name != c.Name() && !c.HasAlias(name) {
					c.Aliases = append(c.Aliases, name)
				}
			}
		}
	}
}

// rename turns c into a command with another name and help, and the same flags and behavior. example has a
// line for each example.
func (cs commandSet) rename(c *cobra.Command, use, short, example string, aliases ...string) *cobra.Command {
	c.Use = use
	c.Short = short
	c.Long = ""
	c.Aliases = aliases
	c.Example = cs.examples(strings.Split(example, "\n")...)
	return c
}

// getCommand returns the `get` command, which offers the listings under the names that kubectl users expect.
func (cs commandSet) getCommand() *cobra.Command {
	c := cs.rename(cs.listCommand(listOrResourceType), "get [FUNCTION]",
		"List functions, jobs, calls, dead letters, streams, workers or data",
		"get functions\nget function api -o json\nget jobs")
	c.AddCommand(
		cs.rename(cs.listCommand(listFunctions), "functions [FUNCTION]", `List functions (same as "ls")`, "get functions",
			"function", "fn"),
		cs.rename(cs.jobsCommand(), "jobs [JOB]", "List jobs, or the runs of a job", "get jobs", "job"),
		hideFlags(cs.rename(cs.callsCommand(), "calls [FUNCTION | ID]", "List pending async calls", "get calls", "call"),
			"cancel", "retry"),
		cs.rename(cs.listDeadLettersCommand(), "dead-letters [FUNCTION]", "List dead letters", "get dead-letters",
			"dead-letter"),
		cs.rename(cs.listStreamsCommand(), "streams [STREAM]", "List streams and their subscribers", "get streams", "stream"),
		cs.rename(cs.listWorkersCommand(), "workers", "List the names of workers", "get workers", "worker"),
	)
	data := cs.dataCommand()
	listData, _, _ := data.Find([]string{"ls"}) // cannot fail: data has this subcommand
	data.RemoveCommand(listData)
	c.AddCommand(cs.rename(listData, "data [PREFIX]", "List stored values, hashsets or files", "get data"))
	return c
}

// functionsCommand returns the hidden noun `functions`, for those who expect one as in `docker container ls`.
func (cs commandSet) functionsCommand() *cobra.Command {
	c := cs.rename(cs.listCommand(listFunctions), "functions [FUNCTION]", `List functions (same as "ls")`,
		"functions ls", "function")
	c.Hidden = true
	c.AddCommand(cs.rename(cs.listCommand(listFunctions), "ls [FUNCTION]", "List functions", "functions ls"))
	c.AddCommand(&cobra.Command{
		Use:     "rm FUNCTION",
		Short:   "Explain how to remove a function",
		Example: cs.examples("functions rm api"),
		RunE: func(*cobra.Command, []string) error {
			return errors.New("functions are removed where they are defined: use `slimfaas down`, `docker compose rm` " +
				"or `kubectl delete`; to stop one temporarily, use " + cs.command("pause NAME"))
		},
	})
	return c
}

var errCancelWhat = program.UsageErrorf("specify either a call ID, or a function and --all")

// callsNoun returns the `calls` command with the subcommands ls and rm.
func (cs commandSet) callsNoun() *cobra.Command {
	list := hideFlags(cs.rename(cs.callsCommand(), "ls [FUNCTION]", "List pending async calls", "calls ls api"),
		"cancel", "retry")
	remove := hideFlags(cs.rename(cs.callsCommand(), "rm (ID | FUNCTION --all)",
		"Cancel an async call, or all calls of a function that are not running",
		"calls rm ID\ncalls rm api --all"), "cancel", "retry", "wait", "state", "limit")
	all := remove.Flags().Bool("all", false, "cancel all calls of the function that are not running")
	runCalls := remove.RunE
	remove.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 || (*all == callIDPattern.MatchString(args[0]) && !isShortID(args[0])) {
			return errCancelWhat
		}
		_ = c.Flags().Set("cancel", "true") // cannot fail: the command defines the flag
		return runCalls(c, args)
	}
	cs.preferExistingName(list, list.RunE, (*Edge).functionNames)
	cs.preferExistingName(remove, runCalls, (*Edge).functionNames)
	c := cs.callsCommand()
	c.AddCommand(list, remove)
	return c
}

// jobsNoun returns the `jobs` command with the subcommands ls and rm.
func (cs commandSet) jobsNoun() *cobra.Command {
	list := cs.rename(cs.jobsCommand(), "ls [JOB]", "List jobs, or the runs of a job", "jobs ls report")
	remove := hideFlags(cs.rename(cs.jobsCommand(), "rm JOB RUN", "Cancel a job run", "jobs rm report ID"),
		"json", "output")
	runJobs := remove.RunE
	remove.Args, remove.RunE = ArgsBetween(0, 2, ""), cs.cancelRun
	cs.preferExistingName(list, list.RunE, (*Edge).jobNames)
	cs.preferExistingName(remove, runJobs, (*Edge).jobNames)
	c := cs.jobsCommand()
	c.AddCommand(list, remove)
	return c
}

// cancelRun cancels the run args[1] of the job args[0].
func (cs commandSet) cancelRun(c *cobra.Command, args []string) error {
	if len(args) != 2 {
		return program.UsageErrorf("specify a job and a run ID; %s lists the runs", cs.command("jobs JOB"))
	}
	if err := cs.resolve(c, args[:1], KindJob); err != nil {
		return err
	}
	return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
		path := "/job/" + url.PathEscape(args[0]) + "/" + url.PathEscape(args[1]) + "/cancel"
		err := e.DoJSON(ctx, http.MethodPost, path, nil, nil)
		if isNotFound(err) {
			return fmt.Errorf("run %q not found; %s lists the runs", args[1], e.Suggest.Command("jobs", args[0]))
		}
		if err == nil {
			fmt.Fprintf(c.OutOrStdout(), "run %s is cancelled\n", args[1])
		}
		return err
	})
}

// preferExistingName resolves an ambiguity: in `slimfaas jobs list`, "list" is the subcommand sub, unless a job
// has that name. Then runParent gets it as its argument, so that every job and function stays reachable.
func (cs commandSet) preferExistingName(
	sub *cobra.Command, runParent func(*cobra.Command, []string) error, listNames func(*Edge, context.Context) []string,
) {
	runSub := sub.RunE
	sub.RunE = func(c *cobra.Command, args []string) error {
		isName := false
		if len(args) == 0 {
			// If the edge is unreachable, runSub reports that.
			_ = cs.withFunction(c, nil, func(ctx context.Context, e *Edge) error {
				isName = slices.Contains(listNames(e, ctx), c.CalledAs())
				return nil
			})
		}
		if isName {
			return runParent(c, []string{c.CalledAs()})
		}
		return runSub(c, args)
	}
}

// hideFlags leaves the named flags out of the help of c, and returns c.
func hideFlags(c *cobra.Command, names ...string) *cobra.Command {
	for _, name := range names {
		c.Flags().Lookup(name).Hidden = true
	}
	return c
}

// parseResource interprets the arguments NAME, KIND/NAME and KIND NAME, where KIND is function or job.
func parseResource(args []string) (name string, isJob bool, err error) {
	kind, name, hasKind := strings.Cut(strings.Join(args, "/"), "/")
	switch {
	case !hasKind:
		return kind, false, nil
	case kind == "job" || kind == "jobs":
		return name, true, nil
	case kind == "function" || kind == "functions" || kind == "fn":
		return name, false, nil
	}
	return "", false, program.UsageErrorf("unknown resource type %q; use NAME, function/NAME or job/NAME", kind)
}

// outputFlag is the value of --output, which is another way to set the --json flag of its command.
type outputFlag struct{ command *cobra.Command }

func (outputFlag) String() string { return "" }
func (outputFlag) Type() string   { return "string" }

func (f outputFlag) Set(format string) error {
	if format != "json" {
		return errors.New("the only output format is json (omit the flag for text, or pipe the JSON to jq or yq)")
	}
	return f.command.Flags().Set("json", "true") //nolint:wrapcheck // pflag names the flag
}
