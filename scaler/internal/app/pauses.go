package app

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const (
	// pausesPollInterval is how often a standby scaler reads the pauses, in case a change notice was lost.
	pausesPollInterval = 5 * time.Second
	// pausesReadTimeout bounds one read.
	pausesReadTimeout    = time.Second
	pausesInitialBackoff = 100 * time.Millisecond
	// staleReadDelay is how long a new scaler waits for the queue to elect a leader before it accepts
	// possibly stale pauses from any queue node.
	staleReadDelay = 5 * time.Second
)

// watchPauses tracks which functions operators have paused, until ctx ends. Every scaler does so, because
// every scaler wakes functions and must not wake a paused one.
func (a *App) watchPauses(ctx context.Context) error {
	var savedPauses []string
	startedAt := time.Now()
	everSaved, failures := false, 0
	for ctx.Err() == nil {
		err := a.readPauses(ctx, time.Since(startedAt) > staleReadDelay)
		if err != nil {
			a.Log.Debug("cannot read paused functions; retrying", "err", err)
			failures++
			notify.Sleep(ctx, backoff.Delay(failures, pausesInitialBackoff, pausesReadTimeout))
			continue
		}
		failures = 0
		paused := a.workloads.Snapshot().PausedKeys()
		if a.LocalStateDir != "" && (!everSaved || !slices.Equal(paused, savedPauses)) {
			// The local supervisor reads this list so that it does not start paused functions itself.
			err = override.WritePaused(a.LocalStateDir, paused)
			if err != nil {
				a.Log.Warn("the local stack may start paused functions", "err", err)
			}
			savedPauses = paused
			everSaved = err == nil
		}
		a.waitForPauseChange(ctx)
	}
	return nil
}

// waitForPauseChange blocks until the pauses may have changed. A standby scaler also returns at each poll
// interval. The leader does not need to, because its controller polls.
func (a *App) waitForPauseChange(ctx context.Context) {
	knownPauses := a.workloads.Snapshot().PausedKeys()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.pausesChanged:
			return
		case <-time.After(time.Until(notify.AlignedDeadline(pausesPollInterval))):
			if a.controller.Epoch() == 0 || !slices.Equal(knownPauses, a.workloads.Snapshot().PausedKeys()) {
				return
			}
		}
	}
}

// readPauses reads the pauses from the queue's leader. A scaler that starts while the queue has no majority takes
// them from any node instead, so that it can still wake functions.
func (a *App) readPauses(ctx context.Context, allowStale bool) error {
	read := func(readOverrides func(context.Context) (*wire.CoordinationState, error), readAt time.Time) error {
		ctx, cancel := context.WithTimeout(ctx, pausesReadTimeout)
		defer cancel()
		response, err := readOverrides(ctx)
		if err == nil {
			a.workloads.SetPauses(readAt, response.GetOverrides())
		}
		return err
	}
	err := read(a.queue.Overrides, time.Now())
	if err != nil && allowStale && !a.workloads.Snapshot().PausesKnown() {
		_ = read(a.queue.StaleOverrides, time.Time{}) // the zero time lets any later read replace this one
	}
	return err
}
