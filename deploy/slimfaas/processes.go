package main

import (
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Processes implements cli.Platform.
func (connector *edgeConnector) Processes(ctx context.Context) ([]cli.Process, bool) {
	target := connector.chosenStack()
	if target == nil {
		return nil, false
	}
	if !target.statusIsStale {
		target.statusIsStale = true
		return listProcesses(target.Status), true
	}
	stack, isRunning := local.OpenStack(ctx, target.Dir)
	return listProcesses(stack.Status), isRunning
}

// RestartProcess implements cli.Platform.
func (connector *edgeConnector) RestartProcess(ctx context.Context, p cli.Process) error {
	return connector.chosenStack().Restart(ctx, wire.LocalRestart{Process: p.Name, EvenIfExited: p.PID == 0})
}

func listProcesses(status wire.LocalStatus) (processes []cli.Process) {
	for _, c := range status.Components {
		name, isHelper := strings.CutPrefix(c.Name, wire.LocalHelperPrefix)
		if !isHelper || c.Removed {
			continue
		}
		p := cli.Process{Name: name, State: "Done", PID: c.PID, Failure: c.Failure}
		if c.Alive {
			p.State = "Running"
		} else if c.Failure != "" {
			p.State = "Crashed"
		}
		processes = append(processes, p)
	}
	return processes
}

// processLogs implements cli.ProcessLogs for a local stack.
type processLogs struct{ stateDir string }

func (l processLogs) Names(ctx context.Context) (names []string) {
	stack, _ := local.OpenStack(ctx, l.stateDir) // a stopped stack has none
	for _, p := range listProcesses(stack.Status) {
		names = append(names, p.Name)
	}
	return names
}

func (l processLogs) CopyLog(ctx context.Context, w io.Writer, name string, query url.Values) error {
	options, err := logquery.Parse(query, time.Now())
	if err != nil {
		return err
	}
	return l.copyLog(ctx, w, name, options)
}

func (l processLogs) copyLog(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	path := filepath.Join(l.stateDir, "logs", wire.LocalHelperPrefix+filepath.Base(name)+".log")
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if slices.Contains(l.Names(ctx), name) { // it has never started
			return nil
		}
		return cli.UnknownProcessError(name)
	}
	if err := copyLogFile(ctx, w, path, options); err != nil && ctx.Err() == nil {
		return err
	}
	return nil
}
