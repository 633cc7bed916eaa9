package dispatch

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// housekeep proposes to forget old calls, and to end calls that have waited too long for a function that is gone.
func (d *Dispatcher) housekeep(ctx context.Context, o *assigner) {
	every := time.NewTicker(d.config.Limits.HousekeepEvery)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
		d.expireOrphans(o)
		for d.forget(ctx) {
		}
		d.thinOut(ctx)
		for d.expire(ctx) {
		}
	}
}

// expireOrphans ends calls that have waited too long for a function that is gone. Both must be old:
// the call, and the absence of the function, which this leader has timed itself.
func (d *Dispatcher) expireOrphans(o *assigner) {
	var candidates []place
	d.config.Log.View(func(m *fsm.Machine) {
		d.with(o, func(now time.Time) {
			o.postponeOrphans(func(stored string) bool { return d.config.Names.IsUnwatched(m, stored) }, now)
			candidates = o.orphans(now)
		})
	})
	if len(candidates) == 0 {
		return
	}
	before := time.Now().Add(-d.config.Limits.OrphanDeadAge).UnixMilli()
	old := map[raftcmd.ID]bool{}
	d.config.Log.View(func(m *fsm.Machine) {
		for _, p := range candidates {
			if c, ok := m.Call(p.id); ok && c.EnqueuedUnixMs <= before {
				old[p.id] = true
			}
		}
	})
	d.with(o, func(now time.Time) { o.expireOrphans(old, now) })
	d.wake.Send()
}

// forget proposes one Forget if there is something to forget. more is true if forget should be
// called again.
func (d *Dispatcher) forget(ctx context.Context) (more bool) {
	now := time.Now()
	limits := d.config.Limits
	c := raftcmd.Forget{
		BeforeUnixMs:     now.Add(-limits.HistoryAge).UnixMilli(),
		DeadBeforeUnixMs: now.Add(-limits.DeadAge).UnixMilli(),
		KeepCount:        limits.KeepFinished,
		Limit:            forgetLimit,
	}
	due := false
	d.config.Log.View(func(m *fsm.Machine) { due = m.HasGarbage(c) })
	if !due {
		return false
	}
	results, _, err := d.config.Log.Propose(ctx, []raftcmd.Command{c})
	if err != nil {
		d.log.Debug("forgetting failed, trying again later", "err", err)
		return false
	}
	return results[0].More
}

// expire proposes what the durable kinds have to forget. more is true if expire should be called
// again.
func (d *Dispatcher) expire(ctx context.Context) (more bool) {
	var due []raftcmd.Command
	d.config.Log.View(func(m *fsm.Machine) { due = m.Expired(time.Now().UnixMilli()) })
	if len(due) == 0 {
		return false
	}
	results, _, err := d.config.Log.Propose(ctx, due)
	if err != nil {
		d.log.Debug("forgetting records of kinds failed, trying again later", "err", err)
		return false
	}
	return slices.ContainsFunc(results, func(r fsm.Result) bool { return r.More })
}

// thinOut forgets the oldest dead calls of functions that have too many. The number is logged,
// because these calls can no longer be redriven. A function never loses calls because another
// function has more. Otherwise a function whose calls die by the thousand would push out the dead
// calls of all others.
func (d *Dispatcher) thinOut(ctx context.Context) {
	forgotten := map[string]uint64{}
	for {
		function, count := d.thinOutOne(ctx)
		if count == 0 {
			break
		}
		forgotten[function] += count
	}
	for _, function := range slices.Sorted(maps.Keys(forgotten)) {
		d.log.Warn("the oldest dead calls of a function are deleted: there are more than the limits allow",
			"fn", function, "deleted", forgotten[function],
			"QUEUE_DEAD_COUNT_PER_FUNCTION", d.config.Limits.KeepDeadOf, "QUEUE_DEAD_COUNT", d.config.Limits.KeepDead)
	}
}

// thinOutOne proposes to forget some dead calls of one function, and returns their number. 0: no
// function has too many, or the proposal failed.
func (d *Dispatcher) thinOutOne(ctx context.Context) (function string, count uint64) {
	c := raftcmd.Purge{DeadCalls: raftcmd.DeadCalls{UpTo: math.MaxUint64}}
	var over uint64
	d.config.Log.View(func(m *fsm.Machine) {
		c.Function, over = m.ExcessDeadLetters(d.config.Limits.KeepDeadOf, d.config.Limits.KeepDead)
	})
	if over == 0 {
		return "", 0
	}
	c.Limit = uint32(min(over, forgetLimit))
	results, _, err := d.config.Log.Propose(ctx, []raftcmd.Command{c})
	if err != nil {
		d.log.Debug("forgetting dead calls failed, trying again later", "fn", c.Function, "err", err)
		return "", 0
	}
	return c.Function, results[0].Count
}
