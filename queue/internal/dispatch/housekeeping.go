package dispatch

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// runHousekeeping periodically removes expired state and dead-letters orphaned calls, until ctx ends.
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
		for d.cleanUpKinds(ctx) {
		}
	}
}

// expireOrphans dead-letters calls that have waited too long for a function that is no longer in the table.
// Both the call's age and the function's absence, as timed by this leader, must have reached OrphanDeadAge.
func (d *Dispatcher) expireOrphans(a *assigner) {
	var candidates []queuedCall
	d.config.Log.View(func(m *fsm.Machine) {
		d.withAssigner(a, func(now time.Time) {
			a.postponeOrphans(func(stored string) bool { return d.config.Names.IsUnwatched(m, stored) }, now)
			candidates = a.findOrphans(now)
		})
	})
	if len(candidates) == 0 {
		return
	}
	cutoffMs := time.Now().Add(-d.config.Limits.OrphanDeadAge).UnixMilli()
	old := map[raftcmd.ID]bool{}
	d.config.Log.View(func(m *fsm.Machine) {
		for _, p := range candidates {
			if c, ok := m.Call(p.id); ok && c.EnqueuedUnixMs <= cutoffMs {
				old[p.id] = true
			}
		}
	})
	d.withAssigner(a, func(now time.Time) { a.expireOrphans(old, now) })
	d.wakeProposer.Send()
}

// collectGarbage proposes one Forget command if there is anything to remove. more is true if it should be
// called again.
func (d *Dispatcher) collectGarbage(ctx context.Context) (more bool) {
	now := time.Now()
	limits := d.config.Limits
	c := raftcmd.Forget{
		BeforeUnixMs:     now.Add(-limits.HistoryAge).UnixMilli(),
		DeadBeforeUnixMs: now.Add(-limits.DeadAge).UnixMilli(),
		KeepCount:        limits.MaxFinishedCalls,
		Limit:            maxDropsPerCommand,
	}
	hasGarbage := false
	d.config.Log.View(func(m *fsm.Machine) { hasGarbage = m.HasGarbage(c) })
	if !hasGarbage {
		return false
	}
	results, _, err := d.config.Log.Propose(ctx, []raftcmd.Command{c})
	if err != nil {
		d.log.Debug("garbage collection failed, will retry", "err", err)
		return false
	}
	return results[0].More
}

// cleanUpKinds proposes the cleanup commands of all kinds (see fsm.Kind). more is true if it should be called
// again.
func (d *Dispatcher) cleanUpKinds(ctx context.Context) (more bool) {
	var commands []raftcmd.Command
	d.config.Log.View(func(m *fsm.Machine) { commands = m.CleanupCommands(time.Now().UnixMilli()) })
	if len(commands) == 0 {
		return false
	}
	results, _, err := d.config.Log.Propose(ctx, commands)
	if err != nil {
		d.log.Debug("cleanup of expired kind records failed, will retry", "err", err)
		return false
	}
	return slices.ContainsFunc(results, func(r fsm.Result) bool { return r.More })
}

// trimDeadLetters deletes the oldest dead letters of functions that have too many, and logs how many, since
// they can no longer be redriven. A function never loses dead letters while another has more. Otherwise one
// function that fails thousands of calls would evict the dead letters of all others.
func (d *Dispatcher) trimDeadLetters(ctx context.Context) {
	deleted := map[string]uint64{}
	for {
		function, count := d.purgeExcessDeadLetters(ctx)
		if count == 0 {
			break
		}
		deleted[function] += count
	}
	for _, function := range slices.Sorted(maps.Keys(deleted)) {
		d.log.Warn("dead letter limit exceeded, oldest dead letters deleted",
			"fn", function, "deleted", deleted[function],
			"QUEUE_DEAD_COUNT_PER_FUNCTION", d.config.Limits.MaxDeadLettersPerFunction,
			"QUEUE_DEAD_COUNT", d.config.Limits.MaxDeadLetters)
	}
}

// purgeExcessDeadLetters proposes one Purge for the function with the most dead letters, and returns how many
// were deleted. count is 0 if no limit is exceeded or the proposal failed.
func (d *Dispatcher) purgeExcessDeadLetters(ctx context.Context) (function string, count uint64) {
	c := raftcmd.Purge{DeadLetterSelector: raftcmd.DeadLetterSelector{MaxFinishOrder: math.MaxUint64}}
	var excess uint64
	d.config.Log.View(func(m *fsm.Machine) {
		c.Function, excess = m.ExcessDeadLetters(d.config.Limits.MaxDeadLettersPerFunction, d.config.Limits.MaxDeadLetters)
	})
	if excess == 0 {
		return "", 0
	}
	c.Limit = uint32(min(excess, maxDropsPerCommand))
	results, _, err := d.config.Log.Propose(ctx, []raftcmd.Command{c})
	if err != nil {
		d.log.Debug("purging dead letters failed, will retry", "fn", c.Function, "err", err)
		return "", 0
	}
	return c.Function, results[0].Count
}
