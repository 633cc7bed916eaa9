package dispatch

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Scalers hold locks in the queue through their sessions. The assigner keeps the log index of a lock's
// release in overrideOrLockChangedIndex until the scalers are notified; 0 means that there is nothing to
// notify them of.
func TestScalersAreNotifiedOfReleasedLock(t *testing.T) {
	t.Parallel()
	for scenario, releaseCommand := range map[string]func(session uint64) raftcmd.Command{
		"released explicitly": func(s uint64) raftcmd.Command {
			return raftcmd.ReleaseLock{Lock: "l", Session: s}
		},
		"released by ending its session": func(s uint64) raftcmd.Command { return raftcmd.EndSession{Session: s} },
	} {
		fx := newFixture(t)
		openSession := raftcmd.OpenSession{Name: "s", Incarnation: "i", Kind: uint8(wire.SessionKind_SESSION_KIND_SCALER)}
		session := fx.commit(openSession)[0].IssuedID
		fx.commit(raftcmd.AcquireLock{Lock: "l", Session: session})
		if fx.assigner.overrideOrLockChangedIndex != 0 {
			t.Error("scalers are notified of an acquired lock, want only releases announced")
		}
		fx.commit(releaseCommand(session))
		if fx.assigner.overrideOrLockChangedIndex != fx.lastLogIndex {
			t.Errorf("scalers are not notified of a lock that is %s", scenario)
		}
	}
}
