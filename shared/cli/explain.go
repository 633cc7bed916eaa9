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

// explanation is the response of /explain. It gives the reasons for a function's replica count, according to
// the leading scaler (the elected process that decides replica counts).
type explanation struct {
	Function string `json:"Function"`
	Reason   string `json:"Reason"`
	// ChangeCondition describes what would have to happen for the replica count to change.
	ChangeCondition     string `json:"WhatWouldChangeIt"`
	ExternalAutoscaler  string `json:"ScaledBy"`   // an external autoscaler that controls the replica count, if any
	AsyncThrottleReason string `json:"AsyncCalls"` // why the concurrency of async calls is reduced; empty if it is not
	// PortExplanation tells the user which port of the replicas receives the calls.
	PortExplanation string `json:"Port"`
	LeadingScaler   string `json:"Leader"`

	Pause *struct {
		ReplicasStopped bool `json:"Stopped"`
	} `json:"Pause"` // nil if the function is not paused
	Replicas struct {
		Desired  int `json:"Wanted"`
		Ready    int `json:"Ready"`
		Starting int `json:"Starting"`
		// Draining replicas receive no new calls, and stop once their current calls have finished.
		Draining int `json:"Draining"`
	} `json:"Replicas"`
	// Activity describes the function's current load, on which the scaler based its decision.
	Activity struct {
		InFlightSyncCalls int `json:"InFlight"`
		// OpenStreams counts the streams and WebSockets among InFlightSyncCalls.
		OpenStreams int `json:"Streams"`
		// AwaitingReplica counts the requests that wait for a replica to become ready.
		AwaitingReplica int `json:"Parked"`
		EventDeliveries int `json:"Deliveries"`
		QueuedAsync     int `json:"Queued"`
		RunningAsync    int `json:"Running"`
		// AwaitingCallback counts the async calls that got a 202 response and whose result is still to be
		// reported.
		AwaitingCallback int `json:"Awaiting"`
		AwaitingRetry    int `json:"Waiting"`

		LastActiveAgoMs *int64 `json:"LastActiveAgoMs"`
		// NextAttemptInMs is the time until the next delayed async call is due, or nil if there is none.
		NextAttemptInMs *int64   `json:"NextTryInMs"`
		DependsOn       []string `json:"DependsOn"`
	} `json:"Facts"`
	// Scaling explains the autoscaler's calculation for an awake function. It may be nil.
	Scaling *struct {
		ReplicasBeforeLimits int `json:"Wanted"`
		ReplicasAfterLimits  int `json:"Replicas"`
		// SuggestOnly is true if the autoscaler only recommends a replica count and does not apply it.
		SuggestOnly bool `json:"Suggested"`

		// Signals are the metrics from which the autoscaler calculates the replica count. Formula shows the
		// calculation, and UnknownReason says why a metric has no value.
		Signals []struct {
			Name          string `json:"Name"`
			Formula       string `json:"Formula"`
			UnknownReason string `json:"Unknown"`
		} `json:"Signals"`
		Limits []struct {
			Name        string `json:"Name"`
			Description string `json:"Words"`
		} `json:"Limits"`
		// Changes lists the latest changes of the replica count, oldest first.
		Changes []struct {
			AgoMs  int64  `json:"AgoMs"`
			From   int    `json:"From"`
			To     int    `json:"To"`
			Reason string `json:"Reason"`
		} `json:"Changes"`
	} `json:"Scaling"`
	WaitingFor      []string `json:"Awaited"` // what delays a start or a stop, such as dependencies or calls in progress
	NotReadyReasons []string `json:"NotReady"`
	Problems        []string `json:"Problems"`
	Warnings        []string `json:"Warnings"`
}

