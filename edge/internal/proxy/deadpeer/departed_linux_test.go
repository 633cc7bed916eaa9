package deadpeer

import (
	"io"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRemovedReplicaKeepsConnectionsOnlyWhileAlive(t *testing.T) {
	testkit.SkipIfShort(t)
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

func TestRecoveredReplicaGetsItsUsualTimeoutBack(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	departed := NewDeparted()
	go departed.Run(t.Context(), slog.New(slog.DiscardHandler))
	e, _, server := paths["TCP port"].open(t)
	e.Functions.OnDeparted = departed.Add
	e.Functions.OnReady = departed.Remove
	conns := map[int]watchedConn{}
	must(t, findConnections(replicaSet{netip.MustParseAddrPort(server.socket.LocalAddr().String()): true}, conns))
	keepAliveIdle := func() (seconds int) {
		for fd := range conns {
			seconds, _ = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
		}
		return seconds
	}
	setState := func(state wire.ReplicaState) {
		e.Record = proto.CloneOf(e.Record)
		e.Record.Version.Seq++
		e.Record.Replicas[0].State = state
		f, _ := e.Functions.Get("app")
		e.Functions.Apply(e.Record, f.Spec())
	}
	setState(wire.ReplicaState_REPLICA_STATE_STARTING)
	testkit.Eventually(t, time.Minute, "the connection is watched", func() bool { return keepAliveIdle() == 1 })
	setState(wire.ReplicaState_REPLICA_STATE_READY)
	testkit.Eventually(t, time.Minute, "the watch ends", func() bool { return keepAliveIdle() == 15 })
	server.die(t)
	<-time.After(socket.SilenceTimeout + 2*socket.CheckInterval)
	if e.LoadTracker.ActiveCount() != 1 {
		t.Error("a short silence ended the connection")
	}
}
