package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// acquireLock proposes to take a lock, because only the log gives a lock. But a scaler that does not lead asks twice
// a second for a lock that another scaler holds. That refusal changes nothing, so the leader reads the refusal from
// its state and writes no entry.
func (b *submission) acquireLock(ctx context.Context, o *wire.AcquireLock, i int) error {
	if !b.name("lock", o.GetLock(), i) {
		return nil
	}
	c := raftcmd.AcquireLock{Lock: o.GetLock(), Session: o.GetSession()}
	// An earlier command of the batch may free the lock, and the state does not show that command yet.
	if len(b.commands) == 0 && b.lockRefusal(c).Code == fsm.Conflict {
		if err := b.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		if r := b.lockRefusal(c); r.Code == fsm.Conflict {
			b.refuse(i, 1, code(r.Code), r.Detail)
			return nil
		}
	}
	b.propose(c, owner{first: i, count: 1})
	return nil
}

func (b *submission) lockRefusal(c raftcmd.AcquireLock) (r fsm.Result) {
	b.server.config.Node.View(func(m *fsm.Machine) { r = m.LockRefusal(c) })
	return r
}
