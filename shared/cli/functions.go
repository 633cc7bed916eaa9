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
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/program"
)

// commandSet builds the subcommands, which share one way of connecting to an edge.
type commandSet struct{ connect Connect }

// withEdge connects to the edge, calls do, and closes the connection.
func (a commandSet) withEdge(c *cobra.Command, do func(context.Context, *Edge) error) error {
	edge, err := a.connect(c.Context())
	if err != nil {
		return err
	}
	defer edge.Close()
	return do(c.Context(), edge)
}

// Function is an entry in an edge's list of functions.
type Function struct {
	Name       string `json:"Name"`
	State      string `json:"State"`  // Ready, Starting, Draining, Asleep, Crashing or Broken
	Reason     string `json:"Reason"` // explains the replica count; empty if the caller may not see it
	Visibility string `json:"Visibility"`
	PodType    string `json:"PodType"`

	NumberReady     int `json:"NumberReady"`
	NumberRequested int `json:"NumberRequested"`

	// Paused is true while an operator holds the function at zero replicas.
	Paused bool `json:"Paused,omitempty"`

	// Trouble is the kind of the function's most severe health issue, and TroubleText describes it.
	Trouble     string `json:"Trouble,omitempty"`
	TroubleText string `json:"TroubleText,omitempty"`
}

// Functions returns the functions that are visible to this caller.
func (e *Edge) Functions(ctx context.Context) ([]Function, error) {
	var home struct {
		Functions []Function `json:"Functions"`
	}
	return home.Functions, e.Ask(ctx, http.MethodGet, "/", nil, &home)
}

const missingFunctionMessage = "name a function; `slimfaas ls` lists them"

// hasFunction reports whether the edge has a function with the given name.
func (e *Edge) hasFunction(ctx context.Context, name string) bool {
	return e.Ask(ctx, http.MethodGet, "/status-function/"+url.PathEscape(name), nil, nil) == nil
}

// explainFunctionNotFound returns the error for a 404 from a route about a function. Operator-only routes
// also respond with 404 to other callers, so it checks whether the function exists.
func (e *Edge) explainFunctionNotFound(ctx context.Context, name string) error {
	if e.hasFunction(ctx, name) {
		return e.operatorOnlyError()
	}
	return e.NoSuch(ctx, name)
}

func (e *Edge) operatorOnlyError() error {
	return fmt.Errorf("%s tells this to operators only: ask from inside the container, as in `docker exec NAME /edge ls`, or its port 5001", e.url)
}

