package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// observedContext calls onDone when its user asks whether it is done, which exec.Cmd does just before it forks.
type observedContext struct {
	context.Context
	onDone func()
}

func (c observedContext) Done() <-chan struct{} {
	c.onDone()
	return nil
}

func countChildren() (count int) {
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	for _, list := range lists {
		pids, _ := os.ReadFile(list) // a thread may have exited
		count += len(strings.Fields(string(pids)))
	}
	return count
}

// A watchdog that is forked after the command has taken the terminal can be stopped on behalf of a pager.
func TestWatchdogStartsBeforeTheCommand(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("this kernel does not list the children of a process")
	}
	before := countChildren()
	var counts []int
	ctx := observedContext{t.Context(), func() { counts = append(counts, countChildren()) }}
	command := exec.CommandContext(ctx, "true")
	g, err := startInProcessGroup(command)
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	g.wait(command)
	if got := counts[0] - before; got != 1 {
		t.Errorf("%d processes were started before the command, want the watchdog", got)
	}
}

func TestFailedStartEndsTheWatchdog(t *testing.T) {
	before := countChildren()
	if _, err := startInProcessGroup(exec.CommandContext(t.Context(), t.TempDir())); err == nil {
		t.Error("starting a directory succeeded, want an error")
	}
	if got := countChildren() - before; got != 0 {
		t.Errorf("%d processes are left, want none", got)
	}
}
