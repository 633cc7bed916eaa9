package events

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEventsWakeDeliversOnceWhileTheOnlyReplicaDrains(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		awaitsRestart, takesEvents bool
		wantReplica                string
	}{
		"a restart":                  {true, true, "draining"},
		"the last step of a restart": {true, false, "woken"},
		"a sleep":                    {false, true, "woken"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				fx := newFixture(t, 64)
				spec := subscriberSpec(noRetries, publicEvent("e"))
				spec.EventsWake = true
				address := startServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).Listener.Addr()
				apply := func(seq uint64, r *wire.Replica) {
					fx.functions.Apply(&wire.FunctionRecord{
						Name:            "chat",
						Version:         &wire.Version{Epoch: 1, Seq: seq},
						DesiredReplicas: 1,
						Replicas:        []*wire.Replica{r},
					}, &spec)
				}
				draining := newReplica("draining", address, wire.ReplicaState_REPLICA_STATE_DRAINING)
				draining.AwaitsRestart = c.awaitsRestart
				draining.TakesEvents = c.takesEvents
				apply(1, draining)
				fx.publisher.opts.Waker = wakerFunc(func(context.Context, *replica.Function, time.Duration) error {
					apply(2, newReplica("woken", address, wire.ReplicaState_REPLICA_STATE_READY))
					return nil
				})
				report := fx.startPublishing("e", false)
				got := <-report
				if len(got) != 1 || got[0].GetReplica() != c.wantReplica || got[0].GetStatus() != http.StatusOK {
					t.Errorf("Publish() reported %v, want only the replica %q, with the status 200", got, c.wantReplica)
				}
				f, _ := fx.functions.Get("chat")
				if _, wasActive := f.Load().IdleFor(); !wasActive {
					t.Error("the event was no activity, want it to keep the function awake")
				}
			})
		})
	}
}
