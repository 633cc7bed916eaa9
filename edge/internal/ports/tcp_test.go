package ports_test

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func tcpGrant(t *testing.T) *wire.PortGrant { return &wire.PortGrant{Port: freePort(t), Tcp: true} }

func TestConnectionIsHeldUntilFunctionAndDependenciesAreReady(t *testing.T) {
	t.Parallel()
	f, server, grant := start(t, edgetest.Config{}), startEcho(t), tcpGrant(t)
	db := f.open(record("db", 0, grant))
	c := f.dial(internal, grant.Port)
	_, _ = io.WriteString(c, "sent while asleep")
	_ = c.CloseWrite()
	f.eventually("the connection is held", func() bool { return db.Load().Pending() == 1 && db.Load().Connections() == 1 })

	draining, awaiting := record("db", server.port, grant), record("db", server.port, grant)
	draining.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	awaiting.Awaited = []string{"storage"}
	for _, rec := range []*wire.FunctionRecord{draining, awaiting} {
		f.apply(rec)
		testkit.Consistently(t, 50*time.Millisecond, "nothing is dialed", func() bool { return server.accepted.Load() == 0 })
	}
	f.apply(record("db", server.port, grant))
	if got, err := io.ReadAll(c); err != nil || string(got) != greeting+"sent while asleep" {
		t.Errorf("received %q and error %v", got, err)
	}
	f.eventually("nothing is counted any more", func() bool {
		return db.Load().Connections() == 0 && f.LoadTracker.ActiveCount() == 0
	})
}

func TestOpenConnectionIsActivityAndDelaysDrain(t *testing.T) {
	t.Parallel()
	f, server, grant := start(t, edgetest.Config{}), startEcho(t), tcpGrant(t)
	f.open(record("db", 0, grant))
	// The replica is warming up, and its limit of one open call must not block the second connection.
	db := f.apply(record("db", server.port, grant), "NumberParallelRequestPerPod", "1")
	conns := []net.Conn{f.dial(internal, grant.Port), f.dial(internal, grant.Port)}
	for _, c := range conns {
		f.expect(c, greeting)
	}
	if counts := db.Load().Counts(); counts.Streams != 2 || counts.SyncCalls != 2 {
		t.Errorf("counts = %+v, want two streams", counts)
	}
	draining := record("db", server.port, grant)
	draining.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	f.apply(draining)
	for i, c := range conns {
		f.eventually("the drain counts the connections", func() bool { return int(db.DrainingReplicas()[0].Open) == 2-i })
		_, _ = io.WriteString(c, "x")
		f.expect(c, "x")
		_ = c.Close()
	}
	f.eventually("the replica is drained", func() bool { return db.DrainingReplicas()[0].Open == 0 })
}

func TestIdleConnectionStopsBeingActivity(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	db := f.open(record("db", startEcho(t).port, grant), "StreamIdleTimeout", "1s")
	c := f.dial(internal, grant.Port)
	f.expect(c, greeting)
	f.eventually("the connection is idle", func() bool { return f.LoadTracker.ActiveCount() == 0 })
	f.eventually("traffic makes it active again", func() bool {
		_, _ = io.WriteString(c, "x")
		f.expect(c, "x")
		return f.LoadTracker.ActiveCount() == 1 && db.Load().Connections() == 1
	})
}

func TestConnectionIsClosedIfFunctionDoesNotStart(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	f.open(record("db", 0, grant), "Configuration", `{"DefaultSync":{"HttpTimeout":1}}`)
	f.expectDropped(f.dial(internal, grant.Port), "no replica was ready in time; to wait longer than 1s")
}

func TestConnectionIsClosedIfNoReplicaAccepts(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	unreachable, _ := testkit.FullListener(t)
	grant.ReplicaPort = portOf(unreachable.Addr().String())
	rec := record("db", startEcho(t).port, grant)
	rec.Replicas = append(rec.Replicas, record("db-2", startEcho(t).port).GetReplicas()...)
	f.open(rec, "Configuration", `{"DefaultSync":{"HttpTimeout":1}}`)
	f.expectDropped(f.dial(internal, grant.Port), "no replica accepted the connection in time")
}

func TestConnectionWaitsForReplicaPortThatOpensLate(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	grant.ReplicaPort = freePort(t)
	first := startEcho(t)
	db := f.open(record("db", first.port, grant))
	c := f.dial(internal, grant.Port)
	f.eventually("the dial was refused", db.MayBeRestarting)
	startEchoOn(t, addressOf(grant.ReplicaPort))
	f.expect(c, greeting)
	if first.accepted.Load() != 0 {
		t.Error("the replica's first port was dialed")
	}
}

// setOwnAddress makes a replica a container, which has its address to itself.
func setOwnAddress(r *wire.Replica, host string) {
	r.Host = host
	r.Identity = &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: host}}}
}

