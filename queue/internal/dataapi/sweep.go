package dataapi

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	data "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// betweenSweeps lets items that end one after the other share an entry.
	betweenSweeps = 100 * time.Millisecond
	// again is when a file that has readers, or a failed proposal, is looked at again.
	again = time.Second
	// maxFreesPerEntry is how many old versions of files one entry of the log frees.
	maxFreesPerEntry = 64
	// longestSleep bounds the harm of a jump of the clock.
	longestSleep = time.Minute
)

// Lead removes what is over, until ctx ends with the leadership. Without data that ends, Lead sleeps.
func (s *Service) Lead(ctx context.Context) {
	defer s.watches.wakeAll() // the waiters find out that this node leads no more
	defer s.due.Store(0)
	var raising sync.WaitGroup
	defer raising.Wait()
	raising.Go(func() { s.raiseSequence(ctx) })
	var inherited bool // readers of the leader before may come
	s.view(func(state *data.State) { inherited = state.Used() > 0 })
	freeFrom := time.Now()
	if inherited {
		freeFrom = freeFrom.Add(readerComes)
	}
	for {
		s.due.Store(math.MaxInt64) // any change during the sweep leads to another one
		var timer <-chan time.Time
		if next := s.sweep(ctx, freeFrom); !next.IsZero() {
			s.due.Store(next.UnixMilli())
			timer = time.After(min(time.Until(next), longestSleep))
		}
		select {
		case <-timer:
		case <-s.early:
		case <-ctx.Done():
		}
		if !notify.Pause(ctx, betweenSweeps) {
			return
		}
	}
}

// sweep removes what can be removed now, and returns when to look again; zero: after a change. Each entry of the log
// both frees old versions of files and expires items, so that neither starves the other.
func (s *Service) sweep(ctx context.Context, freeFrom time.Time) (next time.Time) {
	for {
		var end int64
		var ends bool
		var retired []uint64
		s.view(func(state *data.State) {
			end, ends = state.NextEnd()
			retired = slices.Collect(state.Retired)
		})
		now := time.Now()
		busy := s.readers.busy(now) // after the view: see promise
		var commands []*wire.DataCommand
		for _, seq := range retired {
			if !busy[seq] && !now.Before(freeFrom) && len(commands) < maxFreesPerEntry {
				commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Free{Free: seq}})
			}
		}
		frees := len(commands)
		switch {
		case ends && end <= now.UnixMilli():
			commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Expire{Expire: s.pace.piece(now)}})
		case frees > 0:
		case len(retired) > 0 && (!ends || end > now.Add(again).UnixMilli()):
			return now.Add(again)
		case ends:
			return time.UnixMilli(end)
		default:
			return time.Time{}
		}
		last, err := s.propose(ctx, now, commands)
		if err != nil {
			s.log.Debug("removing data failed, trying again later", "err", err)
			return now.Add(again)
		}
		if frees == 0 && !last.More || !notify.Pause(ctx, betweenPieces) {
			return now
		}
	}
}

// propose logs the commands in one entry, and returns the result of the last one.
func (s *Service) propose(ctx context.Context, now time.Time, all []*wire.DataCommand) (last fsm.Result, err error) {
	commands := make([]raftcmd.Command, len(all))
	for i, c := range all {
		c.NowUnixMs = now.UnixMilli()
		commands[i], err = toKind(c)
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
