package replica_test

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// drainFixture is a function with two replicas, of which the first is drained.
type drainFixture struct {
	t   *testing.T
	set *replica.Set
	f   *replica.Function
	seq uint64
}

func newDrainFixture(t *testing.T) *drainFixture {
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
	return &drainFixture{t: t, set: s, f: f, seq: 1}
}

func (fx *drainFixture) apply(state wire.ReplicaState, closure wire.Closure) {
	r := newReplica(1, state)
	r.Closure = closure
	fx.seq++
	fx.set.Apply(newRecord(1, fx.seq, r, newReplica(2, ready)), defaultSpec())
}

func (fx *drainFixture) lease(name string) *replica.Lease {
	l, ok := fx.f.TryLeaseNamedReplica(name, loadreport.Sync)
	if !ok {
		fx.t.Fatalf("TryLeaseNamedReplica(%s) = false, want true", name)
	}
	l.MarkStreaming()
	fx.t.Cleanup(l.End)
	return l
}

func (fx *drainFixture) open(kind replica.ConnectionKind, idleTimeout time.Duration) *replica.Connection {
	return fx.lease("fn-fib-1").TrackConnection(kind, netip.Addr{}, idleTimeout, func() {})
}

func (fx *drainFixture) expectClosed(what string, c *replica.Connection, want bool) {
	fx.t.Helper()
	if c.MustClose() != want {
		fx.t.Errorf("%s is closed: %t, want %t", what, !want, want)
	}
}

func (fx *drainFixture) expectReport(open, connections, closedSilent uint32) {
	fx.t.Helper()
	got := fx.f.DrainingReplicas()[0]
	if got.GetOpen() != open {
		fx.t.Errorf("reported Open = %d, want %d", got.GetOpen(), open)
	}
	if got.GetConnections() != connections {
		fx.t.Errorf("reported Connections = %d, want %d", got.GetConnections(), connections)
	}
	if got.GetClosedSilent() != closedSilent {
		fx.t.Errorf("reported ClosedSilent = %d, want %d", got.GetClosedSilent(), closedSilent)
	}
}

func TestClosureEndsOnlyTheConnectionsThatItCovers(t *testing.T) {
	t.Parallel()
	for closure, covered := range map[wire.Closure][]replica.ConnectionKind{
		wire.Closure_CLOSURE_UNSPECIFIED: nil,
		wire.Closure_CLOSURE_SILENT:      {replica.EventStream, replica.WebSocket},
		wire.Closure_CLOSURE_RELAYS:      {replica.EventStream, replica.WebSocket},
		wire.Closure_CLOSURE_UPGRADED:    {replica.WebSocket, replica.Upgraded},
		wire.Closure_CLOSURE_ALL:         {replica.EventStream, replica.WebSocket, replica.Upgraded, replica.TCP},
	} {
		synctest.Test(t, func(t *testing.T) {
			fx := newDrainFixture(t)
			connections := map[replica.ConnectionKind]*replica.Connection{}
			for kind := range replica.TCP + 1 {
				connections[kind] = fx.open(kind, 0)
			}
			other := fx.lease("fn-fib-2").TrackConnection(replica.WebSocket, netip.Addr{}, 0, func() {})
			fx.apply(draining, closure)
			synctest.Sleep(time.Minute)
			for kind, c := range connections {
				if got, want := c.MustClose(), slices.Contains(covered, kind); got != want {
					t.Errorf("%s: MustClose() of kind %d = %t, want %t", closure, kind, got, want)
				}
			}
			fx.expectClosed("a WebSocket to another replica", other, false)
		})
	}
}

func TestRelaysAreClosedWithoutWaitingForSilence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		socket, stream := fx.open(replica.WebSocket, time.Hour), fx.open(replica.EventStream, 0)
		fx.apply(draining, wire.Closure_CLOSURE_RELAYS)
		fx.expectClosed("a busy WebSocket", socket, true)
		fx.expectClosed("a busy event stream", stream, true)
	})
}

