package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// maxDrainTimeout is the longest --timeout that an edge accepts.
	maxDrainTimeout = 24 * time.Hour
	// quietAsyncWait and quietWait are how long a command waits for async calls, and for anything else but open calls,
	// before it says so. Most such waits end sooner, including that for a new leading scaler.
	quietAsyncWait = 2 * time.Second
	quietWait      = 10 * time.Second
)

// drainFlags are the flags that limit how long a command lets running calls delay the stop of a replica.
type drainFlags struct {
	timeout time.Duration
	force   bool
}

func addDrainFlags(c *cobra.Command) *drainFlags {
	flags := &drainFlags{}
	c.Flags().Var((*userinput.DurationFlag)(&flags.timeout), "timeout",
		"how long running calls and open connections may delay the stop of a replica (default: the scaler's drain timeouts)")
	c.Flags().BoolVar(&flags.force, "force", false, "stop the replicas without waiting for running calls")
	return flags
}

// query returns the flags as the query of a request, with its question mark, or "" if neither was given.
func (f *drainFlags) query(c *cobra.Command) (string, error) {
	hasTimeout := c.Flags().Changed("timeout")
	switch {
	case hasTimeout && f.force:
		return "", program.UsageErrorf("give either --timeout or --force")
	case hasTimeout && (f.timeout <= 0 || f.timeout > maxDrainTimeout):
		return "", program.UsageErrorf("--timeout must be above 0 and at most 24h; use --force not to wait")
	case hasTimeout || f.force:
		return "?timeout=" + strconv.FormatFloat(f.timeout.Seconds(), 'f', -1, 64), nil
	}
	return "", nil
}

// drainProgress tells the user what a restart or pause waits for, and what it has cut.
type drainProgress struct {
	out       io.Writer
	startedAt time.Time
	needsHint bool // no timeout was sent, and the user has not been told about the flags

	waitingFor   string
	waitingSince time.Time
	printedWait  string
	printedCuts  []string
}

func newDrainProgress(c *cobra.Command, query string) *drainProgress {
	return &drainProgress{out: c.ErrOrStderr(), startedAt: time.Now(), needsHint: query == ""}
}

// print writes what is new in the function's latest explanation.
func (p *drainProgress) print(state *explanation) {
	for _, cut := range state.Cuts {
		isOurs := time.Duration(cut.AgoMs)*time.Millisecond <= time.Since(p.startedAt)
		if isOurs && !slices.Contains(p.printedCuts, cut.Detail) {
			p.printedCuts = append(p.printedCuts, cut.Detail)
			fmt.Fprintln(p.out, printable.Escape(cut.Detail))
		}
	}
	text := printable.Escape(strings.Join(state.WaitingFor, ", "))
	if text != p.waitingFor {
		p.waitingFor = text
		p.waitingSince = time.Now()
	}
	quietFor := quietWait
	if state.Inputs.Running+state.Inputs.AwaitingCallback > 0 {
		quietFor = quietAsyncWait
	}
	switch {
	case text == "" || text == p.printedWait:
		return
	case state.AwaitsOpenCalls:
		fmt.Fprintln(p.out, "waiting for running calls: "+text)
	case time.Since(p.waitingSince) >= quietFor:
		fmt.Fprintln(p.out, "waiting: "+text)
	default:
		return
	}
	p.printedWait = text
	if p.needsHint && state.DrainTimeoutSeconds == nil && state.Replicas.Draining > 0 {
		p.needsHint = false
		fmt.Fprintln(p.out, "to limit the wait, repeat the command with --timeout 30s, or with --force to end the calls now")
	}
}
