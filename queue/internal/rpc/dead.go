package rpc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// defaultPageSize is the number of calls per page if the caller sets no limit.
	defaultPageSize = 100
	// deadLetterBatchSize limits the calls that one command redrives or purges, so that applying it is quick.
	deadLetterBatchSize = 5000
)

// pageSize returns the number of calls for a page, given the requested limit or 0.
func pageSize(limit uint32) int {
	if limit == 0 {
		return defaultPageSize
	}
	return int(min(limit, httpapi.MaxPageSize))
}

// ListDeadLetters lists a function's dead letters, newest first. Like the other methods of leaderAPI, it serves the
// queue's HTTP API and works only on the leader.
func (l leaderAPI) ListDeadLetters(ctx context.Context, function string, page httpapi.Page) ([]*wire.Call, error) {
	return l.listPage(ctx, func(m *fsm.Machine) (selected []fsm.Call, found bool) {
		// A function's calls may be stored under a name other than the public one that operators use. found
		// is false if page.After, the last call of the previous page, is no longer a dead letter of the
		// function.
		calls, found := m.DeadLettersOf(l.config.Names.StoredNameFromPublic(m, function), page.After)
		if !found {
			return nil, false
		}
		for c := range calls {
			selected = append(selected, c)
			if len(selected) == pageSize(page.Limit) {
				break
			}
		}
		return selected, true
	})
}

// CountDead counts a function's dead letters, and returns a token that stands for them.
func (l leaderAPI) CountDead(ctx context.Context, function string) (count httpapi.Count, err error) {
	err = l.ReadState(ctx, func(m *fsm.Machine) {
		storedName := l.config.Names.StoredNameFromPublic(m, function)
		count.Calls = uint64(m.DeadLetterCountOf(storedName))
		count.Token = strconv.FormatUint(lastDeadFinishOrder(m, storedName), 10)
	})
	return count, err
}

// lastDeadFinishOrder returns the FinishOrder of a function's newest dead letter, or 0 if it has none. Every call that
// fails later gets a higher one.
func lastDeadFinishOrder(m *fsm.Machine, storedName string) uint64 {
	calls, _ := m.DeadLettersOf(storedName, raftcmd.ID{})
	for newest := range calls {
		return newest.FinishOrder
	}
	return 0
}

// RedriveDead puts the dead letter with the given ID back into the queue, or all dead letters of the function
// if id is zero. It returns how many calls it requeued.
func (l leaderAPI) RedriveDead(ctx context.Context, function string, id raftcmd.ID, token string) (uint64, error) {
	return l.applyToDeadLetters(ctx, function, id, token, func(d raftcmd.DeadLetterSelector) raftcmd.Command {
		return raftcmd.Redrive{DeadLetterSelector: d}
	})
}

// PurgeDead deletes the dead letter with the given ID, or all dead letters of the function if id is zero. It
// returns how many it deleted.
func (l leaderAPI) PurgeDead(ctx context.Context, function string, id raftcmd.ID, token string) (uint64, error) {
	return l.applyToDeadLetters(ctx, function, id, token, func(d raftcmd.DeadLetterSelector) raftcmd.Command {
		return raftcmd.Purge{DeadLetterSelector: d}
	})
}

// applyToDeadLetters proposes the commands that newCommand builds, in batches, until all selected dead
// letters have been processed. Calls that become dead letters in the meantime are left alone, as are those that have
// since CountDead returned token, unless that is empty.
func (s *Server) applyToDeadLetters(
	ctx context.Context, function string, id raftcmd.ID, token string,
	newCommand func(raftcmd.DeadLetterSelector) raftcmd.Command,
) (count uint64, err error) {
	if function == "" || len(function) > maxNameBytes {
		return 0, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("function has %d bytes, 1 to %d are allowed", len(function), maxNameBytes))
	}
	selector := raftcmd.DeadLetterSelector{ID: id, Limit: deadLetterBatchSize}
	lastCounted, err := strconv.ParseUint(token, 10, 64)
	if token == "" {
		lastCounted = math.MaxUint64
	} else if err != nil {
		return 0, httpapi.ErrUnknownCount
	}
	return s.runInBatches(ctx, func(ctx context.Context) (processed uint64, hasMore bool, err error) {
		// In the first batch, look up the name under which the function's calls are stored.
		if selector.Function == "" {
			if err := s.config.Node.ReadBarrier(ctx); err != nil {
				return 0, false, err
			}
			selector.Function = cmp.Or(s.resolveStoredName(function), function)
		}
		// In the first batch, limit the selection to the dead letters that exist now.
		if selector.ID == (raftcmd.ID{}) && selector.MaxFinishOrder == 0 {
			s.config.Node.View(func(m *fsm.Machine) {
				selector.MaxFinishOrder = min(lastCounted, lastDeadFinishOrder(m, selector.Function))
			})
			if selector.MaxFinishOrder == 0 {
				return 0, false, nil // no dead letters
			}
		}
		results, _, err := s.config.Node.Propose(ctx, []raftcmd.Command{newCommand(selector)})
		if err != nil {
			return 0, false, err
		}
		return results[0].Count, results[0].HasMore, nil
	})
}