func TestClosureAppliesWhileItIsInEffect(t *testing.T) {
	t.Parallel()
	fx := newDrainFixture(t)
	first, inHandshake := fx.lease("fn-fib-1"), fx.lease("fn-fib-1")
	closeCount := 0
	first.TrackConnection(replica.WebSocket, netip.Addr{}, 0, func() { closeCount++ })
	fx.apply(draining, wire.Closure_CLOSURE_UPGRADED)
	fx.apply(draining, wire.Closure_CLOSURE_ALL)
	if closeCount != 1 {
		t.Errorf("the connection was closed %d times, want once", closeCount)
	}
	fx.expectReport(2, 1, 0) // until it has finished closing
	first.End()
	fx.expectReport(1, 0, 0)
	fx.expectClosed("a WebSocket whose handshake ended late", inHandshake.TrackConnection(replica.WebSocket, netip.Addr{}, 0, func() {}), true)
	fx.apply(ready, wire.Closure_CLOSURE_UNSPECIFIED)
	fx.expectClosed("a WebSocket after the drain was cancelled", fx.open(replica.WebSocket, 0), false)
}

func TestSilenceCountsFromTheClosureAndTheLastByte(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		silent, inUse := fx.open(replica.WebSocket, 0), fx.open(replica.EventStream, 0)
		withTimeout := fx.open(replica.WebSocket, 20*time.Second)
		synctest.Sleep(time.Hour)
		fx.apply(draining, wire.Closure_CLOSURE_SILENT)
		synctest.Sleep(4 * time.Second)
		fx.expectClosed("a WebSocket after 4 s", silent, false)
		inUse.RecordActivity()
		synctest.Sleep(time.Second)
		fx.expectClosed("a WebSocket after 5 s", silent, true)
		synctest.Sleep(3 * time.Second)
		fx.expectClosed("an event stream 4 s after its last byte", inUse, false)
		synctest.Sleep(time.Second)
		fx.expectClosed("an event stream 5 s after its last byte", inUse, true)
		synctest.Sleep(10 * time.Second)
		fx.expectClosed("a WebSocket within StreamIdleTimeout", withTimeout, false)
		synctest.Sleep(time.Second)
		fx.expectClosed("a WebSocket after StreamIdleTimeout", withTimeout, true)
		fx.expectReport(3, 3, 3)
	})
}

func TestStreamedResponseIsAnEventStreamWhileIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		streamed, sized := fx.open(replica.StreamedResponse, time.Minute), fx.open(replica.Response, time.Minute)
		fx.apply(draining, wire.Closure_CLOSURE_UNSPECIFIED)
		fx.expectReport(2, 0, 0)
		synctest.Sleep(time.Minute)
		fx.expectReport(2, 1, 0)
		streamed.RecordActivity()
		fx.expectReport(2, 0, 0)
		fx.apply(draining, wire.Closure_CLOSURE_ALL)
		fx.expectClosed("a response that flows", streamed, false)
		synctest.Sleep(time.Minute)
		fx.expectClosed("an idle response", streamed, true)
		fx.expectClosed("an idle response with a length", sized, false)
	})
}

func TestSilentConnectionIsCountedAndKeepsItsFunctionAwake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		expectCounts := func(calls, standing, silent int64) {
			t.Helper()
			want := loadreport.Counts{SyncCalls: calls, Streams: calls, Standing: standing, Silent: silent}
			if got := fx.f.Load().Counts(); got != want {
				t.Errorf("Counts() = %+v, want %+v", got, want)
			}
		}
		lease := fx.lease("fn-fib-1")
		socket := lease.TrackConnection(replica.WebSocket, netip.Addr{}, 0, func() {})
		tcp := fx.open(replica.TCP, time.Minute)
		expectCounts(2, 2, 0)
		synctest.Sleep(5 * time.Second)
		expectCounts(2, 2, 1)
		socket.RecordActivity()
		expectCounts(2, 2, 0)
		synctest.Sleep(time.Minute)
		expectCounts(1, 1, 1)
		tcp.RecordActivity()
		lease.End()
		expectCounts(1, 1, 0)
	})
}

func TestClosingHandshakeIsNoActivity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		socket := fx.open(replica.WebSocket, time.Second)
		synctest.Sleep(time.Minute)
		fx.apply(wire.ReplicaState_REPLICA_STATE_DRAINING, wire.Closure_CLOSURE_ALL)
		socket.RecordActivity()
		if fx.f.Load().ActiveWithin(time.Second) {
			t.Error("ActiveWithin(1s) after the close frame = true, want the function to stay idle")
		}
	})
}
