package deadpeer

import (
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/socket"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRemovedReplicaKeepsConnectionsOnlyWhileAlive(t *testing.T) {
	t.Parallel()
	departed := NewDeparted()
	go departed.Run(t.Context(), slog.New(slog.DiscardHandler))
	remove := func(e *edgetest.Edge) {
		e.Functions.OnDeparted = departed.Add
		f, _ := e.Functions.Get("app")
		e.Functions.Apply(&wire.FunctionRecord{Name: "app", Version: e.Record.GetVersion()}, f.Spec())
	}
	var subtests sync.WaitGroup // they only wait, so all run at once
	defer subtests.Wait()
	run := func(name string, test func(*testing.T)) { subtests.Go(func() { t.Run(name, test) }) }
	for name, p := range paths {
		run(name+"/dead", func(t *testing.T) {
			e, caller, server := p.open(t)
			server.die(t)
			if p.isDuplex {
				_, _ = io.WriteString(caller, "data")
			}
			remove(e)
			testkit.Eventually(t, 10*time.Second, "the call ends", func() bool { return e.LoadTracker.ActiveCount() == 0 })
		})
	}
	run("alive with a full window", func(t *testing.T) {
		e, caller, server := paths["TCP port"].open(t)
		remove(e)
		caller.flood(t)
		<-time.After(socket.SilenceTimeout + socket.CheckInterval)
		if _, err := io.CopyN(io.Discard, server, 16<<20); err != nil {
			t.Errorf("the connection was aborted: %v", err)
		}
	})
}