func TestAdmission(t *testing.T) {
	t.Parallel()
	const sibling, untrusted, otherNamespace = "127.0.0.5", "127.0.0.6", "127.0.0.7"
	f := start(t, edgetest.Config{})
	for name, c := range map[string]struct{ host, namespace, trust string }{
		"sibling": {sibling, "", "Trusted"}, "untrusted": {untrusted, "", "Untrusted"},
		"other": {otherNamespace, "other", "Trusted"},
	} {
		rec := record(name, 1)
		setOwnAddress(rec.Replicas[0], c.host)
		rec.Namespace = c.namespace
		f.apply(rec, "DefaultTrust", c.trust)
	}
	for i, c := range []struct {
		source    string
		allowFrom []string
		admitted  bool
	}{
		{internal, nil, true}, {sibling, nil, true}, {external, []string{"127.0.0.2/32"}, true},
		{external, []string{"0.0.0.0/0", "::/0"}, true}, {trustedProxy, []string{"127.0.0.3/32"}, true},
		{external, nil, false}, {untrusted, nil, false}, {otherNamespace, nil, false}, {trustedProxy, nil, false},
		{external, []string{"127.0.0.8/32", "invalid", "", "::/0"}, false},
	} {
		t.Logf("from %s with %q", c.source, c.allowFrom)
		server, grant := startEcho(t), tcpGrant(t)
		grant.AllowFrom = c.allowFrom
		db := f.open(record("db-"+string(rune('a'+i)), server.port, grant), "DefaultVisibility", "Public")
		if c.admitted {
			f.expect(f.dial(c.source, grant.Port), greeting)
			continue
		}
		f.expectDropped(f.dial(c.source, grant.Port), c.source+" is not an internal caller")
		if db.Load().ActiveWithin(time.Hour) || server.accepted.Load() > 0 {
			t.Error("the refused connection counted as activity, which would wake the function")
		}
	}
	if got := f.manager.Stats().DropCounts["not_admitted"]; got != 5 {
		t.Errorf("counted %d refusals, want 5", got)
	}
}

func TestNewReplicaIsAdmittedOnceItsAddressIsKnown(t *testing.T) {
	t.Parallel()
	const newReplica = "127.0.0.5"
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	db := f.open(record("db", startEcho(t).port, grant))
	starting, started := record("web", 0), record("web", 1)
	starting.DesiredReplicas = 1
	started.DesiredReplicas = 1
	setOwnAddress(started.Replicas[0], newReplica)
	f.apply(starting)
	early, outsider := f.dial(newReplica, grant.Port), f.dial(external, grant.Port)
	testkit.Consistently(t, 50*time.Millisecond, "nothing wakes", func() bool {
		return !db.Load().ActiveWithin(time.Hour)
	})
	f.apply(started)
	f.expect(early, greeting)
	f.expectDropped(outsider, "is not an internal caller")
}

func TestNamespacePodsAreAdmitted(t *testing.T) {
	t.Parallel()
	const pod, lostPod, refusal = "127.0.0.5", "127.0.0.6", "is not an internal caller"
	f := start(t, edgetest.Config{})
	server := startEcho(t)
	grant := tcpGrant(t)
	grant.AllowNamespace = true
	internalOnly := tcpGrant(t)
	withPods := func(pods *wire.Identity) *wire.FunctionRecord {
		rec := record("db", server.port, grant, internalOnly)
		rec.NamespacePods = pods
		return rec
	}
	db := f.open(withPods(&wire.Identity{Pending: true}))
	early := f.dial(pod, grant.Port)
	outsider := f.dial(external, grant.Port)
	testkit.Consistently(t, 50*time.Millisecond, "nothing wakes", func() bool {
		return !db.Load().ActiveWithin(time.Hour)
	})
	f.apply(withPods(&wire.Identity{Addresses: []*wire.OwnAddress{{Ip: pod}, {Ip: lostPod, ExpiresUnixMs: 1}}}))
	f.expect(early, greeting)
	f.expectDropped(outsider, refusal)
	f.expectDropped(f.dial(lostPod, grant.Port), refusal)
	f.expectDropped(f.dial(pod, internalOnly.Port), refusal)
	f.apply(withPods(&wire.Identity{}))
	f.expectDropped(f.dial(pod, grant.Port), refusal)
}

func TestWakeOnData(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	grant.WakeOnData = true
	db := f.open(record("db", 0, grant))
	scanner := f.dial(internal, grant.Port)
	_ = scanner.CloseWrite()
	f.expectDropped(scanner, "the client sent nothing")
	if db.Load().ActiveWithin(time.Hour) {
		t.Error("a connection without data counted as activity")
	}
	c := f.dial(internal, grant.Port)
	_, _ = io.WriteString(c, "first")
	f.eventually("the connection is held", func() bool { return db.Load().Pending() == 1 })
	f.apply(record("db", startEcho(t).port, grant))
	f.expect(c, greeting+"first")
}

