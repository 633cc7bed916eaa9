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

// asker makes the commands.
type asker struct{ connect Connect }

// with runs do on the edge that was found.
func (a asker) with(c *cobra.Command, do func(context.Context, *Edge) error) error {
	edge, err := a.connect(c.Context())
	if err != nil {
		return err
	}
	defer edge.Close()
	return do(c.Context(), edge)
}

// Function is a line of an edge's list of functions.
type Function struct {
	Name       string `json:"Name"`
	State      string `json:"State"`  // Ready, Starting, Draining, Asleep, Crashing or Broken
	Reason     string `json:"Reason"` // why it has its replicas; empty: the caller may not know
	Visibility string `json:"Visibility"`
	PodType    string `json:"PodType"`

	NumberReady     int `json:"NumberReady"`
	NumberRequested int `json:"NumberRequested"`

	// Paused is true while an operator holds the function at zero replicas.
	Paused bool `json:"Paused,omitempty"`

	// Trouble is the kind of the function's worst trouble, and TroubleText is its sentence.
	Trouble     string `json:"Trouble,omitempty"`
	TroubleText string `json:"TroubleText,omitempty"`
}

// Functions lists what the edge knows.
func (e *Edge) Functions(ctx context.Context) ([]Function, error) {
	var home struct {
		Functions []Function `json:"Functions"`
	}
	return home.Functions, e.Ask(ctx, http.MethodGet, "/", nil, &home)
}

const nameOne = "name a function; `slimfaas ls` lists them"

// knows says whether there is a function of that name.
func (e *Edge) knows(ctx context.Context, name string) bool {
	return e.Ask(ctx, http.MethodGet, "/status-function/"+url.PathEscape(name), nil, nil) == nil
}

// noFunction says what a 404 about a function means. Some routes are for operators alone, and answer others as if there were none.
func (e *Edge) noFunction(ctx context.Context, name string) error {
	if e.knows(ctx, name) {
		return e.noOperator()
	}
	return e.NoSuch(ctx, name)
}

func (e *Edge) noOperator() error {
	return fmt.Errorf("%s tells this to operators only: ask from inside the container, as in `docker exec NAME /edge ls`, or its port 5001", e.url)
}

