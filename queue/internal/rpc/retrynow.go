package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// retryBatchSize limits the calls in one command, so that applying it is quick.
const retryBatchSize = 5000

// RetryNow makes the call with this ID due if it waits for a retry, or all such calls of the function if id is zero.
// It returns their number. Calls that are accepted in the meantime are left alone.
func (l leaderAPI) RetryNow(ctx context.Context, function string, id raftcmd.ID) (uint64, error) {
	selection := fsm.Selection{OnlyRetries: true}
	err := l.ReadState(ctx, func(m *fsm.Machine) {
		selection.Function = l.config.Names.StoredNameFromPublic(m, function)
		selection.MaxSeq = m.LastSeq()
	})
	if err != nil {
		return 0, err
	}
	nextBatch := func() (ids []raftcmd.ID) {
		if id != (raftcmd.ID{}) {
			return []raftcmd.ID{id}
		}
		l.config.Node.View(func(m *fsm.Machine) {
			for _, c := range m.SelectCalls(selection, retryBatchSize) {
				ids = append(ids, c.ID)
				selection.AfterSeq = c.Seq
			}
		})
		return ids
	}
	return l.runInBatches(ctx, func(ctx context.Context) (processed uint64, hasMore bool, err error) {
		ids := nextBatch()
		if len(ids) == 0 {
			return 0, false, nil
		}
		results, _, err := l.config.Node.Propose(ctx, []raftcmd.Command{raftcmd.RetryNow{IDs: ids}})
		if err != nil {
			return 0, false, err
		}
		return results[0].Count, len(ids) == retryBatchSize, nil
	})
}
