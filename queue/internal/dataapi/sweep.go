package dataapi

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minSweepInterval lets items that expire in quick succession share a log entry.
	minSweepInterval = 100 * time.Millisecond
	// retryInterval is the delay before a failed proposal, or a retired file that has readers, is tried
	// again.
	retryInterval = time.Second
	// maxFreesPerEntry limits the retired files that one log entry frees.
	maxFreesPerEntry = 64
	// maxSweepInterval limits the delay that a clock jump can cause.
	maxSweepInterval = time.Minute
)

// RunSweeper removes expired items and frees retired files until ctx is canceled, which must happen when the
// node loses the leadership. It sleeps while nothing is due to expire.
func (s *Service) RunSweeper(ctx context.Context) {
	defer s.watchers.wakeAll() // lets long polls notice the loss of leadership
	defer s.nextSweepUnixMs.Store(0)
	var raising sync.WaitGroup
	defer raising.Wait()
	raising.Go(func() { s.raiseSequence(ctx) })
	var hasData bool // if so, readers of the previous leader may resume here
	s.viewState(func(state *datafsm.State) { hasData = state.UsedBytes() > 0 })
	freeFrom := time.Now()
	if hasData {
		freeFrom = freeFrom.Add(readerGracePeriod)
	}
	for {
		s.nextSweepUnixMs.Store(math.MaxInt64) // any change during the sweep triggers another one
		var timer <-chan time.Time
		if next := s.sweep(ctx, freeFrom); !next.IsZero() {
			s.nextSweepUnixMs.Store(next.UnixMilli())
			timer = time.After(min(time.Until(next), maxSweepInterval))
		}
		select {
		case <-timer:
		case <-s.sweepNow:
		case <-ctx.Done():
		}
		if !notify.Pause(ctx, minSweepInterval) {
			return
		}
	}
}

// sweep removes what can be removed now, but frees no files before freeFrom. It returns the time of the next
// sweep, or the zero time if only a change makes one necessary. Each log entry both frees retired files and
// expires items, so that neither starves the other.
func (s *Service) sweep(ctx context.Context, freeFrom time.Time) (next time.Time) {
	for {
		var nextExpiry int64
		var hasExpiry bool
		var retired []uint64
		s.viewState(func(state *datafsm.State) {
			nextExpiry, hasExpiry = state.NextExpiry()
			retired = slices.Collect(state.Retired)
		})
		now := time.Now()
		inUse := s.readers.filesInUse(now) // must follow viewState; see pinFile
		var commands []*wire.DataCommand
		for _, seq := range retired {
			if !inUse[seq] && !now.Before(freeFrom) && len(commands) < maxFreesPerEntry {
				commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Free{Free: seq}})
			}
		}
		frees := len(commands)
		switch {
		case hasExpiry && nextExpiry <= now.UnixMilli():
			commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Expire{Expire: s.pacer.nextBatchSize(now)}})
		case frees > 0:
		case len(retired) > 0 && (!hasExpiry || nextExpiry > now.Add(retryInterval).UnixMilli()):
			return now.Add(retryInterval)
		case hasExpiry:
			return time.UnixMilli(nextExpiry)
		default:
			return time.Time{}
		}
		last, err := s.proposeCommands(ctx, now, commands)
		if err != nil {
			s.log.Debug("removing expired data failed; retrying later", "err", err)
			return now.Add(retryInterval)
		}
		if frees == 0 && !last.More || !notify.Pause(ctx, expireBatchPause) {
			return now
		}
	}
}

// proposeCommands commits the commands in one log entry, and returns the result of the last one.
func (s *Service) proposeCommands(
	ctx context.Context, now time.Time, all []*wire.DataCommand,
) (last fsm.Result, err error) {
	commands := make([]raftcmd.Command, len(all))
	for i, c := range all {
		c.NowUnixMs = now.UnixMilli()
		commands[i], err = toRaftCommand(c)
		if err != nil {
			return fsm.Result{}, err
		}
	}
	results, _, err := s.node.Propose(ctx, commands)
	if err != nil {
		return fsm.Result{}, err
	}
	return results[len(results)-1], nil
}
