package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// commandSet builds the subcommands, which share one way of connecting to an edge.
type commandSet struct {
	program  string // the name of the executable
	connect  Connect
	platform Platform // may be nil
}

// withEdge calls action with an HTTP client for the edge's API, and closes the client afterwards.
func (cs commandSet) withEdge(c *cobra.Command, action func(context.Context, *Edge) error) error {
	edge, err := cs.connect(c.Context())
	if err != nil {
		return err
	}
	defer edge.Close()
	edge.platform = cs.platform
	edge.Suggest = cs.suggester()
	return action(c.Context(), edge)
}

// Function is an entry in an edge's list of functions.
type Function struct {
	Name   string `json:"Name"`
	State  string `json:"State"`  // Ready, Starting, Draining, Asleep, Crashing or Broken
	Reason string `json:"Reason"` // explains the replica count; empty if the caller may not see it
	// Visibility is Public, or Private if only internal callers may call the function.
	Visibility string `json:"Visibility"`
	// PodType is the kind of workload, such as Deployment or StatefulSet.
	PodType string `json:"PodType"`

	// NumberReady and NumberRequested are the ready and the desired number of replicas.
	NumberReady     int `json:"NumberReady"`
	NumberRequested int `json:"NumberRequested"`

	// Paused is true while an operator has paused the function, which keeps it at zero replicas.
	Paused bool `json:"Paused,omitempty"`
	// Stopped is true while the function's container is stopped by hand.
	Stopped bool `json:"Stopped,omitempty"`

	// Trouble names the kind of the function's most severe health issue, and TroubleText describes that issue
	// to users. Both are empty for a healthy function.
	Trouble     string `json:"Trouble,omitempty"`
	TroubleText string `json:"TroubleText,omitempty"`
}

// Functions returns the functions that are visible to this caller.
func (e *Edge) Functions(ctx context.Context) ([]Function, error) {
	var root struct {
		Functions []Function `json:"Functions"`
	}
	return root.Functions, e.DoJSON(ctx, http.MethodGet, "/", nil, &root)
}

func (cs commandSet) missingFunctionMessage() string {
	return "specify a function; " + cs.command("ls") + " lists them"
}

// hasFunction reports whether the edge has a function with the given name.
func (e *Edge) hasFunction(ctx context.Context, name string) bool {
	return e.DoJSON(ctx, http.MethodGet, "/status-function/"+url.PathEscape(name), nil, nil) == nil
}

// diagnoseFunctionNotFound returns the error for a 404 from a route about a function. Operator-only routes
// also respond with 404 to other callers, so it checks whether the function exists.
func (e *Edge) diagnoseFunctionNotFound(ctx context.Context, name string) error {
	if e.hasFunction(ctx, name) {
		return e.operatorOnlyError()
	}
	return e.UnknownFunctionError(ctx, name)
}

// operatorOnlyError returns the error for a route that the edge hides from this caller because it is not an
// operator.
func (e *Edge) operatorOnlyError() error {
	return fmt.Errorf("%s makes this available to operators only: set SLIMFAAS_URL to the internal port (5001), "+
		"which is 30031 on a laptop, or run the command in the edge's container, as in `docker exec NAME /edge ls`", e.url)
}

