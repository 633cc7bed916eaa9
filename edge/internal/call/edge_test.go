package call_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	proxy "github.com/slimfaas/slimfaas/edge/internal/proxy"
	eventloop "github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edge is what answers sync calls, on a real listener: all of an edge that needs no queue.
type edge struct {
	address string
	set     *replica.Set
	record  *wire.FunctionRecord
	loads   *load.Tracker
	counted *counters.Requests
	server  *serve.Server
	loops   *eventloop.Loops // nil without the fast lane
	stop    func()           // drains the edge
}

// wiring is what a test wants otherwise.
type wiring struct {
	fast      bool
	api       func(*httpapi.Options)
	server    func(*serve.Options)
	busyAbove float64
}

// newEdge starts one in front of replicas. fast: with the fast lane (EDGE_FAST_LANE) and its event loop.
func newEdge(t testing.TB, fast bool, replicas ...string) *edge {
	t.Helper()
	return wiring{fast: fast}.start(t, replicas...)
}

func (w wiring) start(t testing.TB, replicas ...string) *edge {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	e := &edge{loads: load.NewTracker(), counted: &counters.Requests{}}
	e.set = replica.NewSet(e.loads)
	rule := quota.Rule{Percent: 100, Log: log}
	waker := wake.New(wake.Options{
		Name: "edge-0", Epoch: e.set.Epoch, MaxPerFunction: 10, MaxTotal: 10, Rule: rule, Publish: func(*wire.Wake) error { return nil },
	})
	e.set.Woken = waker.Look
	pool := upstream.New()
	rules := httpapi.Options{
		Functions: e.set, Cors: validate.NewCors("*"), Limits: validate.Limits{Header: 32 << 10, URI: 16 << 10}, MaxBody: 1 << 20, Synced: func() bool { return true },
		Access: access.Rules{
			TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.3/32")}, InternalNetworks: []netip.Prefix{netip.MustParsePrefix("127.0.0.4/32")},
		}, Requests: e.counted,
	}
	if w.api != nil {
		w.api(&rules)
	}
	api := httpapi.New(rules)
	calls := &call.Handler{Waker: waker, Forwarder: proxy.New(pool, log), Upgraded: quota.NewPool("upgraded connections", 10, rule)}
	api.Handle(route.Function, calls.Serve)
	api.HandleHealth(func() error { return nil }, nil)
	options := serve.Options{Name: "public", Handler: api.Public(), Log: log, Plain: w.fast, MaxHeaderBytes: 48 << 10}
	if w.fast {
		e.loops = eventloop.New(eventloop.Options{API: api, Calls: calls, Pool: pool, Log: log, BusyAbove: w.busyAbove})
	}
	if e.loops != nil {
		options.Parking = e.loops
	}
	if w.server != nil {
		w.server(&options)
	}
	server := serve.New(options)
	if err := server.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	e.server, e.address = server, server.Addr().String()

	e.record = &wire.FunctionRecord{Name: "app", Version: &wire.Version{Epoch: 1, Seq: 1}}
	for i, address := range replicas {
		at := netip.MustParseAddrPort(address)
		e.record.Replicas = append(e.record.Replicas, &wire.Replica{
			Name: fmt.Sprint("app-", i), Host: at.Addr().String(), Ports: []uint32{uint32(at.Port())}, State: wire.ReplicaState_REPLICA_STATE_READY,
		})
	}
	e.set.Apply(e.record, &function.Specification{Hosts: []string{"app.example.com"}, NumberParallelRequestPerPod: 10, PathsStartWithVisibility: []function.PathRule{
		{Path: "/private", Visibility: function.Private},
	}})

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { waker.Run(ctx) })
	running.Go(func() { _ = server.Run(ctx, 10*time.Second) })
	e.stop = func() {
		stop()
		running.Wait()
	}
	t.Cleanup(func() {
		e.stop()
		pool.Close()
	})
	return e
}
