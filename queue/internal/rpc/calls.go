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
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// cancelsPerStep are proposed at one time, so that neither the reading of them nor an entry takes long.
const cancelsPerStep = 5000

// Unfinished lists calls that have not ended, the oldest first.
func (l leader) Unfinished(ctx context.Context, selection fsm.Selection, page httpapi.Page) ([]*wire.Call, error) {
	return l.page(ctx, func(m *fsm.Machine) ([]fsm.Call, bool) {
		last, found := m.Call(page.After)
		if !found && page.After != (raftcmd.ID{}) {
			return nil, false
		}
		selection.Function, selection.After = l.config.Names.Parse(m, selection.Function), last.Seq
		return m.Select(selection, pageSize(page.Limit)), true
	})
}

// page describes the calls that choose gives. found is false where the page's beginning is not known.
func (l leader) page(ctx context.Context, choose func(*fsm.Machine) (_ []fsm.Call, found bool)) ([]*wire.Call, error) {
	var calls []fsm.Call
	var found bool
	if err := l.Read(ctx, func(m *fsm.Machine) { calls, found = choose(m) }); err != nil {
		return nil, err
	}
	if !found {
		return nil, httpapi.ErrAfterUnknown
	}
	return l.list(calls), nil
}

// Cancel cancels the calls of a function that are queued or wait now. A call whose attempt begins meanwhile goes on.
func (l leader) Cancel(ctx context.Context, selection fsm.Selection, which httpapi.Page) (uint64, error) {
	if selection.Function == "" || slices.Contains(selection.States, fsm.Running) {
		return 0, connect.NewError(connect.CodeInvalidArgument, errors.New("only calls of one function that wait can be cancelled"))
	}
	if selection.States == nil {
		selection.States = []fsm.State{fsm.Queued, fsm.Waiting}
	}
	function, after, left := selection.Function, which.After, int(which.Limit)
	if left == 0 {
		left = math.MaxInt
	}
	var unknown error
	count, err := l.untilDone(ctx, func(ctx context.Context) (done uint64, more bool, err error) {
		if selection.UpTo == 0 {
			if err := l.config.Node.ReadBarrier(ctx); err != nil {
				return 0, false, err
			}
		}
		var page []fsm.Call
		limit := min(left, cancelsPerStep)
		l.config.Node.View(func(m *fsm.Machine) {
			if selection.UpTo == 0 {
				last, ok := m.Call(after)
				if !ok && after != (raftcmd.ID{}) {
					unknown = httpapi.ErrAfterUnknown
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
		left -= len(page)
		return done, len(page) == limit && left > 0, nil
	})
	return count, cmp.Or(err, unknown)
}

// untilDone takes step after step until there is no more to do, and counts what was done. Its error has a NotLeader detail only while
// nothing was handed over.
func (s *Server) untilDone(ctx context.Context, step func(context.Context) (done uint64, more bool, err error)) (count uint64, err error) {
	for {
		bounded, cancel := context.WithTimeout(ctx, answerWithin)
		done, more, err := step(bounded)
		cancel()
		count += done
		switch {
		case err == nil && !more:
			return count, nil
		case err == nil:
		case count == 0 && !errors.Is(err, ErrUnknown) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
			return 0, s.failed(err)
		default:
			return 0, connect.NewError(connect.CodeAborted, fmt.Errorf("%d calls were dealt with, and perhaps more: %w", count, err))
		}
	}
}
