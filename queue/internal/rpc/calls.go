package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// cancelBatchSize limits the cancellations per proposal, so that neither the scan nor the log entry takes
	// long.
	cancelBatchSize = 5000
	// maxCounts and countTTL bound recentCounts, which takes 8 bytes for each counted call.
	maxCounts = 8
	countTTL  = 15 * time.Minute
)

// ListUnfinished lists unfinished async calls, oldest first, starting after the call with the ID page.After.
func (l leaderAPI) ListUnfinished(
	ctx context.Context, selection fsm.Selection, page httpapi.Page,
) ([]*wire.Call, error) {
	return l.listPage(ctx, func(m *fsm.Machine) ([]fsm.Call, bool) {
		cursorCall, found := m.Call(page.After)
		if !found && page.After != (raftcmd.ID{}) {
			return nil, false
		}
		// StoredNameFromPublic converts the function name that clients use to the one under which calls are
		// stored; they can differ by a namespace. Seq numbers calls in the order of their acceptance.
		selection.Function, selection.AfterSeq = l.config.Names.StoredNameFromPublic(m, selection.Function), cursorCall.Seq
		return m.SelectCalls(selection, pageSize(page.Limit)), true
	})
}

// ListFinished lists the succeeded and cancelled calls that are still retained, newest first.
func (l leaderAPI) ListFinished(ctx context.Context, function string, page httpapi.Page) ([]*wire.Call, error) {
	return l.listPage(ctx, func(m *fsm.Machine) ([]fsm.Call, bool) {
		return m.SelectFinished(l.config.Names.StoredNameFromPublic(m, function), page.After, pageSize(page.Limit))
	})
}

// FinishedRetention returns how long a finished call is retained.
func (l leaderAPI) FinishedRetention() time.Duration { return l.config.FinishedRetention }

// FindByIDSuffix lists the calls in any state whose ID ends with suffix.
func (l leaderAPI) FindByIDSuffix(ctx context.Context, suffix []byte, limit uint32) ([]*wire.Call, error) {
	return l.listPage(ctx, func(m *fsm.Machine) ([]fsm.Call, bool) {
		return m.SelectByIDSuffix(suffix, pageSize(limit)), true
	})
}

// listPage returns the calls that selectCalls picks, converted for a list response, each with the first bytes
// of its request as a preview. selectCalls reports found as false if the page's cursor is unknown.
func (l leaderAPI) listPage(
	ctx context.Context, selectCalls func(*fsm.Machine) (_ []fsm.Call, found bool),
) ([]*wire.Call, error) {
	var calls []fsm.Call
	var found bool
	if err := l.ReadState(ctx, func(m *fsm.Machine) { calls, found = selectCalls(m) }); err != nil {
		return nil, err
	}
	if !found {
		return nil, httpapi.ErrUnknownCursor
	}
	return l.toWireCallsWithPreview(calls), nil
}

// CancelWaiting cancels the selected calls of one function that wait for their first attempt or for a retry,
// and returns their number. It starts after the call with the ID bounds.After, and cancels at most
// bounds.Limit calls; a Limit of 0 means all. A call whose attempt starts in the meantime is not canceled.
//
// It touches only the calls that CountWaiting has counted under token or, without one, those that match at its start.
func (l leaderAPI) CancelWaiting(
	ctx context.Context, selection fsm.Selection, bounds httpapi.Page, token string,
) (uint64, error) {
	if selection.Function == "" || slices.Contains(selection.States, fsm.Running) {
		return 0, connect.NewError(connect.CodeInvalidArgument,
			errors.New("only the waiting calls of one function can be cancelled"))
	}
	selection = onlyWaiting(selection)
	function, cursorID, remainingCalls := selection.Function, bounds.After, int(bounds.Limit)
	if remainingCalls == 0 {
		remainingCalls = math.MaxInt
	}
	var selectErr error
	count, err := l.runInBatches(ctx, func(ctx context.Context) (processed uint64, hasMore bool, err error) {
		isFirstBatch := selection.Among == nil
		if isFirstBatch {
			if err := l.config.Node.ReadBarrier(ctx); err != nil {
				return 0, false, err
			}
		}
		var batch []fsm.Call
		limit := min(remainingCalls, cancelBatchSize)
		var backlog stream.Backlog
		l.config.Node.View(func(m *fsm.Machine) {
			if isFirstBatch {
				cursorCall, ok := m.Call(cursorID)
				if !ok && cursorID != (raftcmd.ID{}) {
					selectErr = httpapi.ErrUnknownCursor
					return
				}
				selection.Function = l.config.Names.StoredNameFromPublic(m, function)
				selection.AfterSeq = cursorCall.Seq
				selection.Among, backlog, selectErr = l.counts.cancellable(m, selection, token)
				if selectErr != nil {
					return
				}
			}
			batch = m.SelectCalls(selection, limit)
		})
		// The rest of a subscriber's backlog goes first, or it would take the place of the cancelled calls. The calls
		// follow in the next batch.
		if backlog.Count > 0 && slices.Contains(selection.States, fsm.Queued) {
			processed, err = l.config.Streams.Skip(ctx, backlog, uint64(remainingCalls-len(batch)))
			remainingCalls -= int(processed)
			l.config.Node.View(func(m *fsm.Machine) { selection.Among = withCallsOf(m, backlog, selection.Among) })
			return processed, remainingCalls > 0, err
		}
		if len(batch) == 0 {
			return 0, false, nil
		}
		commands := make([]raftcmd.Command, len(batch))
		for i, c := range batch {
			commands[i] = raftcmd.Cancel{ID: c.ID}
		}
		results, _, err := l.config.Node.Propose(ctx, commands)
		if err != nil {
			return 0, false, err
		}
		for _, r := range results {
			if r.Code == fsm.OK {
				processed++
			}
		}
		selection.AfterSeq = batch[len(batch)-1].Seq
		remainingCalls -= len(batch)
		return processed, len(batch) == limit && remainingCalls > 0, nil
	})
	return count, cmp.Or(err, selectErr)
}

