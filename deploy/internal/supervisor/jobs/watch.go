package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"

	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// WatchRuns implements localapi.Runs.
func (r *Runs) WatchRuns() *localapi.Watcher { return r.ledger.Watch() }

// UnwatchRuns implements localapi.Runs.
func (r *Runs) UnwatchRuns(w *localapi.Watcher) { r.ledger.Unwatch(w) }

// Output implements localapi.Runs. A run's log is there until the run is dropped.
func (r *Runs) Output(ctx context.Context, w io.Writer, name string, lines int, follow bool) error {
	r.mu.Lock()
	_, known := r.runs[name]
	r.mu.Unlock()
	var more func() bool
	if follow {
		more = func() bool { return !r.ended(name) }
	}
	err := process.ErrNoLog
	if known {
		err = r.o.Host.CopyLog(ctx, w, name, lines, more)
	}
	if errors.Is(err, process.ErrNoLog) {
		return fmt.Errorf("reading the output of %q: %w", name, localapi.ErrUnknown)
	}
	return err
}

func (r *Runs) ended(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.runs[name] == nil || r.ledger.Run(name).Ended()
}