// completeFunctionNames provides shell completion for a function name.
func (a commandSet) completeFunctionNames(c *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		_ = a.withEdge(c, func(ctx context.Context, e *Edge) error { // completion ignores errors
			all, err := e.Functions(ctx)
			for _, f := range all {
				names = append(names, f.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (a commandSet) listCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "ls", Short: "List the functions: which are awake, why, and what is wrong", GroupID: groupFunctions,
		Aliases: []string{"list", "status", "ps"}, Args: Words(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	watch := c.Flags().BoolP("watch", "w", false, "list them again when something changes, until Ctrl-C")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.withEdge(c, func(ctx context.Context, e *Edge) error {
			if *watch {
				return e.watchFunctions(ctx, c.OutOrStdout(), *asJSON)
			}
			if *asJSON {
				var home struct {
					Functions json.RawMessage `json:"Functions"`
				}
				if err := e.Ask(ctx, http.MethodGet, overviewPath, nil, &home); err != nil {
					return err
				}
				return PrintJSON(c.OutOrStdout(), home.Functions)
			}
			var all overview
			if err := e.Ask(ctx, http.MethodGet, overviewPath, nil, &all); err != nil {
				return err
			}
			return all.print(c.OutOrStdout())
		})
	}
	return c
}

func functionRows(all []Function) [][]string {
	rows := [][]string{{"FUNCTION", "STATE", "READY", "VISIBILITY", "WHY"}}
	for _, f := range all {
		why := f.Reason
		if f.TroubleText != "" {
			why = strings.TrimSuffix(f.TroubleText, ".") + "; " + why
		}
		ready := fmt.Sprintf("%d/%d", f.NumberReady, f.NumberRequested)
		rows = append(rows, []string{f.Name, displayState(f.State, f.Paused), ready, f.Visibility, why})
	}
	return rows
}

// displayState returns the state shown to users. The API reports a paused function as Asleep or Draining.
func displayState(state string, paused bool) string {
	if paused && state == "Asleep" {
		return "Paused"
	}
	return state
}

// watchInterval is how often `ls --watch` polls the edge.
const watchInterval = 500 * time.Millisecond

// watchFunctions prints the list of functions whenever it has changed, until ctx ends.
func (e *Edge) watchFunctions(ctx context.Context, out io.Writer, asJSON bool) error {
	lastPrinted := ""
	for {
		var all overview
		err := e.Ask(ctx, http.MethodGet, overviewPath, nil, &all)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		var text strings.Builder
		if asJSON {
			err = PrintJSON(&text, all.Functions)
		} else {
			err = all.print(&text)
		}
		if err != nil {
			return err
		}
		if now := text.String(); now != lastPrinted {
			if lastPrinted != "" {
				fmt.Fprintln(out)
			}
			fmt.Fprint(out, now)
			lastPrinted = now
		}
		if !notify.Pause(ctx, watchInterval) {
			return nil
		}
	}
}

func (a commandSet) wakeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "wake FUNCTION", Short: "Wake a function that sleeps", GroupID: groupFunctions,
		Example: "  slimfaas wake fibonacci1 --wait 30s", ValidArgsFunction: a.completeFunctionNames,
		Args: Words(1, 1, missingFunctionMessage),
	}
	wait := c.Flags().Duration("wait", 0, "wait until it is ready, for at most 1m")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *wait < 0 || *wait > maxLongPoll {
			return program.Misusef("--wait is at most %s", formatDuration(maxLongPoll))
		}
		return a.withEdge(c, func(ctx context.Context, e *Edge) error {
			path, message := "/wake-function/"+url.PathEscape(args[0]), withProgramName(c.Root(), " wakes; `slimfaas ls` shows when it is ready")
			if *wait > 0 {
				path, message = path+"?wait="+wait.String(), " is ready"
			}
			ctx, cancel := context.WithTimeout(ctx, *wait+requestTimeout)
			defer cancel()
			err := e.doJSONNoTimeout(ctx, http.MethodPost, path, nil, nil)
			if isNotFound(err) {
				return e.explainFunctionNotFound(ctx, args[0])
			}
			if err == nil {
				fmt.Fprintln(c.OutOrStdout(), args[0]+message)
			}
			return err
		})
	}
	return c
}

func (a commandSet) scaleCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "scale FUNCTION REPLICAS", Short: "Give a function a number of replicas for a while", GroupID: groupFunctions,
		Example: "  slimfaas scale fibonacci1 3 --for 10m", ValidArgsFunction: a.completeFunctionNames,
		Args: Words(2, 2, "name a function and a number of replicas, as in `slimfaas scale fibonacci1 3`"),
	}
	duration := c.Flags().Duration("for", time.Minute, "how long; then SlimFaas decides again")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		replicas, err := strconv.ParseUint(args[1], 10, 31)
		if err != nil {
			return program.Misusef("%q is no number of replicas", args[1])
		}
		if *duration < time.Second {
			return program.Misusef("--for %s is less than a second", *duration)
		}
		return a.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			body := map[string]any{"Replicas": replicas, "ForSeconds": int64(*duration / time.Second)}
			err := e.Ask(ctx, http.MethodPut, "/scale/"+url.PathEscape(args[0]), body, &resp)
			switch {
			case isNotFound(err):
				return e.explainFunctionNotFound(ctx, args[0])
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			fmt.Fprintf(c.OutOrStdout(), "%s gets %s for %s\n", args[0], pluralize(replicas, "replica"), formatDuration(*duration))
			var state sleepState
			err = json.Unmarshal(resp, &state)
			if err == nil && replicas == 0 && state.staysAwake() {
				fmt.Fprintf(c.OutOrStdout(), "%s stays awake for now: %s\n", args[0], state.awakeReason())
			}
			return nil
		})
	}
	return c
}

// explanation is the response of /explain: the leading scaler's reasons for a function's replica count.
type explanation struct {
	Function          string `json:"Function"`
	Reason            string `json:"Reason"`
	WhatWouldChangeIt string `json:"WhatWouldChangeIt"`
	ScaledBy          string `json:"ScaledBy"`
	AsyncCalls        string `json:"AsyncCalls"`
	Port              string `json:"Port"`
	Leader            string `json:"Leader"`

	Pause *struct {
		Stopped bool `json:"Stopped"`
	} `json:"Pause"` // nil if the function is not paused
	Replicas struct {
		Wanted   int `json:"Wanted"`
		Ready    int `json:"Ready"`
		Starting int `json:"Starting"`
		Draining int `json:"Draining"`
	} `json:"Replicas"`
	Facts struct {
		InFlight   int `json:"InFlight"`
		Streams    int `json:"Streams"`
		Pending    int `json:"Parked"`
		Deliveries int `json:"Deliveries"`
		Queued     int `json:"Queued"`
		Running    int `json:"Running"`
		Awaiting   int `json:"Awaiting"`
		Waiting    int `json:"Waiting"`

		LastActiveAgoMs *int64   `json:"LastActiveAgoMs"`
		NextTryInMs     *int64   `json:"NextTryInMs"`
		DependsOn       []string `json:"DependsOn"`
	} `json:"Facts"`
	Scaling *struct {
		Wanted    int  `json:"Wanted"`
		Replicas  int  `json:"Replicas"`
		Suggested bool `json:"Suggested"`

		Signals []struct {
			Name    string `json:"Name"`
			Formula string `json:"Formula"`
			Unknown string `json:"Unknown"`
		} `json:"Signals"`
		Limits []struct {
			Name        string `json:"Name"`
			Description string `json:"Words"`
		} `json:"Limits"`
		Changes []struct {
			AgoMs  int64  `json:"AgoMs"`
			From   int    `json:"From"`
			To     int    `json:"To"`
			Reason string `json:"Reason"`
		} `json:"Changes"`
	} `json:"Scaling"`
	Awaited  []string `json:"Awaited"`
	NotReady []string `json:"NotReady"`
	Problems []string `json:"Problems"`
	Warnings []string `json:"Warnings"`
}

