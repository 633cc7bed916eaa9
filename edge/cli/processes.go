package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// processPollInterval is how often a command that waits for a process asks the supervisor.
const processPollInterval = 200 * time.Millisecond

// Process is a helper process of a local project, as `ls` shows it.
type Process struct {
	Name    string `json:"Name"`
	State   string `json:"State"` // Running, Crashed, Done (it exited with 0) or Exited (its project has stopped)
	PID     int    `json:"Pid,omitempty"`
	Failure string `json:"Failure,omitempty"`
}

// UnknownProcessError returns the error for a helper process that does not exist.
func UnknownProcessError(name string) error {
	return fmt.Errorf("process %q not found; start its project with `slimfaas up`, or see `slimfaas ls`", name)
}

// processArg returns the name of the process that resolved arguments select, if they do.
func (cs commandSet) processArg(args []string) (name string, ok bool) {
	if cs.platform == nil || len(args) != 1 {
		return "", false
	}
	return strings.CutPrefix(args[0], ProcessPrefix)
}

func findProcess(processes []Process, name string) (Process, bool) {
	if i := slices.IndexFunc(processes, func(p Process) bool { return p.Name == name }); i >= 0 {
		return processes[i], true
	}
	return Process{Name: name, State: "Exited"}, false
}

func processTable(processes ...Process) string {
	rows := [][]string{{"PROCESS", "STATE", "PID", "LAST FAILURE"}}
	for _, p := range processes {
		pid := "-"
		if p.PID > 0 {
			pid = strconv.Itoa(p.PID)
		}
		rows = append(rows, []string{p.Name, p.State, pid, cmp.Or(p.Failure, "-")})
	}
	var text strings.Builder
	_ = PrintTable(&text, rows) // a builder does not fail
	return text.String()
}

// processSection returns what `ls` prints after the functions.
func processSection(processes []Process) string {
	if len(processes) == 0 {
		return ""
	}
	return "\n" + processTable(processes...)
}

// showProcess prints one process, and with watch, each change of it.
func (cs commandSet) showProcess(c *cobra.Command, name string, asJSON, watch bool) error {
	processes, _ := cs.platform.Processes(c.Context())
	if _, ok := findProcess(processes, name); !ok {
		return UnknownProcessError(name)
	}
	render := func(processes []Process) string {
		p, _ := findProcess(processes, name)
		if !asJSON {
			return processTable(p)
		}
		var text strings.Builder
		_ = PrintJSON(&text, []Process{p}) // a builder does not fail
		return text.String()
	}
	shown := render(processes)
	fmt.Fprint(c.OutOrStdout(), shown)
	if watch {
		cs.watchProcesses(c.Context(), c.OutOrStdout(), shown, render)
	}
	return nil
}

// watchProcesses prints the result of render whenever it differs from shown, until ctx is done or the stack stops.
func (cs commandSet) watchProcesses(ctx context.Context, out io.Writer, shown string, render func([]Process) string) {
	for notify.Sleep(ctx, processPollInterval) {
		processes, isRunning := cs.platform.Processes(ctx)
		if !isRunning {
			return
		}
		if text := render(processes); text != shown {
			shown = text
			fmt.Fprint(out, text)
		}
	}
}

// restartProcess restarts a process, and waits until the old one has exited.
func (cs commandSet) restartProcess(c *cobra.Command, name string) error {
	ctx := c.Context()
	processes, _ := cs.platform.Processes(ctx)
	old, ok := findProcess(processes, name)
	if !ok {
		return UnknownProcessError(name)
	}
	if err := cs.platform.RestartProcess(ctx, old); err != nil {
		return err
	}
	for notify.Sleep(ctx, processPollInterval) {
		processes, _ = cs.platform.Processes(ctx)
		p, ok := findProcess(processes, name)
		switch {
		case !ok:
			return cmp.Or(ctx.Err(), UnknownProcessError(name))
		case p.State == "Crashed":
			return fmt.Errorf("%s has crashed (%s); see %s", name, p.Failure, cs.suggester().Command("logs", name))
		case old.PID == 0 || p.PID != old.PID:
			fmt.Fprintln(c.OutOrStdout(), name+" is restarted")
			return nil
		}
	}
	return fmt.Errorf("no longer waiting; the restart continues: %w", ctx.Err())
}