func TestProxyProtocolHeaderPrecedesClientBytes(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), tcpGrant(t)
	grant.ProxyProtocol = true
	f.open(record("db", startEcho(t).port, grant))
	c := f.dial(internal, grant.Port)
	_, _ = io.WriteString(c, "first")
	header := tcprelay.ProxyHeader(c.LocalAddr().(*net.TCPAddr).AddrPort(), c.RemoteAddr().(*net.TCPAddr).AddrPort())
	f.expect(c, greeting+string(header)+"first")
}

func TestConnectionsCountAgainstLimits(t *testing.T) {
	t.Parallel()
	f, open, asleep := start(t, edgetest.Config{}), tcpGrant(t), tcpGrant(t)
	f.Calls.UpgradeSlots = quota.NewPool("connections", 20, quota.Rule{Percent: 10, Log: slog.New(slog.DiscardHandler)})
	open.AllowFrom = []string{"0.0.0.0/0"}
	f.open(record("open", startEcho(t).port, open))
	sleeper := f.open(record("asleep", 0, asleep))
	for range 2 {
		f.expect(f.dial(external, open.Port), greeting)
	}
	f.expectDropped(f.dial(external, open.Port), "EDGE_CALLER_PERCENT")

	for range 10 { // the test edge's limit on pending requests
		f.dial(internal, asleep.Port)
	}
	f.eventually("ten are held", func() bool { return sleeper.Load().Pending() == 10 })
	f.expectDropped(f.dial(internal, asleep.Port), "EDGE_PARKED_PER_FUNCTION")

	for range 8 {
		f.expect(f.dial(internal, open.Port), greeting)
	}
	f.expectDropped(f.dial(internal, open.Port), "EDGE_MAX_UPGRADED")
}

func TestEdgeNeverDialsItself(t *testing.T) {
	t.Parallel()
	f, server, other := start(t, edgetest.Config{FastPath: true}), startEcho(t), tcpGrant(t)
	other.AllowFrom = []string{"0.0.0.0/0"}
	f.open(record("other", server.port, other))
	for name, redirect := range map[string]func(*wire.PortGrant, *wire.Replica){
		"same-port":       func(g *wire.PortGrant, _ *wire.Replica) { g.ReplicaPort = g.Port },
		"first-port":      func(g *wire.PortGrant, r *wire.Replica) { r.Ports[0] = g.Port },
		"by-name":         func(g *wire.PortGrant, r *wire.Replica) { r.Host, g.ReplicaPort = "localhost", g.Port },
		"public-listener": func(g *wire.PortGrant, _ *wire.Replica) { g.ReplicaPort = portOf(f.Addr) },
		"other-function":  func(g *wire.PortGrant, _ *wire.Replica) { g.ReplicaPort = other.Port },
		"shared-address":  func(_ *wire.PortGrant, r *wire.Replica) { r.SharedAddress = true },
	} {
		for _, isTCP := range []bool{true, false} {
			grant := &wire.PortGrant{Port: freePort(t), Tcp: isTCP}
			rec := record(name, server.port, grant)
			redirect(grant, rec.Replicas[0])
			f.open(rec)
			if isTCP {
				f.expectDropped(f.dial(internal, grant.Port), "a port of SlimFaas")
			} else {
				f.expectResponse(f.client(internal), grant.Port, "", "/health", http.StatusBadGateway, "port not allowed")
			}
		}
	}
	if server.accepted.Load() > 0 {
		t.Error("a connection reached the server")
	}
}

func TestShutdownDrainsConnections(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{time.Hour, time.Millisecond} {
		f, server, grant := start(t, edgetest.Config{}), startEcho(t), tcpGrant(t)
		f.open(record("db", server.port, grant))
		f.manager.Withdraw()
		if report := f.manager.Report(); report != nil {
			t.Errorf("a stopping edge reports %v", report)
		}
		c := f.dial(internal, grant.Port) // still accepted, until the Services have noticed
		f.expect(c, greeting)
		f.closePorts()
		if _, err := dialerFrom(internal).DialContext(t.Context(), "tcp", addressOf(grant.Port)); err == nil {
			t.Error("the port is still open")
		}
		drained := make(chan struct{})
		go func() {
			f.manager.Drain(timeout)
			close(drained)
		}()
		if timeout == time.Hour {
			_, _ = io.WriteString(c, "x")
			f.expect(c, "x")
			_ = c.CloseWrite()
		}
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("with a drain timeout of %v: %v", timeout, err)
		}
		<-drained
	}
}
