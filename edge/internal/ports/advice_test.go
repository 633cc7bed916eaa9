package ports_test

import (
	"log/slog"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRaisingTheAdvisedLimitAdmitsTheConnection(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		slots, percent int
		source, advice string
	}{
		{10, 10, external, "raise EDGE_CALLER_PERCENT"}, {10, 20, external, ""},
		{1, 100, internal, "raise EDGE_MAX_UPGRADED"}, {2, 100, internal, ""},
	} {
		f := start(t, edgetest.Config{})
		rule := quota.Rule{Percent: c.percent, Log: slog.New(slog.DiscardHandler)}
		f.Calls.UpgradeSlots = quota.NewPool("connections", int64(c.slots), rule)
		grant := tcpGrant(t)
		grant.AllowFrom = []string{external + "/32"}
		f.open(record("db", startEcho(t).port, grant))
		f.expect(f.dial(c.source, grant.Port), greeting)
		if second := f.dial(c.source, grant.Port); c.advice == "" {
			f.expect(second, greeting)
		} else {
			f.expectDropped(second, c.advice)
		}
	}
}

func TestRaisingTheParkedLimitsLetsTheConnectionWait(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		perFunction, total int
		advice             string
	}{{1, 2, "raise EDGE_PARKED_PER_FUNCTION"}, {2, 1, "or EDGE_PARKED_TOTAL"}, {2, 2, ""}} {
		f := start(t, edgetest.Config{MaxPendingPerFunction: c.perFunction, MaxPendingTotal: c.total})
		grant := tcpGrant(t)
		db := f.open(record("db", 0, grant))
		f.dial(internal, grant.Port)
		f.eventually("the first connection waits", func() bool { return db.Load().Pending() == 1 })
		second := f.dial(internal, grant.Port)
		if c.advice != "" {
			f.expectDropped(second, c.advice)
			continue
		}
		f.eventually("both connections wait", func() bool { return db.Load().Pending() == 2 })
		f.apply(record("db", startEcho(t).port, grant))
		f.expect(second, greeting)
	}
}

func TestRaisingTheTimeoutOutlastsASlowStart(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	f := start(t, edgetest.Config{})
	raised := tcpGrant(t)
	db := f.open(record("raised", 0, raised), "Configuration", `{"DefaultSync": {"HttpTimeout": 600}}`)
	waiting := f.dial(internal, raised.Port)
	f.eventually("the connection waits", func() bool { return db.Load().Pending() == 1 })

	short := tcpGrant(t)
	f.open(record("short", 0, short), "Configuration", `{"DefaultSync": {"HttpTimeout": 1}}`)
	f.expectDropped(f.dial(internal, short.Port), "raise DefaultSync.HttpTimeout")

	f.apply(record("raised", startEcho(t).port, raised))
	f.expect(waiting, greeting)
}

func TestFollowingTheAdviceAboutAnnotations(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{})
	server := startEcho(t)
	grant := tcpGrant(t)
	f.open(record("db", server.port, &wire.PortGrant{Port: grant.Port, Tcp: true, ReplicaPort: grant.Port}))
	f.expectDropped(f.dial(internal, grant.Port), "check the replica port")
	f.expectDropped(f.dial(external, grant.Port), "first publish the port on 127.0.0.1 only")

	corrected := tcpGrant(t)
	corrected.AllowFrom = []string{external + "/32"}
	f.open(record("db", server.port, corrected))
	f.expect(f.dial(external, corrected.Port), greeting)
}

func TestUnreachableFunctionIsRefusedWithTheReason(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{FastPath: true})
	tcpPort := tcpGrant(t)
	httpPort := &wire.PortGrant{Port: freePort(t)}
	rec := record("db", 0, tcpPort, httpPort)
	rec.UnreachableReason = "it shares no network"
	f.open(rec)
	f.expectDropped(f.dial(internal, tcpPort.Port), rec.GetUnreachableReason())
	f.expectResponse(f.client(external), httpPort.Port, "", "/", http.StatusServiceUnavailable, rec.GetUnreachableReason())
}
