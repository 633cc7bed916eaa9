package replica

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// stopNoticeTimeout is how much later than the stop signal its notice may arrive. The scaler sends both at once,
	// but the notice travels over the bus.
	stopNoticeTimeout      = 150 * time.Millisecond
	stopNoticePollInterval = 5 * time.Millisecond
)

// keepStopNotice remembers the replica's stop notice until it is ready again. A call may fail only after the
// replica has left the function table.
func (s *replicaState) keepStopNotice(r *wire.Replica) {
	if notice := r.GetStopNotice(); notice != "" {
		s.stopNotice.Store(&notice)
	} else if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY {
		s.stopNotice.Store(nil)
	}
}

// StopNotice explains a call that has failed because SlimFaas stopped its replica without waiting for it, and names
// the setting that would have prevented that. It returns "" if that is not the cause. If the replica is out of
// service, it may block for stopNoticeTimeout.
func (l *Lease) StopNotice(ctx context.Context) string {
	for deadline := time.Now().Add(stopNoticeTimeout); ; {
		if notice := l.state.stopNotice.Load(); notice != nil {
			return *notice
		}
		if l.state.isUsable() || !time.Now().Before(deadline) || !notify.Sleep(ctx, stopNoticePollInterval) {
			return ""
		}
	}
}
