package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestCallExpiresDuringAPause(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1) // without a replica
	id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(10 * time.Second)})
	pause := override.PauseOp("f").GetSetScale()
	fx.commit(raftcmd.SetOverride{
		Function:    pause.GetFunction(),
		Replicas:    pause.GetReplicas(),
		UntilUnixMs: fx.now.UnixMilli() + int64(pause.GetForMs()),
	})
	fx.advanceClock(5 * time.Second)
	fx.changeLeader()
	fx.advanceClock(5 * time.Second)
	fx.wantState("at its maximum age, the call", id, fsm.Queued)
	fx.advanceClock(time.Millisecond)
	fx.wantState("after its maximum age, the call", id, fsm.Dead)
}
