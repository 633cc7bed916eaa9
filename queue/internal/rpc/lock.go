package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// acquireLock adds the acquisition of a lock to the batch; only a log entry can grant a lock. A standby
// scaler, however, asks twice a second for a lock that the leading scaler holds. Such a refusal changes
// nothing, so the leader serves it from its state without writing an entry.
func (su *submission) acquireLock(ctx context.Context, o *wire.AcquireLock, i int) error {
	if !su.checkName("lock", o.GetLock(), i) {
		return nil
	}
	c := raftcmd.AcquireLock{Lock: o.GetLock(), Session: o.GetSession()}
	// An earlier command of the batch may free the lock, and the state does not show that command yet.
	if len(su.commands) == 0 && su.lockRefusal(c).Code == fsm.Conflict {
		if err := su.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		if r := su.lockRefusal(c); r.Code == fsm.Conflict {
			su.refuseOps(i, 1, toWireCode(r.Code), r.Detail)
			return nil
		}
	}
	su.addCommand(c, commandOrigin{first: i, count: 1})
	return nil
}

func (su *submission) lockRefusal(c raftcmd.AcquireLock) (r fsm.Result) {
	su.server.config.Node.View(func(m *fsm.Machine) { r = m.CheckAcquireLock(c) })
	return r
}
