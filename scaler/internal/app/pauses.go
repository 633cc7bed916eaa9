package app

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// pausesInterval is how often a standby scaler reads the pauses, in case a hint was lost.
	pausesInterval = 5 * time.Second
	// pausesTimeout bounds one read.
	pausesTimeout        = time.Second
	pausesInitialBackoff = 100 * time.Millisecond
	// staleReadAfter is how long a new scaler waits for the queue to elect a leader.
	staleReadAfter = 5 * time.Second
)

// watchPauses follows the pauses until ctx ends. Every scaler does, because every scaler wakes functions.
func (a *App) watchPauses(ctx context.Context) error {
	var saved []string
	started := time.Now()
	everSaved, retry := false, pausesInitialBackoff
	for ctx.Err() == nil {
		err := a.readPauses(ctx, time.Since(started) > staleReadAfter)
		if err != nil {
			a.Log.Debug("cannot read paused functions; retrying", "err", err)
			notify.Pause(ctx, retry)
			retry = min(2*retry, pausesTimeout)
			continue
		}
		retry = pausesInitialBackoff
		paused := a.workloads.View().PausedSubjects()
		if a.LocalStateDir != "" && (!everSaved || !slices.Equal(paused, saved)) {
			err = hold.WritePaused(a.LocalStateDir, paused)
			if err != nil {
				a.Log.Warn("the local stack may start paused functions", "err", err)
			}
			saved, everSaved = paused, err == nil
		}
		a.waitForPauseChange(ctx)
	}
	return nil
}

// waitForPauseChange blocks until the pauses may have changed. A standby scaler also returns at each poll
// interval. The leader does not need to, because its controller polls.
func (a *App) waitForPauseChange(ctx context.Context) {
	known := a.workloads.View().PausedSubjects()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.pausesChanged:
			return
		case <-time.After(time.Until(notify.AlignedDeadline(pausesInterval))):
			if a.controller.Epoch() == 0 || !slices.Equal(known, a.workloads.View().PausedSubjects()) {
				return
			}
		}
	}
}

// readPauses reads the pauses from the queue's leader. A scaler that starts while the queue has no majority takes
// them from any node instead, so that it can still wake functions.
func (a *App) readPauses(ctx context.Context, allowStale bool) error {
	read := func(overrides func(context.Context) (*wire.FactsResponse, error), readAt time.Time) error {
		ctx, cancel := context.WithTimeout(ctx, pausesTimeout)
		defer cancel()
		facts, err := overrides(ctx)
		if err == nil {
			a.workloads.SetPauses(readAt, facts.GetOverrides())
		}
		return err
	}
	err := read(a.queue.Overrides, time.Now())
	if err != nil && allowStale && !a.workloads.View().PausesKnown() {
		_ = read(a.queue.StaleOverrides, time.Time{}) // any read from the leader takes precedence
	}
	return err
}

// onTableAsk responds to the leader's table request, so that it learns that this scaler honors pauses.
func (a *App) onTableAsk(_ []byte, reply string) {
	err := a.bus.Respond(reply, &wire.TableDigest{Leader: a.Name, Sender: a.Name, SupportsPause: true})
	if err != nil {
		a.Log.Debug("response to the leader's table request not sent", "err", err)
	}
}
