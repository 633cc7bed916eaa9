package ports_test

import (
	"io"
	"net"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestListenersFollowRecords(t *testing.T) {
	t.Parallel()
	f, server, grant := start(t, edgetest.Config{}), startEcho(t), tcpGrant(t)
	for _, closing := range []*wire.FunctionRecord{record("db", server.port), {Name: "db", Deleted: true}} {
		f.open(record("db", server.port, grant))
		c := f.dial(internal, grant.Port)
		f.expect(c, greeting)
		f.apply(closing)
		f.eventually("the port is reported as closed", func() bool { return f.manager.Report() == nil })
		if _, err := dialerFrom(internal).DialContext(t.Context(), "tcp", addressOf(grant.Port)); err == nil {
			t.Error("the port is still open")
		}
		_, _ = io.WriteString(c, "established connections go on")
		f.expect(c, "established connections go on")
	}
}

func TestPortMovesToNewerGrant(t *testing.T) {
	t.Parallel()
	f, before, after, grant := start(t, edgetest.Config{}), startEcho(t), startEcho(t), tcpGrant(t)
	f.open(record("a", before.port, grant))
	f.open(record("b", after.port, grant))
	f.expect(f.dial(internal, grant.Port), greeting)
	f.apply(record("a", before.port))
	f.expect(f.dial(internal, grant.Port), greeting)
	if before.accepted.Load() != 0 || after.accepted.Load() != 2 {
		t.Errorf("a got %d connections and b got %d, want 0 and 2", before.accepted.Load(), after.accepted.Load())
	}
}

func TestUnavailablePortIsReportedAndRetried(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	f, taken, free := start(t, edgetest.Config{}), tcpGrant(t), tcpGrant(t)
	occupant, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", addressOf(taken.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer occupant.Close()
	f.apply(record("db", 0, taken, free, &wire.PortGrant{Port: 1}, &wire.PortGrant{Port: portOf(f.Addr), Service: "db:80"}))
	f.eventually("the free port is open", func() bool { return f.isOpen(free.Port) })
	report := f.manager.Report()
	for port, reason := range map[uint32]string{
		taken.Port: "another process", 1: "not in EDGE_LISTEN_PORTS", portOf(f.Addr): "the edge uses this port itself",
	} {
		if f.isOpen(port) || !hasReason(report.GetFailed(), port, reason) {
			t.Errorf("report = %v, want port %d to fail with %q", report, port, reason)
		}
	}
	_ = occupant.Close()
	f.eventually("the port is opened once it is free", func() bool { return f.isOpen(taken.Port) })
}
