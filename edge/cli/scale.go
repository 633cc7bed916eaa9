package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

func (cs commandSet) wakeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "wake FUNCTION",
		Short: "Wake a sleeping function",
		Example: cs.examples(
			"wake api",
			"wake api --wait 30s  # wait until it is ready"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(1, 1, cs.missingFunctionMessage()),
	}
	wait := durationFlag(c, "wait", 0, "wait up to this long for a ready replica (at most 1m)")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *wait < 0 || *wait > maxLongPoll {
			return program.UsageErrorf("--wait must be at most %s; to wait longer, repeat the command",
				formatDuration(maxLongPoll))
		}
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			return e.wake(ctx, c, args[0], *wait)
		})
	}
	return c
}

// wake asks for a function to be woken, and reports the outcome. Unless wait is 0, it waits for a ready replica.
func (e *Edge) wake(ctx context.Context, c *cobra.Command, name string, wait time.Duration) error {
	path := "/wake-function/" + url.PathEscape(name)
	if wait > 0 {
		path += "?wait=" + wait.String()
	}
	ctx, cancel := context.WithTimeout(ctx, wait+requestTimeout)
	defer cancel()
	indicator := startProgress(c, "Waking "+name)
	err := e.doJSONNoTimeout(ctx, http.MethodPost, path, nil, nil)
	indicator.Stop()
	if isNotFound(err) {
		return e.diagnoseFunctionNotFound(ctx, name)
	}
	if err == nil && wait > 0 {
		fmt.Fprintln(c.OutOrStdout(), name+" is ready")
		return nil
	}
	state := e.fetchPublishedState(ctx, name)
	if unchanged := state.describeExternalScaling(name); unchanged != "" {
		fmt.Fprintln(c.OutOrStdout(), unchanged)
	} else if err == nil {
		fmt.Fprintln(c.OutOrStdout(), name+" is waking up; "+e.Suggest.Command("ls", "")+" shows when it is ready")
	}
	return err
}

func (cs commandSet) scaleCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "scale FUNCTION REPLICAS",
		Short:             "Set a function's replica count temporarily",
		Long:              "Override the replica count of a function. Automatic scaling resumes after --for.",
		Example:           cs.examples("scale api 3 --for 10m"),
		ValidArgsFunction: cs.completeFunctionNames,
		Args:              ArgsBetween(2, 2, "specify a function and a replica count, as in "+cs.command("scale api 3")),
	}
	duration := durationFlag(c, "for", time.Minute, "how long the replica count applies")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		replicas, err := strconv.ParseUint(args[1], 10, 31)
		if err != nil {
			return program.UsageErrorf("invalid replica count %q: expected a whole number, 0 or more", args[1])
		}
		if *duration < time.Second {
			return program.UsageErrorf("--for must be at least 1s")
		}
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			body := map[string]any{"Replicas": replicas, "ForSeconds": int64(*duration / time.Second)}
			err := e.DoJSON(ctx, http.MethodPut, "/scale/"+url.PathEscape(args[0]), body, &resp)
			switch {
			case isNotFound(err):
				return e.diagnoseFunctionNotFound(ctx, args[0])
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			var state sleepState
			if json.Unmarshal(resp, &state) != nil { // no scaler has responded, so the edge has sent its own view
				state = e.fetchPublishedState(ctx, args[0])
			}
			state.printScaled(c.OutOrStdout(), args[0], replicas, *duration)
			return nil
		})
	}
	return c
}

// fetchPublishedState returns a function's replica count and its reason from the edge's table, which needs no scaler.
// It is best effort, and an external caller gets no reason.
func (e *Edge) fetchPublishedState(ctx context.Context, name string) (state sleepState) {
	var status Function // has the name under which the function is listed
	var list statusview.Overview
	if e.DoJSON(ctx, http.MethodGet, "/status-function/"+url.PathEscape(name), nil, &status) != nil ||
		e.DoJSON(ctx, http.MethodGet, "/", nil, &list) != nil {
		return state
	}
	for i := range list.Functions {
		if f := &list.Functions[i]; f.Name == status.Name {
			state.Replicas.Requested = f.NumberRequested
			state.Reason = f.Reason
			state.ReasonCode = f.ReasonCode
		}
	}
	return state
}

// printScaled reports what a request for a replica count has achieved.
func (s *sleepState) printScaled(out io.Writer, name string, replicas uint64, duration time.Duration) {
	if unchanged := s.describeExternalScaling(name); unchanged != "" {
		fmt.Fprintln(out, unchanged)
		return
	}
	if replicas > 0 && s.ReasonCode == function.CodeStoppedByUser {
		fmt.Fprintf(out, "%s stays stopped: %s\n", name, printable.Escape(s.Reason))
		return
	}
	if replicas > 0 && s.staysAwake() && s.ScaledBy != "" {
		fmt.Fprintf(out, "%s has %s for now, but is scaled by %s\n",
			name, userinput.FormatCount(*s.DecidedReplicas, "replica"), printable.Escape(s.ScaledBy))
		return
	}
	fmt.Fprintf(out, "%s is scaled to %s for %s\n", name, userinput.FormatCount(replicas, "replica"),
		formatDuration(duration))
	if replicas == 0 && s.staysAwake() {
		fmt.Fprintf(out, "%s stays awake for now: %s\n", name, s.awakeReason())
	}
}

// describeExternalScaling says that a request changes nothing because another controller decides, or returns "".
func (s *sleepState) describeExternalScaling(name string) string {
	if s.ReasonCode != function.CodeScaledExternally {
		return ""
	}
	return fmt.Sprintf("%s stays at %s: %s", name, userinput.FormatCount(s.Replicas.Requested, "replica"),
		printable.Escape(s.Reason))
}