func (cs commandSet) explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "explain FUNCTION",
		Short: "Show a function's state, configuration and problems",
		Long: `Show the state of a function, why it is awake or asleep, what happens next, and any problems,
such as crashes, failing health checks and invalid annotations.

For job/NAME, show why the runs of a job are waiting.`,
		Example: `  slimfaas explain api
  slimfaas explain job/report`,
		Args:              ArgsBetween(1, 1, missingFunctionMessage),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		// e is an HTTP client for the API of the edge, the SlimFaas proxy.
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
				// If the job exists, the 404 means that /explain is hidden from this caller.
				if e.DoJSON(ctx, http.MethodGet, "/job/"+url.PathEscape(job), nil, nil) == nil {
					return e.operatorOnlyError()
				}
				return e.unknownJobError(ctx, job)
			case isNotFound(err):
				return e.diagnoseFunctionNotFound(ctx, args[0])
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			case isJob:
				return printJobExplanation(c.OutOrStdout(), resp)
			}
			var result explanation
			if err := json.Unmarshal(resp, &result); err != nil {
				return fmt.Errorf("reading the explanation: %w", err)
			}
			return result.print(c.OutOrStdout())
		})
	}
	return c
}

// print writes a one-line summary followed by a table of the details that are not empty.
func (result *explanation) print(out io.Writer) error {
	state := "sleeps"
	switch {
	case result.Pause != nil:
		state = "is paused"
	case result.Replicas.Ready > 0:
		state = "is awake"
	case result.Replicas.Desired > 0:
		state = "is not ready yet"
	}
	fmt.Fprintf(out, "%s %s: %s.\n",
		result.Function, state,
		printable.Escape(cmp.Or(strings.TrimPrefix(result.Reason, "it sleeps: "), "no reason is known")))
	var rows [][]string
	addRows := func(label string, values ...string) {
		for _, value := range values {
			if value != "" {
				rows = append(rows, []string{"  " + label, value})
				label = ""
			}
		}
	}
	activity := &result.Activity
	addRows("changes with", result.ChangeCondition)
	addRows("replicas", formatLabeledCounts(
		"wanted", result.Replicas.Desired, "ready", result.Replicas.Ready, "starting", result.Replicas.Starting,
		"finishing their calls",
		result.Replicas.Draining,
	))
	addRows("scaled by", result.ExternalAutoscaler)
	addRows("calls", formatLabeledCounts(
		"running", activity.InFlightSyncCalls+activity.EventDeliveries, "open streams",
		activity.OpenStreams, "held until it is ready", activity.AwaitingReplica,
		"in the queue", activity.QueuedAsync, "waiting for another try", activity.AwaitingRetry, "waiting for a callback",
		activity.AwaitingCallback,
	))
	addRows("async calls", result.AsyncThrottleReason)
	if activity.NextAttemptInMs != nil {
		addRows("next try", "in "+formatDuration(time.Duration(*activity.NextAttemptInMs)*time.Millisecond))
	}
	if activity.LastActiveAgoMs != nil {
		addRows("last used", formatDuration(time.Duration(*activity.LastActiveAgoMs)*time.Millisecond)+" ago")
	}
	if scaling := result.Scaling; scaling != nil {
		if scaling.SuggestOnly {
			addRows("suggestion", pluralize(scaling.ReplicasAfterLimits, "replica"))
		}
		for _, signal := range scaling.Signals {
			addRows(signal.Name, signal.Formula, signal.UnknownReason)
		}
		for _, limit := range scaling.Limits {
			addRows("limit", limit.Name+": "+limit.Description)
		}
		const maxChangesShown = 3 // the output of --json includes all changes
		for _, change := range slices.Backward(scaling.Changes[max(len(scaling.Changes)-maxChangesShown, 0):]) {
			ago := formatDuration(time.Duration(change.AgoMs) * time.Millisecond)
			addRows("changed", fmt.Sprintf("%s ago from %d to %d: %s", ago, change.From, change.To, change.Reason))
		}
	}
	addRows("depends on", strings.Join(activity.DependsOn, ", "))
	addRows("waits for", strings.Join(result.WaitingFor, ", "))
	addRows("port", result.PortExplanation)
	addRows("not ready", result.NotReadyReasons...)
	addRows("PROBLEM", result.Problems...)
	addRows("warning", result.Warnings...)
	return PrintTable(out, rows)
}
