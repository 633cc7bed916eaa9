package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/function"
)

// explanation is the response of /explain. It gives the reasons for a function's replica count, according to
// the leading scaler (the elected process that decides replica counts).
type explanation struct {
	Function string `json:"Function"`
	Reason   string `json:"Reason"`
	// ChangeCondition says what happens next, or when the replica count changes.
	ChangeCondition     string `json:"WhatWouldChangeIt"`
	ExternalAutoscaler  string `json:"ScaledBy"`   // an external autoscaler that controls the replica count, if any
	AsyncThrottleReason string `json:"AsyncCalls"` // why the concurrency of async calls is reduced; empty if it is not
	// PortExplanation tells the user which port of the replicas receives the calls.
	PortExplanation string `json:"Port"`
	LeadingScaler   string `json:"Leader"`

	// RateLimit and OrderingKeys describe what holds back async calls, if anything does.
	RateLimit    string   `json:"RateLimit"`
	OrderingKeys []string `json:"OrderingKeys"`

	// Ports are the function's own ports on the edges.
	Ports []explainedPort `json:"Ports"`

	// Command and Images say what the replicas run. Older scalers send neither.
	Command string   `json:"Command"`
	Images  []string `json:"Images"`

	// IdleCheck is nil if the function has none. Busy means that a result keeps the function awake, and Pending
	// that there is no result yet.
	IdleCheck *struct {
		Rule    string   `json:"Rule"`
		Busy    bool     `json:"Busy"`
		Pending bool     `json:"Pending"`
		Results []string `json:"Results"`
	} `json:"IdleCheck"`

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
		// Connections counts the open TCP connections. Those that are active also count as OpenStreams.
		Connections int `json:"Connections"`
		// AwaitingReplica counts the requests that wait for a replica to become ready.
		AwaitingReplica int `json:"Parked"`
		EventDeliveries int `json:"Deliveries"`
		QueuedAsync     int `json:"Queued"`
		RunningAsync    int `json:"Running"`
		// AwaitingCallback counts the async calls that got a 202 response and whose result is still to be
		// reported.
		AwaitingCallback int `json:"Awaiting"`
		AwaitingRetry    int `json:"Waiting"`

		IdleTimeoutSeconds *int   `json:"IdleTimeoutSeconds"`
		MinReplicas        int    `json:"ReplicasMin"`
		LastActiveAgoMs    *int64 `json:"LastActiveAgoMs"`
		// NextAttemptInMs is the time until the next delayed async call is due, or nil if there is none.
		NextAttemptInMs *int64   `json:"NextTryInMs"`
		DependsOn       []string `json:"DependsOn"`
		WakeGroup       string   `json:"WakeGroup"`
		WakeSchedule    string   `json:"WakeSchedule"`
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

	// DrainTimeoutSeconds is the --timeout of the restart or pause in progress, or nil.
	DrainTimeoutSeconds *float64 `json:"DrainTimeoutSeconds"`
	// Cuts lists the latest work that was ended in order to stop a replica, oldest first.
	Cuts []struct {
		AgoMs  int64  `json:"AgoMs"`
		Detail string `json:"Detail"`
	} `json:"Cuts"`
	// Holders lists the clients that have standing connections open, the oldest first.
	Holders []struct {
		Address     string `json:"Address"`
		Connections int    `json:"Connections"`
		OpenForMs   int64  `json:"OpenForMs"`
	} `json:"Holders"`
}

// sleepsInMs returns the time until an idle function scales to zero. The result is not positive if that is
// not expected.
func (result *explanation) sleepsInMs() int64 {
	activity := &result.Activity
	if result.Reason != function.ReasonIdle || activity.MinReplicas > 0 ||
		activity.IdleTimeoutSeconds == nil || activity.LastActiveAgoMs == nil {
		return 0
	}
	return int64(*activity.IdleTimeoutSeconds)*1000 - *activity.LastActiveAgoMs
}

func (cs commandSet) explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "explain (FUNCTION | job/JOB)", Aliases: []string{"describe", "inspect"},
		Short: "Show a function's state, configuration and problems",
		Long: `Show the state of a function, why it is awake or asleep, what happens next, and any problems,
such as crashes, failing health checks and invalid annotations.

For job/NAME, show the schedules of a job, how its last run ended, and why runs are waiting.`,
		Example: `  slimfaas explain api
  slimfaas explain job/report
  slimfaas describe function api`,
		Args:              ArgsBetween(1, 2, missingFunctionMessage),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		name, isJob, err := parseResource(args)
		if err != nil {
			return err
		}
		// e is an HTTP client for the API of the edge, the SlimFaas proxy.
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			path := "/explain/" + url.PathEscape(name)
			if isJob {
				path = "/explain/job/" + url.PathEscape(name)
			}
			err := e.DoJSON(ctx, http.MethodGet, path, nil, &resp)
			if err == nil && isJob {
				resp = e.addJobHistory(ctx, resp)
			}
			switch {
			case isNotFound(err) && isJob:
				// If the job exists, the 404 means that /explain is hidden from this caller.
				if e.DoJSON(ctx, http.MethodGet, "/job/"+url.PathEscape(name), nil, nil) == nil {
					return e.operatorOnlyError()
				}
				return e.unknownJobError(ctx, name)
			case isNotFound(err) && !e.hasFunction(ctx, name) && slices.Contains(e.jobNames(ctx), name):
				return fmt.Errorf("%s is a job; use `slimfaas explain job/%[1]s`", name)
			case isNotFound(err):
				return e.diagnoseFunctionNotFound(ctx, name)
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			case isJob:
				return printJobExplanation(c.OutOrStdout(), resp, c.Root().Name())
			}
			var result explanation
			if err := json.Unmarshal(resp, &result); err != nil {
				return fmt.Errorf("reading the explanation: %w", err)
			}
			listing, _ := e.fetchOverview(ctx, result.Function) // the explanation is useful without it
			return result.print(c.OutOrStdout(), listing, c.Root().Name())
		})
	}
	return c
}
