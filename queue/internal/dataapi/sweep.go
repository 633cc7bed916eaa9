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
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minSweepInterval lets items that expire in quick succession share a log entry.
	minSweepInterval = 100 * time.Millisecond
	// retryInterval is the delay before the sweeper retries a failed Raft proposal, or checks again whether a
	// retired file still has readers. A retired file has been replaced or deleted, but its content is still
	// stored. Freeing the file deletes that content.
	retryInterval = time.Second
	// maxFilesFreedPerEntry limits the retired files that one log entry frees.
	maxFilesFreedPerEntry = 64
	// maxSweepInterval limits the delay that a clock jump can cause.
	maxSweepInterval = time.Minute
)

// RunSweeper removes expired items (the values and files of the /data API) and frees retired files until ctx
// is canceled, which must happen when the node loses the leadership. It sleeps while nothing is due to
// expire.
func (s *Service) RunSweeper(ctx context.Context) {
	defer s.longPolls.wakeAll() // lets long polls notice the loss of leadership
	defer s.nextSweepUnixMs.Store(0)
	var floorGoroutine sync.WaitGroup
	defer floorGoroutine.Wait()
	// A restored backup does not know the ETags that were issued after it was taken. So that none is reused,
	// the leader then raises the ETag counter to a minimum, the sequence floor.
	floorGoroutine.Go(func() { s.commitSequenceFloor(ctx) })
	// Edges may resume file reads that they began on the previous leader. If any data is stored, they get
	// readerGracePeriod to do so before a file is freed.
	var mayHaveReaders bool
	s.viewState(func(state *datafsm.State) { mayHaveReaders = state.UsedBytes() > 0 })
	freeNotBefore := time.Now()
	if mayHaveReaders {
		freeNotBefore = freeNotBefore.Add(readerGracePeriod)
	}
	for {
		// A write signals sweepNow if it needs a sweep before nextSweepUnixMs.
		s.nextSweepUnixMs.Store(math.MaxInt64) // any change during the sweep triggers another one
		var timer <-chan time.Time
		if nextSweepAt := s.sweep(ctx, freeNotBefore); !nextSweepAt.IsZero() {
			s.nextSweepUnixMs.Store(nextSweepAt.UnixMilli())
			timer = time.After(min(time.Until(nextSweepAt), maxSweepInterval))
		}
		select {
		case <-timer:
		case <-s.sweepNow:
		case <-ctx.Done():
		}
		if !notify.Sleep(ctx, minSweepInterval) {
			return
		}
	}
}

// sweep removes what can be removed now, but frees no files before freeNotBefore. It returns the time of the
// next sweep, or the zero time if only a change makes one necessary. Each log entry both frees retired files
// and expires items, so that neither starves the other.
func (s *Service) sweep(ctx context.Context, freeNotBefore time.Time) (nextSweepAt time.Time) {
	for {
		var nextExpiryUnixMs int64
		var hasExpiry bool
		var retiredFiles []uint64
		s.viewState(func(state *datafsm.State) {
			nextExpiryUnixMs, hasExpiry = state.NextExpiry()
			retiredFiles = slices.Collect(state.DeletedFileSeqs)
		})
		now := time.Now()
		// Look up the readers after viewState, so that one that saw a file before it was retired is counted.
		inUse := s.readers.pruneAndListInUse(now)
		var commands []*wire.DataCommand
		for _, seq := range retiredFiles {
			if !inUse[seq] && !now.Before(freeNotBefore) && len(commands) < maxFilesFreedPerEntry {
				commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Free{Free: seq}})
			}
		}
		freeCount := len(commands)
		switch {
		case hasExpiry && nextExpiryUnixMs <= now.UnixMilli():
			// s.pacer keeps the number of items to remove small unless writes need the space.
			batchSize := s.pacer.startBatch(now)
			commands = append(commands, &wire.DataCommand{Command: &wire.DataCommand_Expire{Expire: batchSize}})
		// Nothing has expired, but there are files to free.
		case freeCount > 0:
		case len(retiredFiles) > 0 && (!hasExpiry || nextExpiryUnixMs > now.Add(retryInterval).UnixMilli()):
			return now.Add(retryInterval)
		case hasExpiry:
			return time.UnixMilli(nextExpiryUnixMs)
		default:
			return time.Time{}
		}
		lastResult, err := s.proposeCommands(ctx, now, commands)
		if err != nil {
			s.log.Debug("removing expired data failed; retrying later", "err", err)
			return now.Add(retryInterval)
		}
		if (freeCount == 0 && !lastResult.HasMore) || !notify.Sleep(ctx, expireBatchPause) {
			return now
		}
	}
}

// proposeCommands commits the commands in one log entry, and returns the result of the last one.
func (s *Service) proposeCommands(
	ctx context.Context, now time.Time, dataCommands []*wire.DataCommand,
) (lastResult fsm.Result, err error) {
	commands := make([]raftcmd.Command, len(dataCommands))
	for i, c := range dataCommands {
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