// completeFunctionNames provides shell completion for a function name.
func (cs commandSet) completeFunctionNames(
	c *cobra.Command, args []string, _ string,
) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		_ = cs.withEdge(c, func(ctx context.Context, e *Edge) error { // completion ignores errors
			functions, err := e.Functions(ctx)
			for _, f := range functions {
				names = append(names, f.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// listVariant tells apart the commands that list functions.
type listVariant int

const (
	listFunctions      listVariant = iota
	listWithProcesses              // also shows the helper processes of a local stack
	listOrResourceType             // an unknown name may be a misspelt subcommand of `get`
)

func (cs commandSet) listCommand(variant listVariant) *cobra.Command {
	c := &cobra.Command{
		Use:   "ls [FUNCTION]",
		Short: "List functions with their state, URL and problems",
		Long: `List the functions with their state, ready and desired replicas, and URL. Any problems are listed
below the table, each with the command to run next.`,
		Example: cs.examples(
			"ls",
			"ls api      # one function",
			"ls --watch  # print again after each change"),
		Aliases:           []string{"list", "status", "ps"},
		Args:              ArgsBetween(0, 1, ""),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	watch := c.Flags().BoolP("watch", "w", false, "print the list again after each change, until Ctrl-C")
	includeProcesses := variant == listWithProcesses
	kinds := []Kind{KindFunction}
	if includeProcesses {
		kinds = append(kinds, KindProcess)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := cs.resolve(c, args, kinds...); err != nil {
			return err
		}
		if name, ok := cs.processArg(args); ok && includeProcesses {
			return cs.showProcess(c, name, *asJSON, *watch)
		}
		name, isJob, err := parseResource(args)
		if err != nil {
			return err
		}
		if isJob {
			return program.UsageErrorf("use %s to list the runs of a job", cs.suggester().Command("jobs", name))
		}
		hasProcessSection := includeProcesses && cs.platform != nil && name == "" && !*asJSON
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			if *watch {
				var watching sync.WaitGroup
				defer watching.Wait()
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				if out := c.OutOrStdout(); hasProcessSection {
					watching.Go(func() { cs.watchProcesses(ctx, out, "", processSection) })
				}
				return e.watchFunctions(ctx, c, name, *asJSON)
			}
			current, err := e.fetchOverview(ctx, name)
			switch {
			case err != nil:
				return err
			case name != "" && len(current.Functions) == 0 && len(current.Followers) > 0:
				return printFollower(c.OutOrStdout(), current.Followers[0], *asJSON)
			case name != "" && len(current.Functions) == 0 && variant == listOrResourceType:
				return fmt.Errorf("no function or resource type is named %q%s; the types are functions, jobs, calls, "+
					"dead-letters, workers and data", name, didYouMean(name, e.functionNames(ctx)))
			case name != "" && len(current.Functions) == 0:
				return e.UnknownFunctionError(ctx, name)
			case *asJSON:
				entries := []json.RawMessage{}
				for i := range current.Functions {
					entries = append(entries, current.Functions[i].raw)
				}
				return PrintJSON(c.OutOrStdout(), entries)
			}
			e.addMissingSleepTimes(ctx, current)
			err = e.printOverview(c.OutOrStdout(), current)
			if err == nil && hasProcessSection {
				processes, _ := cs.platform.Processes(ctx)
				fmt.Fprint(c.OutOrStdout(), processSection(processes))
			}
			return err
		})
	}
	return c
}

// printOverview prints o, with remedies that select this installation.
func (e *Edge) printOverview(out io.Writer, o *overview) error {
	for i := range o.Issues {
		o.Issues[i].Remedy = e.addSelection(o.Issues[i].Remedy)
	}
	return o.print(out, e.Suggest)
}

// displayState returns the state shown to users. The API reports a paused or stopped function as Asleep or Draining.
func displayState(state string, paused, stopped bool) string {
	switch {
	case state == "Asleep" && paused:
		return "Paused"
	case state == "Asleep" && stopped:
		return "Stopped"
	}
	return state
}

// watchInterval is how often `ls --watch` polls the edge.
const watchInterval = 500 * time.Millisecond

// watchFunctions prints the named function, or all if name is empty, after each change, until ctx ends.
func (e *Edge) watchFunctions(ctx context.Context, c *cobra.Command, name string, asJSON bool) error {
	out, lastState := c.OutOrStdout(), ""
	render := func(w io.Writer, o *overview) error {
		if !asJSON {
			return e.printOverview(w, o)
		}
		functions := []Function{}
		for i := range o.Functions {
			functions = append(functions, o.Functions[i].brief())
		}
		return PrintJSON(w, functions)
	}
	for {
		current, err := e.fetchOverview(ctx, name)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case name != "" && len(current.Functions) == 0 && lastState == "":
			return e.UnknownFunctionError(ctx, name)
		}
		// A countdown is not a change, so states are compared as of a time when all countdowns have ended.
		withoutCountdowns := *current
		withoutCountdowns.NowUnixMs = math.MaxInt64
		var state strings.Builder
		if err := render(&state, &withoutCountdowns); err != nil {
			return err
		}
		if state.String() != lastState {
			if lastState != "" {
				fmt.Fprintln(out)
			}
			if err := render(out, current); err != nil {
				return err
			}
			lastState = state.String()
		}
		if !notify.Sleep(ctx, watchInterval) {
			return nil
		}
	}
}