// withCallsOf returns the sorted sequence numbers of seqs, and of the calls that the messages of a backlog have become.
func withCallsOf(m *fsm.Machine, backlog stream.Backlog, seqs []uint64) []uint64 {
	all := append([]uint64{}, seqs...) // never nil, which would select every call
	for _, id := range fsm.StateOf[*stream.State](m).CallsOf(backlog) {
		if c, ok := m.Call(id); ok {
			all = append(all, c.Seq)
		}
	}
	slices.Sort(all)
	return all
}

// onlyWaiting limits a selection without states to the calls that can be cancelled.
func onlyWaiting(selection fsm.Selection) fsm.Selection {
	if selection.States == nil {
		selection.States = []fsm.State{fsm.Queued, fsm.Delayed}
	}
	return selection
}

// CountWaiting counts the calls and stream messages that CancelWaiting would cancel now, and returns a token that
// stands for them.
func (l leaderAPI) CountWaiting(ctx context.Context, selection fsm.Selection) (httpapi.Count, error) {
	counted := &countedCalls{token: rand.Text()}
	err := l.ReadState(ctx, func(m *fsm.Machine) {
		selection.Function = l.config.Names.StoredNameFromPublic(m, selection.Function)
		counted.function = selection.Function
		counted.seqs, counted.backlog = selectWaiting(m, onlyWaiting(selection))
	})
	if err != nil {
		return httpapi.Count{}, err
	}
	l.counts.add(counted)
	return httpapi.Count{Calls: uint64(len(counted.seqs)) + counted.backlog.Count, Token: counted.token}, nil
}

// selectWaiting returns the calls that match now. Stream messages that are not calls yet count as queued.
func selectWaiting(m *fsm.Machine, selection fsm.Selection) (seqs []uint64, backlog stream.Backlog) {
	if slices.Contains(selection.States, fsm.Queued) {
		backlog = fsm.StateOf[*stream.State](m).BacklogOf(selection.Function)
	}
	return m.SelectSeqs(selection), backlog
}

// countedCalls is what waited for a function when an operator asked. The state does not record since when a call has
// been in its state, and a retrying call leaves it with each attempt, so a point in time could not select them.
type countedCalls struct {
	token, function string
	seqs            []uint64
	backlog         stream.Backlog
}

// recentCounts holds the last maxCounts results of CountWaiting, each for countTTL. They are not replicated.
type recentCounts struct {
	mu  sync.Mutex
	all []*countedCalls
}

func (r *recentCounts) add(counted *countedCalls) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(slices.Delete(r.all, 0, max(0, len(r.all)+1-maxCounts)), counted)
	token := counted.token
	time.AfterFunc(countTTL, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.all = slices.DeleteFunc(r.all, func(c *countedCalls) bool { return c.token == token })
	})
}

// cancellable returns the calls and stream messages that were counted under token. Without a token, it returns what
// matches now.
func (r *recentCounts) cancellable(
	m *fsm.Machine, selection fsm.Selection, token string,
) (seqs []uint64, backlog stream.Backlog, err error) {
	if token == "" {
		seqs, backlog = selectWaiting(m, selection)
		return seqs, backlog, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.all {
		if c.token == token && c.function == selection.Function {
			return c.seqs, c.backlog, nil
		}
	}
	return nil, stream.Backlog{}, httpapi.ErrUnknownCount
}

// runInBatches calls runBatch until it reports no more work, and returns the sum of its counts. If a batch
// fails and certainly nothing has been changed, the error is converted as usual, which may tell the client to
// retry at the leader. Otherwise the error has CodeAborted, so that a client never repeats partial work
// unknowingly.
func (s *Server) runInBatches(
	ctx context.Context, runBatch func(context.Context) (processed uint64, hasMore bool, err error),
) (count uint64, err error) {
	for {
		batchCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		processed, hasMore, err := runBatch(batchCtx)
		cancel()
		count += processed
		switch {
		case err == nil && !hasMore:
			return count, nil
		case err == nil:
		case count == 0 && !errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, context.DeadlineExceeded) &&
			!errors.Is(err, context.Canceled):
			return 0, s.toRPCError(err)
		default:
			return 0, connect.NewError(connect.CodeAborted,
				fmt.Errorf("at least %d calls were processed: %w", count, err))
		}
	}
}
