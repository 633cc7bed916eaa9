package dispatch

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// runHousekeeping periodically removes expired state and turns orphaned calls (those of deleted functions)
// into dead letters (permanently failed calls), until ctx ends. The assigner holds the leader's in-memory
// queues of calls to deliver.
func (d *Dispatcher) runHousekeeping(ctx context.Context, a *assigner) {
	ticker := time.NewTicker(d.config.Limits.HousekeepingInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		d.expireOrphans(a)
		for d.collectGarbage(ctx) {
		}
		d.trimDeadLetters(ctx)
		for d.removeExpiredKindState(ctx) {
		}
	}
}

// expireOrphans dead-letters calls that have waited too long for a function that is no longer in the function table.
// Both the call's age and the function's absence, as timed by this leader, must have reached OrphanedCallTimeout.
func (d *Dispatcher) expireOrphans(a *assigner) {
	var candidates []queuedCall
	d.config.Raft.View(func(m *fsm.Machine) {
		d.withAssigner(a, func(now time.Time) {
			// A function in a Kubernetes namespace that the scaler does not watch is missing from the table
			// but may still exist, so postponeOrphans restarts its timeout. storedName is the function's name
			// in the replicated state.
			a.postponeOrphans(func(storedName string) bool { return d.config.Names.IsUnwatched(m, storedName) }, now)
			candidates = a.findOrphans(now)
		})
	})
	if len(candidates) == 0 {
		return
	}
	cutoffMs := time.Now().Add(-d.config.Limits.OrphanedCallTimeout).UnixMilli()
	expiredIDs := map[raftcmd.ID]bool{}
	d.config.Raft.View(func(m *fsm.Machine) {
		streams := fsm.StateOf[*stream.State](m)
		for _, candidate := range candidates {
			// The deliveries of a stream are cancelled when the absent function's subscription ends.
			if c, ok := m.Call(candidate.id); ok && c.EnqueuedUnixMs <= cutoffMs && !streams.HasSubscription(c.ID) {
				expiredIDs[candidate.id] = true
			}
		}
	})
	d.withAssigner(a, func(now time.Time) { a.expireOrphans(expiredIDs, now) })
	// Wake the goroutine that proposes the assigner's commands to Raft.
	d.wakeProposer.Send()
}

// collectGarbage proposes one CollectGarbage command if there is anything to remove. hasMore is true if it
// should be called again.
func (d *Dispatcher) collectGarbage(ctx context.Context) (hasMore bool) {
	now := time.Now()
	limits := d.config.Limits
	cmd := raftcmd.CollectGarbage{
		FinishedBeforeUnixMs: now.Add(-limits.FinishedCallRetention).UnixMilli(),
		DeadBeforeUnixMs:     now.Add(-limits.DeadLetterRetention).UnixMilli(),
		MaxFinishedCalls:     limits.MaxFinishedCalls,
		Limit:                maxDeletionsPerCommand,
	}
	hasGarbage := false
	d.config.Raft.View(func(m *fsm.Machine) { hasGarbage = m.HasGarbage(cmd) })
	if !hasGarbage {
		return false
	}
	results, _, err := d.config.Raft.Propose(ctx, []raftcmd.Command{cmd})
	if err != nil {
		d.log.Debug("garbage collection failed, will retry", "err", err)
		return false
	}
	return results[0].HasMore
}

// removeExpiredKindState proposes the commands that remove expired state from each pluggable state machine
// (fsm.Kind). hasMore is true if it should be called again.
func (d *Dispatcher) removeExpiredKindState(ctx context.Context) (hasMore bool) {
	var commands []raftcmd.Command
	d.config.Raft.View(func(m *fsm.Machine) { commands = m.CleanupCommands(time.Now().UnixMilli()) })
	if len(commands) == 0 {
		return false
	}
	results, _, err := d.config.Raft.Propose(ctx, commands)
	if err != nil {
		d.log.Debug("cleanup of expired kind records failed, will retry", "err", err)
		return false
	}
	return slices.ContainsFunc(results, func(r fsm.Result) bool { return r.HasMore })
}

// trimDeadLetters deletes the oldest dead letters of functions that have too many, and logs how many, since
// an operator can no longer requeue them. It always deletes from the function that has the most. Otherwise
// one function that fails thousands of calls would evict the dead letters of all others.
func (d *Dispatcher) trimDeadLetters(ctx context.Context) {
	deletedByFunction := map[string]uint64{}
	for {
		function, count := d.purgeExcessDeadLetters(ctx)
		if count == 0 {
			break
		}
		deletedByFunction[function] += count
	}
	for _, function := range slices.Sorted(maps.Keys(deletedByFunction)) {
		d.log.Warn("dead letter limit exceeded, oldest dead letters deleted",
			"fn", function, "deleted", deletedByFunction[function],
			"QUEUE_DEAD_COUNT_PER_FUNCTION", d.config.Limits.MaxDeadLettersPerFunction,
			"QUEUE_DEAD_COUNT", d.config.Limits.MaxDeadLetters)
	}
}

// purgeExcessDeadLetters proposes one Purge for the function with the most dead letters, and returns how many
// were deleted. count is 0 if no limit is exceeded or the proposal failed.
func (d *Dispatcher) purgeExcessDeadLetters(ctx context.Context) (function string, count uint64) {
	// Calls are numbered in the order in which they finish. The largest MaxFinishOrder therefore selects all
	// of the function's dead letters, however recent. Limit restricts the purge to the oldest.
	cmd := raftcmd.Purge{DeadLetterSelector: raftcmd.DeadLetterSelector{MaxFinishOrder: math.MaxUint64}}
	var excess uint64
	d.config.Raft.View(func(m *fsm.Machine) {
		cmd.Function, excess = m.ExcessDeadLetters(d.config.Limits.MaxDeadLettersPerFunction, d.config.Limits.MaxDeadLetters)
	})
	if excess == 0 {
		return "", 0
	}
	cmd.Limit = uint32(min(excess, maxDeletionsPerCommand))
	results, _, err := d.config.Raft.Propose(ctx, []raftcmd.Command{cmd})
	if err != nil {
		d.log.Debug("purging dead letters failed, will retry", "fn", cmd.Function, "err", err)
		return "", 0
	}
	return cmd.Function, results[0].Count
}
