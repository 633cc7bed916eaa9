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
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/printable"
)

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

func (cs commandSet) explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "explain FUNCTION", Short: "Say why a function sleeps or is awake, and what is wrong with it",
		GroupID: groupFunctions,
		Example: "  slimfaas explain fibonacci1\n  slimfaas explain job/greet               # why the runs of a job wait",
		Args:    ArgsBetween(1, 1, missingFunctionMessage), ValidArgsFunction: cs.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			job, isJob := strings.CutPrefix(args[0], "job/")
			path := "/explain/" + url.PathEscape(args[0])
			if isJob {
				path = "/explain/job/" + url.PathEscape(job)
			}
			err := e.DoJSON(ctx, http.MethodGet, path, nil, &resp)
			switch {
			case isNotFound(err) && isJob:
				if e.DoJSON(ctx, http.MethodGet, "/job/"+url.PathEscape(job), nil, nil) == nil {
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
	fmt.Fprintf(out, "%s %s: %s.\n",
		x.Function, state, printable.Escape(cmp.Or(strings.TrimPrefix(x.Reason, "it sleeps: "), "no reason is known")))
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
		"wanted", x.Replicas.Wanted, "ready", x.Replicas.Ready, "starting", x.Replicas.Starting, "finishing their calls",
		x.Replicas.Draining,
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