func (a commandSet) explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "explain FUNCTION", Short: "Say why a function sleeps or is awake, and what is wrong with it", GroupID: groupFunctions,
		Example: "  slimfaas explain fibonacci1\n  slimfaas explain job/greet               # why the runs of a job wait",
		Args:    Words(1, 1, missingFunctionMessage), ValidArgsFunction: a.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			job, isJob := strings.CutPrefix(args[0], "job/")
			path := "/explain/" + url.PathEscape(args[0])
			if isJob {
				path = "/explain/job/" + url.PathEscape(job)
			}
			err := e.Ask(ctx, http.MethodGet, path, nil, &resp)
			switch {
			case isNotFound(err) && isJob:
				if e.Ask(ctx, http.MethodGet, "/job/"+url.PathEscape(job), nil, nil) == nil {
					return e.operatorOnlyError()
				}
				return e.unknownJobError(ctx, job)
			case isNotFound(err):
				return e.explainFunctionNotFound(ctx, args[0])
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			case isJob:
				return explainJob(c.OutOrStdout(), resp)
			}
			var x explanation
			if err := json.Unmarshal(resp, &x); err != nil {
				return fmt.Errorf("reading the explanation: %w", err)
			}
			return x.print(c.OutOrStdout())
		})
	}
	return c
}

// print writes a one-line summary followed by a table of the details that are not empty.
func (x *explanation) print(out io.Writer) error {
	state := "sleeps"
	switch {
	case x.Pause != nil:
		state = "is paused"
	case x.Replicas.Ready > 0:
		state = "is awake"
	case x.Replicas.Wanted > 0:
		state = "is not ready yet"
	}
	fmt.Fprintf(out, "%s %s: %s.\n", x.Function, state, printable.Escape(cmp.Or(strings.TrimPrefix(x.Reason, "it sleeps: "), "no reason is known")))
	var rows [][]string
	addRows := func(label string, values ...string) {
		for _, value := range values {
			if value != "" {
				rows = append(rows, []string{"  " + label, value})
				label = ""
			}
		}
	}
	f := &x.Facts
	addRows("changes with", x.WhatWouldChangeIt)
	addRows("replicas", formatCounts(
		"wanted", x.Replicas.Wanted, "ready", x.Replicas.Ready, "starting", x.Replicas.Starting, "finishing their calls", x.Replicas.Draining,
	))
	addRows("scaled by", x.ScaledBy)
	addRows("calls", formatCounts(
		"running", f.InFlight+f.Deliveries, "open streams", f.Streams, "held until it is ready", f.Pending,
		"in the queue", f.Queued, "waiting for another try", f.Waiting, "waiting for a callback", f.Awaiting,
	))
	addRows("async calls", x.AsyncCalls)
	if f.NextTryInMs != nil {
		addRows("next try", "in "+formatDuration(time.Duration(*f.NextTryInMs)*time.Millisecond))
	}
	if f.LastActiveAgoMs != nil {
		addRows("last used", formatDuration(time.Duration(*f.LastActiveAgoMs)*time.Millisecond)+" ago")
	}
	if s := x.Scaling; s != nil {
		if s.Suggested {
			addRows("suggestion", pluralize(s.Replicas, "replica"))
		}
		for _, signal := range s.Signals {
			addRows(signal.Name, signal.Formula, signal.Unknown)
		}
		for _, limit := range s.Limits {
			addRows("limit", limit.Name+": "+limit.Description)
		}
		const shown = 3 // --json has all of them
		for _, change := range slices.Backward(s.Changes[max(len(s.Changes)-shown, 0):]) {
			ago := formatDuration(time.Duration(change.AgoMs) * time.Millisecond)
			addRows("changed", fmt.Sprintf("%s ago from %d to %d: %s", ago, change.From, change.To, change.Reason))
		}
	}
	addRows("depends on", strings.Join(f.DependsOn, ", "))
	addRows("waits for", strings.Join(x.Awaited, ", "))
	addRows("port", x.Port)
	addRows("not ready", x.NotReady...)
	addRows("PROBLEM", x.Problems...)
	addRows("warning", x.Warnings...)
	return Table(out, rows)
}

// formatCounts formats alternating labels and numbers as "2 ready, 1 starting", omitting zeros.
func formatCounts(pairs ...any) string {
	var all []string
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != 0 {
			all = append(all, fmt.Sprint(pairs[i+1], " ", pairs[i]))
		}
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// pluralize returns n followed by noun, in the plural unless n is 1.
func pluralize[N ~int | ~uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// formatDuration rounds d to its largest one or two units, as in "3d" or "1h30m".
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Hour:
		d = d.Round(time.Minute)
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Second:
		return d.Round(time.Second).String()
	default:
		return d.Round(time.Millisecond).String()
	}
}
