// Package edgetest starts a partial edge (the SlimFaas reverse proxy) for tests. It serves sync calls on a
// loopback listener, and needs neither a queue nor a scaler.
package edgetest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Edge is a running test edge.
type Edge struct {
	Addr            string // host:port of the public port
	Functions       *replica.Set
	Record          *wire.FunctionRecord // the function table's entry for "app"
	LoadTracker     *loadreport.Tracker
	RequestCounters *counters.Requests
	API             *httpapi.API
	Calls           *synccall.Handler
	Server          *httpserver.Server
	Loops           *eventloop.Loops // nil without the fast path, and on systems other than Linux
	Stop            func()           // shuts the edge down gracefully, and waits for it
}

// Config holds the options of a test edge. The zero value serves all requests with net/http.
type Config struct {
	// FastPath enables the edge's own HTTP/1 parser for simple requests (EDGE_FAST_LANE), and the event loop.
	FastPath bool
	// ConfigureAPI, ConfigureCalls and ConfigureServer, if not nil, modify the default options.
	ConfigureAPI    func(*httpapi.Options)
	ConfigureCalls  func(*synccall.Handler)
	ConfigureServer func(*httpserver.Options)
	// BusyThreshold is the fraction of time that an event loop may spend working before another loop is
	// started. Zero means the default.
	BusyThreshold float64
	// MaxPendingPerFunction and MaxPendingTotal limit the requests that wait for a replica. Zero means 10.
	MaxPendingPerFunction, MaxPendingTotal int
}

// Start starts an edge that runs until the test ends. It has one function, "app", with a ready replica at each of
// the given addresses. The function also has the host name app.example.com, and its path /private is private.
// The edge treats 127.0.0.3 as a trusted proxy, and 127.0.0.4 as an internal caller.
func Start(t testing.TB, config Config, replicaAddrs ...string) *Edge {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	e := &Edge{LoadTracker: loadreport.NewTracker(), RequestCounters: &counters.Requests{}}
	e.Functions = replica.NewSet(e.LoadTracker)
	quotaRule := quota.Rule{Percent: 100, Log: log}
	waker := wake.New(wake.Options{
		EdgeName:              "edge-0",
		Epoch:                 e.Functions.Epoch,
		CallerQuota:           quotaRule,
		MaxPendingPerFunction: cmp.Or(config.MaxPendingPerFunction, 10),
		MaxPendingTotal:       cmp.Or(config.MaxPendingTotal, 10),
		Publish:               func(*wire.Wake) error { return nil },
	})
	e.Functions.OnAvailable = waker.RetryPending
	pool := upstream.New()
	apiOptions := httpapi.Options{
		Functions:     e.Functions,
		Cors:          validate.NewCors("*"),
		RequestLimits: validate.Limits{MaxHeaderBytes: 32 << 10, MaxURIBytes: 16 << 10},
		MaxBodyBytes:  1 << 20,
		FunctionTable: &apitest.FunctionTable{},
		AccessRules: access.Rules{
			TrustedProxies:   []netip.Prefix{netip.MustParsePrefix("127.0.0.3/32")},
			InternalNetworks: []netip.Prefix{netip.MustParsePrefix("127.0.0.4/32"), netip.MustParsePrefix("192.0.2.4/32")},
		},
		RequestCounters: e.RequestCounters,
		StallBudget:     stall.NewBudget(128<<20, log),
	}
	if config.ConfigureAPI != nil {
		config.ConfigureAPI(&apiOptions)
	}
	api := httpapi.New(apiOptions)
	callHandler := &synccall.Handler{
		Waker:        waker,
		Forwarder:    proxy.New(pool, log),
		UpgradeSlots: quota.NewPool("upgraded connections", 10, quotaRule),
	}
	if config.ConfigureCalls != nil {
		config.ConfigureCalls(callHandler)
	}
	e.API = api
	e.Calls = callHandler
	api.Handle(route.Function, callHandler.Serve)
	statusapi.Register(api)
	statusapi.RegisterHealth(api, func() error { return nil }, nil) // always ready, and no /metrics route
	serverOptions := httpserver.Options{
		// Plain enables the fast path.
		Name:                  "public",
		Handler:               api.PublicHandler(),
		Log:                   log,
		Plain:                 config.FastPath,
		MaxHeaderBytes:        48 << 10,
		StreamWindow:          stall.RequestWindow,
		MeterHTTP2:            apiOptions.StallBudget.NewMeter,
		SlidingWriteDeadlines: true,
	}
	if config.FastPath {
		e.Loops = eventloop.New(eventloop.Options{
			API:           api,
			Calls:         callHandler,
			Pool:          pool,
			Log:           log,
			BusyThreshold: config.BusyThreshold,
		})
	}
	if e.Loops != nil {
		serverOptions.Parking = e.Loops
	}
	if config.ConfigureServer != nil {
		config.ConfigureServer(&serverOptions)
	}
	server := httpserver.New(serverOptions)
	if err := server.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	e.Server = server
	e.Addr = server.Addr().String()
	e.addApp(replicaAddrs)

	ctx, stop := context.WithCancel(context.Background())
	var goroutines sync.WaitGroup
	goroutines.Go(func() { waker.Run(ctx) })
	goroutines.Go(func() { _ = server.Run(ctx, 10*time.Second) })
	e.Stop = func() {
		stop()
		goroutines.Wait()
	}
	t.Cleanup(func() {
		e.Stop()
		pool.Close()
	})
	return e
}

// addApp adds the function "app" with a ready replica at each address.
func (e *Edge) addApp(replicaAddrs []string) {
	e.Record = &wire.FunctionRecord{Name: "app", Version: &wire.Version{Epoch: 1, Seq: 1}}
	for i, address := range replicaAddrs {
		addrPort := netip.MustParseAddrPort(address)
		e.Record.Replicas = append(e.Record.Replicas, &wire.Replica{
			Name:  fmt.Sprint("app-", i),
			Host:  addrPort.Addr().String(),
			Ports: []uint32{uint32(addrPort.Port())},
			State: wire.ReplicaState_REPLICA_STATE_READY,
		})
	}
	e.Functions.Apply(e.Record, &function.Specification{
		Hosts:                       []string{"app.example.com"},
		NumberParallelRequestPerPod: 10,
		PathsStartWithVisibility: []function.PathRule{
			{Path: "/private", Visibility: function.Private},
		},
	})
}
