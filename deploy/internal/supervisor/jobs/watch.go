package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// WatchRuns implements agentapi.Runs. It subscribes to the state changes of all runs (executions of jobs).
// The caller must call UnwatchRuns.
func (r *Runner) WatchRuns() *agentapi.Watcher { return r.runStates.Watch() }

// UnwatchRuns implements agentapi.Runs.
func (r *Runner) UnwatchRuns(w *agentapi.Watcher) { r.runStates.Unwatch(w) }

// CopyRunLog implements agentapi.Runs. It copies the named run's log to w and, with options.Follow,
// keeps copying until the run ends. The log is kept until the run is deleted. If the run or its log does
// not exist, it returns ErrUnknownFunction, which is the API's "not found" error for runs too.
func (r *Runner) CopyRunLog(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	r.mu.Lock()
	_, known := r.runs[name]
	r.mu.Unlock()
	err := process.ErrNoLog
	if known {
		err = r.opts.ProcessManager.CopyLog(ctx, w, name, options, func() bool { return r.hasEnded(name) })
	}
	if errors.Is(err, process.ErrNoLog) {
		return fmt.Errorf("reading the output of %q: %w", name, agentapi.ErrUnknownFunction)
	}
	return err
}

func (r *Runner) hasEnded(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.runs[name] == nil || r.runStates.Run(name).Ended()
}
