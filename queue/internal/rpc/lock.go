package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addAcquireLock adds the acquisition of a lock to the batch, because only a Raft log entry can grant a lock.
// A standby scaler, however, asks twice a second for the lock that the leading scaler holds. Refusing it
// changes no state, so the queue's leader refuses it directly, without writing an entry.
func (su *submission) addAcquireLock(ctx context.Context, request *wire.AcquireLock, opIndex int) error {
	if !su.checkName("lock", request.GetLock(), opIndex) {
		return nil
	}
	c := raftcmd.AcquireLock{Lock: request.GetLock(), Session: request.GetSession()}
	// An earlier command of the batch may free the lock, and the state does not show that command yet.
	if len(su.commands) == 0 && su.dryRunAcquireLock(c).Code == fsm.Conflict {
		if err := su.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		if r := su.dryRunAcquireLock(c); r.Code == fsm.Conflict {
			su.refuseOps(opIndex, 1, toWireCode(r.Code), r.Detail)
			return nil
		}
	}
	su.addCommand(c, commandOrigin{firstOp: opIndex, opCount: 1})
	return nil
}

func (su *submission) dryRunAcquireLock(c raftcmd.AcquireLock) (r fsm.Result) {
	su.server.config.Node.View(func(m *fsm.Machine) { r = m.CheckAcquireLock(c) })
	return r
}
