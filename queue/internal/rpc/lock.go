package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addAcquireLock handles the operation at opIndex of a Submit request, which asks for a lock. It normally
// adds a command to the request's batch, because only a Raft log entry can grant a lock. A standby scaler,
// however, asks twice a second for the lock that the leading scaler holds. Refusing it changes no state, so
// the queue's leader refuses it directly, without writing an entry. A refusal is stored as the operation's
// result, and is not returned as an error.
func (su *submission) addAcquireLock(ctx context.Context, request *wire.AcquireLock, opIndex int) error {
	// checkName refuses the operation if the name is invalid.
	if !su.checkName("lock", request.GetLock(), opIndex) {
		return nil
	}
	c := raftcmd.AcquireLock{Lock: request.GetLock(), Session: request.GetSession()}
	// An earlier command of the batch may free the lock, and the state does not show that command yet.
	if len(su.commands) == 0 && su.dryRunAcquireLock(c).Code == fsm.Conflict {
		// The local state may be stale, so bring it up to date and check again before refusing.
		if err := su.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		if r := su.dryRunAcquireLock(c); r.Code == fsm.Conflict {
			// 1 is the number of operations to refuse.
			su.refuseOps(opIndex, 1, toWireCode(r.Code), r.Detail)
			return nil
		}
	}
	su.addCommand(c, commandOrigin{firstOp: opIndex, opCount: 1})
	return nil
}

// dryRunAcquireLock checks c against this node's state without changing it. The result is fsm.Conflict if
// another session holds the lock.
func (su *submission) dryRunAcquireLock(c raftcmd.AcquireLock) (r fsm.Result) {
	su.server.config.Node.View(func(m *fsm.Machine) { r = m.CheckAcquireLock(c) })
	return r
}
