package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

const (
	// zeroReplicasTTLSeconds is how long the sleep command's request to scale to zero replicas stays in
	// effect, unless a call or wake ends it. Running calls may finish during this time.
	zeroReplicasTTLSeconds = 10
	// sleepConfirmTimeout is how long the command waits for the function's calls to end. A wake request keeps
	// a function awake for 3 s, so the timeout is longer than that.
	sleepConfirmTimeout = 4 * time.Second
	// stopConfirmTimeout replaces sleepConfirmTimeout once only the scaler delays the stop. It outlasts an idle check,
	// and the 5 s in which a new leader stops nothing.
	stopConfirmTimeout = 9 * time.Second
	// explainPollInterval is how often the sleep and pause commands check their progress at /explain.
	explainPollInterval = 100 * time.Millisecond
)

func (cs commandSet) sleepCommand() *cobra.Command {
	var force bool
	command := &cobra.Command{
		Use:   "sleep FUNCTION",
		Short: "Scale a function to zero until its next call",
		Long: `Scale a function to zero now, without waiting for its idle timeout. The next call wakes it.

Running calls are never interrupted. If calls, streams, a schedule or another function keep the function awake,
the command reports that. It also does if the function's idle check (SlimFaas/IdleCheck) says that it is busy.`,
		Example:           cs.examples("sleep api", "sleep notebook --force"),
		Aliases:           []string{"stop"},
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, cs.missingFunctionMessage()),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
				return e.putToSleep(ctx, c.OutOrStdout(), args[0], force)
			})
		},
	}
	command.Flags().BoolVar(&force, "force", false, "skip the idle check, and stop the function even if it is busy")
	return command
}

// putToSleep requests zero replicas and reports the outcome.
func (e *Edge) putToSleep(ctx context.Context, out io.Writer, name string, force bool) error {
	request := map[string]any{"Replicas": 0, "ForSeconds": zeroReplicasTTLSeconds}
	if force {
		request["Force"] = true
	}
	var response json.RawMessage
	err := e.DoJSON(ctx, http.MethodPut, "/scale/"+url.PathEscape(name)+"?until=called", request, &response)
	switch {
	case isNotFound(err):
		return e.diagnoseFunctionNotFound(ctx, name)
	case err != nil:
		return err
	}
	requestedAt := time.Now()
	var state sleepState
	if json.Unmarshal(response, &state) != nil { // no scaler has responded, so the edge has sent its own view
		state = sleepState{}
	}
	for !state.isOutcomeFinal() && time.Since(requestedAt) < state.confirmTimeout() {
		if !notify.Sleep(ctx, explainPollInterval) {
			return ctx.Err()
		}
		var next sleepState
		err := e.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, &next)
		if err != nil {
			break // the request is recorded, so report the last known state
		}
		state = next
	}
	state.print(out, name, zeroReplicasTTLSeconds*time.Second-time.Since(requestedAt))
	return nil
}

// sleepState is the /explain response for a function for which zero replicas were requested. It reports the decision of
// the scaler.
type sleepState struct {
	explanation
	DecidedReplicas *int `json:"Decision"` // the replica count that the scaler chose; nil if no scaler has responded
}

func (s *sleepState) staysAwake() bool { return s.DecidedReplicas != nil && *s.DecidedReplicas > 0 }

// isCheckingIdle reports whether the scaler is waiting for the result of an idle check.
func (s *sleepState) isCheckingIdle() bool {
	return s.IdleCheck != nil && (s.IdleCheck.Pending || (!s.staysAwake() && len(s.IdleCheck.Results) > 0))
}

// confirmTimeout returns how long the command waits for a final outcome.
func (s *sleepState) confirmTimeout() time.Duration {
	if !s.staysAwake() || s.isCheckingIdle() {
		return stopConfirmTimeout
	}
	return sleepConfirmTimeout
}

// isOutcomeFinal reports whether further waiting cannot change the outcome. The outcome is still open in two cases:
// running calls delay the request for zero replicas, or the scaler is waiting for the edges to confirm that
// the replicas are idle, during which a new call would keep the function awake.
func (s *sleepState) isOutcomeFinal() bool {
	if s.staysAwake() {
		return s.ReasonCode != function.CodeSleepRequested && !s.isCheckingIdle()
	}
	return len(s.WaitingFor) == 0
}

// awakeReason describes what keeps the function awake.
func (s *sleepState) awakeReason() string {
	cause := s.ReasonCode.Describe(s.Reason)
	if s.ReasonCode == function.CodeSleepRequested {
		cause = cmp.Or(s.AwakeReason, s.Reason)
	}
	cause = printable.Escape(cause)
	activity := &s.Inputs
	var openWork []string
	for _, kind := range []struct {
		count            int
		singular, plural string
	}{
		{activity.InFlight - activity.Streams, "open call", "open calls"},
		{activity.Streams, "open stream or WebSocket", "open streams or WebSockets"},
		{activity.Pending, "call waiting for a replica", "calls waiting for a replica"},
		{int(activity.Queued + activity.Running + activity.AwaitingCallback), "pending async call",
			"pending async calls"},
	} {
		switch {
		case kind.count == 1:
			openWork = append(openWork, "1 "+kind.singular)
		case kind.count > 1:
			openWork = append(openWork, fmt.Sprint(kind.count, " ", kind.plural))
		}
	}
	if len(openWork) == 0 {
		return cause
	}
	return cause + " (" + strings.Join(openWork, ", ") + ")"
}

// print reports the outcome. remaining is how long the request for zero replicas stays valid.
func (s *sleepState) print(out io.Writer, name string, remaining time.Duration) {
	switch {
	case s.DecidedReplicas == nil:
		fmt.Fprintf(out, "%s may stay awake: the request is recorded, but no scaler has confirmed it\n", name)
	case s.staysAwake():
		fmt.Fprintf(out, "%s stays awake: %s\n", name, s.awakeReason())
		if s.IdleCheck != nil && s.IdleCheck.Busy {
			fmt.Fprintln(out, "Use --force to stop it anyway.")
		}
		if !s.isOutcomeFinal() && remaining >= time.Second {
			fmt.Fprintf(out, "It goes to sleep if that ends within %s, and otherwise after its idle timeout.\n",
				formatDuration(remaining))
		}
	case len(s.WaitingFor) > 0:
		fmt.Fprintf(out, "%s is not asleep yet; waiting for: %s\n", name, printable.Escape(strings.Join(s.WaitingFor, ", ")))
	case s.Inputs.NextAttemptInMs != nil:
		fmt.Fprintf(out, "%s goes to sleep, and wakes in %s for a pending async call\n",
			name, formatDuration(time.Duration(*s.Inputs.NextAttemptInMs)*time.Millisecond))
	default:
		fmt.Fprintln(out, name+" goes to sleep")
	}
}
