package dispatch

import (
	"testing"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestScalersAreToldOfALockThatBecomesFree(t *testing.T) {
	t.Parallel()
	for how, free := range map[string]func(session uint64) raftcmd.Command{
		"given back":          func(s uint64) raftcmd.Command { return raftcmd.ReleaseLock{Lock: "l", Session: s} },
		"left by its session": func(s uint64) raftcmd.Command { return raftcmd.EndSession{Session: s} },
	} {
		w := newWorld(t)
		open := raftcmd.OpenSession{Name: "s", Incarnation: "i", Kind: uint8(wire.SessionKind_SESSION_KIND_SCALER)}
		session := w.commit(open)[0].Index
		w.commit(raftcmd.AcquireLock{Lock: "l", Session: session})
		if w.assigner.facts != 0 {
			t.Error("scalers are told of a lock that is taken")
		}
		w.commit(free(session))
		if w.assigner.facts != w.index {
			t.Errorf("scalers are not told of a lock that is %s", how)
		}
	}
}
