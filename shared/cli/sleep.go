package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
)

const (
	// sleepSeconds is how long the request for zero replicas is valid. Running calls may finish during this time.
	sleepSeconds = 10
	// sleepWait is how long the command waits for work to end. It outlasts the 3 s for which a wake keeps a
	// function awake.
	sleepWait         = 4 * time.Second
	sleepPollInterval = 100 * time.Millisecond
)

func (cs commandSet) sleepCommand() *cobra.Command {
	return &cobra.Command{
		Use: "sleep FUNCTION", Aliases: []string{"stop"}, Short: "Send a function to sleep; its next call wakes it",
		GroupID: groupFunctions,
		Long: `Send a function to sleep; its next call wakes it.

Work is never interrupted. If calls, streams, a schedule or another function keep it awake, the command says so.`,
		Example: "  slimfaas sleep fibonacci1", ValidArgsFunction: cs.completeFunctionNames,
		Args: ArgsBetween(1, 1, missingFunctionMessage),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error { return e.putToSleep(ctx, c.OutOrStdout(), args[0]) })
		},
	}
}

// putToSleep requests zero replicas and reports the outcome.
func (e *Edge) putToSleep(ctx context.Context, out io.Writer, name string) error {
	var state sleepState
	err := e.DoJSON(ctx, http.MethodPut, "/scale/"+url.PathEscape(name), map[string]any{
		"Replicas": 0, "ForSeconds": sleepSeconds,
	}, &state)
	switch {
	case isNotFound(err):
		return e.explainFunctionNotFound(ctx, name)
	case err != nil:
		return err
	}
	began := time.Now()
	for !state.isFinal() && time.Since(began) < sleepWait {
		if !notify.Pause(ctx, sleepPollInterval) {
			return ctx.Err()
		}
		var next sleepState
		err := e.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(name), nil, &next)
		if err != nil {
			break // the request is recorded, so report the last known state
		}
		state = next
	}
	state.print(out, name, sleepSeconds*time.Second-time.Since(began))
	return nil
}

// sleepState is the explanation of a function for which zero replicas were requested.
type sleepState struct {
	explanation
	Decision *int `json:"Decision"` // nil if no scaler has responded
}

// operatorPrefix begins the scaler's reason while the request for zero replicas is in effect.
const operatorPrefix = "an operator asked for 0"

func (s *sleepState) staysAwake() bool { return s.Decision != nil && *s.Decision > 0 }

// isFinal reports whether further waiting cannot change the outcome. While a drain waits for the edges, a
// call that has just begun may still cancel it.
func (s *sleepState) isFinal() bool {
	if s.staysAwake() {
		return !strings.HasPrefix(s.Reason, operatorPrefix)
	}
	return len(s.Awaited) == 0
}

// awakeReason describes what keeps the function awake.
func (s *sleepState) awakeReason() string {
	cause := printable.Escape(strings.TrimPrefix(s.Reason, operatorPrefix+", but "))
	f := &s.Facts
	var work []string
	for _, kind := range []struct {
		n         int
		one, many string
	}{
		{f.InFlight - f.Streams, "open call", "open calls"},
		{f.Streams, "open stream or WebSocket", "open streams or WebSockets"},
		{f.Pending, "call waiting for a replica", "calls waiting for a replica"},
		{f.Queued + f.Running + f.Awaiting, "unfinished async call", "unfinished async calls"},
	} {
		switch {
		case kind.n == 1:
			work = append(work, "1 "+kind.one)
		case kind.n > 1:
			work = append(work, fmt.Sprint(kind.n, " ", kind.many))
		}
	}
	if len(work) == 0 {
		return cause
	}
	return cause + " (" + strings.Join(work, ", ") + ")"
}

// print reports the outcome. left is how long the request remains valid.
func (s *sleepState) print(out io.Writer, name string, left time.Duration) {
	switch {
	case s.Decision == nil:
		fmt.Fprintf(out, "%s may stay awake: the request is recorded, but no scaler has confirmed it\n", name)
	case s.staysAwake():
		fmt.Fprintf(out, "%s stays awake: %s\n", name, s.awakeReason())
		if !s.isFinal() && left >= time.Second {
			fmt.Fprintf(out, "It goes to sleep if that ends within %s, and otherwise after its idle time.\n",
				formatDuration(left))
		}
	case len(s.Awaited) > 0:
		fmt.Fprintf(out, "%s is not asleep yet; waiting for: %s\n", name, printable.Escape(strings.Join(s.Awaited, ", ")))
	case s.Facts.NextTryInMs != nil:
		fmt.Fprintf(out, "%s goes to sleep, and wakes in %s for a waiting async call\n",
			name, formatDuration(time.Duration(*s.Facts.NextTryInMs)*time.Millisecond))
	default:
		fmt.Fprintln(out, name+" goes to sleep")
	}
}
