package replica

import (
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (s *slotFixture) drainReplica(keepsSessions bool) {
	s.Apply(&wire.FunctionRecord{
		Name: "f",
		Replicas: []*wire.Replica{{
			Name: "f-0", Instance: "life", Host: "127.0.0.1", Ports: []uint32{80},
			State: wire.ReplicaState_REPLICA_STATE_DRAINING, KeepsSessions: keepsSessions,
		}},
	}, &s.spec)
}

func TestAdmittedCallsAreLimitedAndReportedApart(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 2)
	s.grantSlots("f", "f-0", 2)
	f := s.function()
	earlier, _ := f.TryLeaseForSession(f.Replicas()[0])
	defer earlier.End()
	s.drainReplica(true)
	s.checkReport(true, "f f-0=2/1") // the replica keeps its slots
	checkDrain := func(open, admitted uint32) {
		t.Helper()
		report := f.DrainingReplicas()[0]
		if report.GetOpen() != open {
			t.Errorf("reported Open = %d, want %d", report.GetOpen(), open)
		}
		if report.GetAdmitted() != admitted {
			t.Errorf("reported Admitted = %d, want %d", report.GetAdmitted(), admitted)
		}
	}
	if _, ok := f.TryLeaseReplica(loadreport.Sync, nil); ok {
		t.Error("TryLeaseReplica() during the drain = true, want only calls of a session admitted")
	}
	admitted, ok := f.TryLeaseForSession(f.Replicas()[0])
	if !ok {
		t.Fatal("TryLeaseForSession() during the drain = false, want true")
	}
	if _, ok := f.TryLeaseForSession(f.Replicas()[0]); ok {
		t.Error("TryLeaseForSession() at the concurrency limit = true, want false")
	}
	checkDrain(2, 1)
	admitted.End()
	admitted.End()
	checkDrain(1, 0)
}

func TestEventStreamAdmittedAsRequestEndsWithTheSessions(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	f := s.function()
	openStream := func() *Connection {
		lease, _ := f.TryLeaseForSession(f.Replicas()[0])
		t.Cleanup(lease.End)
		return lease.TrackConnection(EventStream, netip.Addr{}, 0, func() {})
	}
	earlier := openStream()
	s.drainReplica(true)
	admitted := openStream()
	if admitted.MustClose() {
		t.Error("the stream was closed at once, so its client would reconnect in a loop")
	}
	s.drainReplica(false)
	if earlier.MustClose() {
		t.Error("MustClose() of the stream from before the drain = true, want false")
	}
	if !admitted.MustClose() {
		t.Error("MustClose() of the stream admitted during the drain = false, want true")
	}
}