// names completes the names of functions.
func (a asker) names(c *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		_ = a.with(c, func(ctx context.Context, e *Edge) error { // a shell that completes wants no errors
			all, err := e.Functions(ctx)
			for _, f := range all {
				names = append(names, f.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (a asker) list() *cobra.Command {
	c := &cobra.Command{
		Use: "ls", Short: "List the functions: which are awake, why, and what is wrong", GroupID: functions,
		Aliases: []string{"list", "status", "ps"}, Args: Words(0, 0, ""),
	}
	raw := JSONFlag(c)
	watch := c.Flags().BoolP("watch", "w", false, "list them again when something changes, until Ctrl-C")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return a.with(c, func(ctx context.Context, e *Edge) error {
			if *watch {
				return e.watchFunctions(ctx, c.OutOrStdout(), *raw)
			}
			if *raw {
				var home struct {
					Functions json.RawMessage `json:"Functions"`
				}
				if err := e.Ask(ctx, http.MethodGet, withTroubles, nil, &home); err != nil {
					return err
				}
				return PrintJSON(c.OutOrStdout(), home.Functions)
			}
			var all overview
			if err := e.Ask(ctx, http.MethodGet, withTroubles, nil, &all); err != nil {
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

// displayState is a function's state as people read it. Programs see a paused function as Asleep or Draining.
func displayState(state string, paused bool) string {
	if paused && state == "Asleep" {
		return "Paused"
	}
	return state
}

// watchPause is the time between two lists of functions.
const watchPause = 500 * time.Millisecond

// watchFunctions prints the list of functions whenever it has changed, until ctx ends.
func (e *Edge) watchFunctions(ctx context.Context, out io.Writer, raw bool) error {
	told := ""
	for {
		var all overview
		err := e.Ask(ctx, http.MethodGet, withTroubles, nil, &all)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		var text strings.Builder
		if raw {
			err = PrintJSON(&text, all.Functions)
		} else {
			err = all.print(&text)
		}
		if err != nil {
			return err
		}
		if now := text.String(); now != told {
			if told != "" {
				fmt.Fprintln(out)
			}
			fmt.Fprint(out, now)
			told = now
		}
		if !notify.Pause(ctx, watchPause) {
			return nil
		}
	}
}

func (a asker) wake() *cobra.Command {
	c := &cobra.Command{
		Use: "wake FUNCTION", Short: "Wake a function that sleeps", GroupID: functions,
		Example: "  slimfaas wake fibonacci1 --wait 30s", ValidArgsFunction: a.names,
		Args: Words(1, 1, nameOne),
	}
	wait := c.Flags().Duration("wait", 0, "wait until it is ready, for at most 1m")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *wait < 0 || *wait > longestWait {
			return program.Misusef("--wait is at most %s", short(longestWait))
		}
		return a.with(c, func(ctx context.Context, e *Edge) error {
			path, says := "/wake-function/"+url.PathEscape(args[0]), called(c.Root(), " wakes; `slimfaas ls` shows when it is ready")
			if *wait > 0 {
				path, says = path+"?wait="+wait.String(), " is ready"
			}
			ctx, cancel := context.WithTimeout(ctx, *wait+askTimeout)
			defer cancel()
			err := e.ask(ctx, http.MethodPost, path, nil, nil)
			if missing(err) {
				return e.noFunction(ctx, args[0])
			}
			if err == nil {
				fmt.Fprintln(c.OutOrStdout(), args[0]+says)
			}
			return err
		})
	}
	return c
}

func (a asker) scale() *cobra.Command {
	c := &cobra.Command{
		Use: "scale FUNCTION REPLICAS", Short: "Give a function a number of replicas for a while", GroupID: functions,
		Example: "  slimfaas scale fibonacci1 3 --for 10m", ValidArgsFunction: a.names,
		Args: Words(2, 2, "name a function and a number of replicas, as in `slimfaas scale fibonacci1 3`"),
	}
	during := c.Flags().Duration("for", time.Minute, "how long; then SlimFaas decides again")
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		replicas, err := strconv.ParseUint(args[1], 10, 31)
		if err != nil {
			return program.Misusef("%q is no number of replicas", args[1])
		}
		if *during < time.Second {
			return program.Misusef("--for %s is less than a second", *during)
		}
		return a.with(c, func(ctx context.Context, e *Edge) error {
			var answer json.RawMessage
			ask := map[string]any{"Replicas": replicas, "ForSeconds": int64(*during / time.Second)}
			err := e.Ask(ctx, http.MethodPut, "/scale/"+url.PathEscape(args[0]), ask, &answer)
			switch {
			case missing(err):
				return e.noFunction(ctx, args[0])
			case err != nil:
				return err
			case *raw:
				return PrintJSON(c.OutOrStdout(), answer)
			}
			fmt.Fprintf(c.OutOrStdout(), "%s gets %s for %s\n", args[0], count(replicas, "replica"), short(*during))
			var state sleepState
			err = json.Unmarshal(answer, &state)
			if err == nil && replicas == 0 && state.staysAwake() {
				fmt.Fprintf(c.OutOrStdout(), "%s stays awake for now: %s\n", args[0], state.cause())
			}
			return nil
		})
	}
	return c
}

// explanation is what the leading scaler says of a function.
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
		Parked     int `json:"Parked"`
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
			Name  string `json:"Name"`
			Words string `json:"Words"`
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

func (a asker) explain() *cobra.Command {
	c := &cobra.Command{
		Use: "explain FUNCTION", Short: "Say why a function sleeps or is awake, and what is wrong with it", GroupID: functions,
		Example: "  slimfaas explain fibonacci1\n  slimfaas explain job/greet               # why the runs of a job wait",
		Args:    Words(1, 1, nameOne), ValidArgsFunction: a.names,
	}
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(c, func(ctx context.Context, e *Edge) error {
			var answer json.RawMessage
			job, ofJob := strings.CutPrefix(args[0], "job/")
			path := "/explain/" + url.PathEscape(args[0])
			if ofJob {
				path = "/explain/job/" + url.PathEscape(job)
			}
			err := e.Ask(ctx, http.MethodGet, path, nil, &answer)
			switch {
			case missing(err) && ofJob:
				if e.Ask(ctx, http.MethodGet, "/job/"+url.PathEscape(job), nil, nil) == nil {
					return e.noOperator()
				}
				return e.noJob(ctx, job)
			case missing(err):
				return e.noFunction(ctx, args[0])
			case err != nil:
				return err
			case *raw:
				return PrintJSON(c.OutOrStdout(), answer)
			case ofJob:
				return explainJob(c.OutOrStdout(), answer)
			}
			var x explanation
			if err := json.Unmarshal(answer, &x); err != nil {
				return fmt.Errorf("reading the explanation: %w", err)
			}
			return x.print(c.OutOrStdout())
		})
	}
	return c
}

// print says it in words: first what matters, then the facts behind it, without those that are empty.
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
	say := func(what string, values ...string) {
		for _, value := range values {
			if value != "" {
				rows = append(rows, []string{"  " + what, value})
				what = ""
			}
		}
	}
	f := &x.Facts
	say("changes with", x.WhatWouldChangeIt)
	say("replicas", counts(
		"wanted", x.Replicas.Wanted, "ready", x.Replicas.Ready, "starting", x.Replicas.Starting, "finishing their calls", x.Replicas.Draining,
	))
	say("scaled by", x.ScaledBy)
	say("calls", counts(
		"running", f.InFlight+f.Deliveries, "open streams", f.Streams, "held until it is ready", f.Parked,
		"in the queue", f.Queued, "waiting for another try", f.Waiting, "waiting for a callback", f.Awaiting,
	))
	say("async calls", x.AsyncCalls)
	if f.NextTryInMs != nil {
		say("next try", "in "+short(time.Duration(*f.NextTryInMs)*time.Millisecond))
	}
	if f.LastActiveAgoMs != nil {
		say("last used", short(time.Duration(*f.LastActiveAgoMs)*time.Millisecond)+" ago")
	}
	if s := x.Scaling; s != nil {
		if s.Suggested {
			say("suggestion", count(s.Replicas, "replica"))
		}
		for _, signal := range s.Signals {
			say(signal.Name, signal.Formula, signal.Unknown)
		}
		for _, limit := range s.Limits {
			say("limit", limit.Name+": "+limit.Words)
		}
		const shown = 3 // --json has all of them
		for _, change := range slices.Backward(s.Changes[max(len(s.Changes)-shown, 0):]) {
			ago := short(time.Duration(change.AgoMs) * time.Millisecond)
			say("changed", fmt.Sprintf("%s ago from %d to %d: %s", ago, change.From, change.To, change.Reason))
		}
	}
	say("depends on", strings.Join(f.DependsOn, ", "))
	say("waits for", strings.Join(x.Awaited, ", "))
	say("port", x.Port)
	say("not ready", x.NotReady...)
	say("PROBLEM", x.Problems...)
	say("warning", x.Warnings...)
	return Table(out, rows)
}

// counts writes pairs of a name and a number as "2 ready, 1 starting", without those that are 0.
func counts(pairs ...any) string {
	var all []string
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != 0 {
			all = append(all, fmt.Sprint(pairs[i+1], " ", pairs[i]))
		}
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// count is a number with its noun.
func count[N ~int | ~uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// short writes a duration as people say it: with its largest unit, or two.
func short(d time.Duration) string {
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
