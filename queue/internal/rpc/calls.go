package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// cancelBatchSize limits the cancellations per proposal, so that neither the scan nor the log entry takes
// long.
const cancelBatchSize = 5000

// ListUnfinished lists unfinished calls, oldest first.
func (l leaderAPI) ListUnfinished(
	ctx context.Context, selection fsm.Selection, page httpapi.Page,
) ([]*wire.Call, error) {
	return l.listPage(ctx, func(m *fsm.Machine) ([]fsm.Call, bool) {
		last, found := m.Call(page.After)
		if !found && page.After != (raftcmd.ID{}) {
			return nil, false
		}
		selection.Function, selection.After = l.config.Names.Parse(m, selection.Function), last.Seq
		return m.Select(selection, pageSize(page.Limit)), true
	})
}

// listPage describes the calls that choose returns. choose reports found as false if the page's cursor is
// unknown.
func (l leaderAPI) listPage(
	ctx context.Context, choose func(*fsm.Machine) (_ []fsm.Call, found bool),
) ([]*wire.Call, error) {
	var calls []fsm.Call
	var found bool
	if err := l.Read(ctx, func(m *fsm.Machine) { calls, found = choose(m) }); err != nil {
		return nil, err
	}
	if !found {
		return nil, httpapi.ErrAfterUnknown
	}
	return l.describeCalls(calls), nil
}

// CancelWaiting cancels the selected calls of one function that are currently queued or waiting, and returns their
// number. A call whose attempt starts in the meantime is not canceled.
func (l leaderAPI) CancelWaiting(ctx context.Context, selection fsm.Selection, which httpapi.Page) (uint64, error) {
	if selection.Function == "" || slices.Contains(selection.States, fsm.Running) {
		return 0, connect.NewError(connect.CodeInvalidArgument,
			errors.New("only calls of one function that wait can be cancelled"))
	}
	if selection.States == nil {
		selection.States = []fsm.State{fsm.Queued, fsm.Waiting}
	}
	function, after, remaining := selection.Function, which.After, int(which.Limit)
	if remaining == 0 {
		remaining = math.MaxInt
	}
	var cursorErr error
	count, err := l.runInBatches(ctx, func(ctx context.Context) (done uint64, more bool, err error) {
		if selection.UpTo == 0 {
			if err := l.config.Node.ReadBarrier(ctx); err != nil {
				return 0, false, err
			}
		}
		var page []fsm.Call
		limit := min(remaining, cancelBatchSize)
		l.config.Node.View(func(m *fsm.Machine) {
			if selection.UpTo == 0 {
				last, ok := m.Call(after)
				if !ok && after != (raftcmd.ID{}) {
					cursorErr = httpapi.ErrAfterUnknown
					return
				}
				selection.Function = l.config.Names.Parse(m, function)
				selection.After, selection.UpTo = last.Seq, m.LastSeq()
			}
			page = m.Select(selection, limit)
		})
		if len(page) == 0 {
			return 0, false, nil
		}
		commands := make([]raftcmd.Command, len(page))
		for i, c := range page {
			commands[i] = raftcmd.Cancel{ID: c.ID}
		}
		results, _, err := l.config.Node.Propose(ctx, commands)
		if err != nil {
			return 0, false, err
		}
		for _, r := range results {
			if r.Code == fsm.OK {
				done++
			}
		}
		selection.After = page[len(page)-1].Seq
		remaining -= len(page)
		return done, len(page) == limit && remaining > 0, nil
	})
	return count, cmp.Or(err, cursorErr)
}

// runInBatches calls step until it reports no more work, and returns the sum of its counts. The error
// redirects to the leader only if nothing has been proposed yet, so that a client never repeats partial work
// unknowingly.
func (s *Server) runInBatches(
	ctx context.Context, step func(context.Context) (done uint64, more bool, err error),
) (count uint64, err error) {
	for {
		bounded, cancel := context.WithTimeout(ctx, requestTimeout)
		done, more, err := step(bounded)
		cancel()
		count += done
		switch {
		case err == nil && !more:
			return count, nil
		case err == nil:
		case count == 0 && !errors.Is(err, ErrUnknown) && !errors.Is(err, context.DeadlineExceeded) &&
			!errors.Is(err, context.Canceled):
			return 0, s.toRPCError(err)
		default:
			return 0, connect.NewError(connect.CodeAborted,
				fmt.Errorf("%d calls were dealt with, and perhaps more: %w", count, err))
		}
	}
}
