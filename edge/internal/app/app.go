// Package app assembles an edge from its components, runs them, and shuts them down in order. It also
// declares the edge's settings.
package app

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configures an edge. It holds the settings, and values derived from them and from the machine.
type Options struct {
	Name    string
	Listen  Listen
	Links   Links
	Access  Access
	Traffic Traffic
	Sync    Sync
	Async   Async
	Data    Data
	Workers Workers
	Drain   Drain
	Rules   access.Rules // classifies callers as external, internal or operator
}

// App is one edge. Call New, Listen, Run and Close once each, in this order.
type App struct {
	options Options
	log     *slog.Logger

	loads          *load.Tracker
	functions      *replica.Set
	table          *table.Table
	follower       *table.Follower
	client         *queueclient.Client
	bus            *nc.Bus
	tlsFiles       *tlsconf.Files  // nil if links to the queue are not encrypted
	publicCert     *tlsconf.Site   // nil if the public listener has no TLS
	keys           *apikey.Keys    // nil if callers' API keys are not configured
	operatorKeys   *apikey.Keys    // nil if operators' API keys are not configured
	tracer         *tracing.Tracer // nil if tracing is off
	shed           *shed.Shedder   // nil if load shedding is off
	proxyCheck     proxyCheck
	wakes          *metrics.Wakes
	waker          *wake.Waker
	reporter       *load.Reporter
	upstream       *upstream.Pool // connections to replicas
	forwarder      *proxy.Forwarder
	deliverer      *async.Deliverer
	publisher      *events.Publisher
	roster         *events.Roster
	recentAttempts *recent.Log
	waitingPage    call.WaitingPage
	feed           *dashboard.Feed
	checker        *dashboard.Checker
	workers        *worker.Hub
	peerPool       *upstream.Pool         // connections to other edges
	advertisedAddr atomic.Pointer[string] // cached result of peerAddress

	public, internal, admin  *serve.Server
	workerServer, peerServer *serve.Server // for workers, and for other edges that call them
	stopping                 atomic.Bool
	shutdown                 chan struct{} // closed when the edge stops accepting requests
}

// Run creates an edge, runs it until ctx is done, and shuts it down gracefully.
func Run(ctx context.Context, o Options, log *slog.Logger) error {
	a, err := New(ctx, o, log)
	if err != nil {
		return err
	}
	defer a.Close()
	if err := a.Listen(ctx); err != nil {
		return err
	}
	return a.Run(ctx)
}

// New creates an edge. It only starts connecting to the bus, and does not wait for that connection.
func New(ctx context.Context, o Options, log *slog.Logger) (*App, error) {
	o.Listen.MaxConnections = fitConnectionLimit(o.Listen.MaxConnections, openFileLimit(), log)
	a := &App{
		options: o, log: log.With("edge", o.Name), loads: load.NewTracker(), table: table.New(),
		recentAttempts: &recent.Log{Edge: o.Name},
		shutdown:       make(chan struct{}),
	}
	a.proxyCheck = proxyCheck{rules: o.Rules, log: a.log}
	var err error
	a.tlsFiles, err = tlsconf.Open(o.Links.SecretsDir, a.log, "edge")
	if err != nil {
		return nil, err
	}
	a.publicCert, err = tlsconf.OpenSite(o.Listen.TLSCertFile, o.Listen.TLSKeyFile, a.log)
	if err != nil {
		return nil, err
	}
	a.keys, err = apikey.Open(o.Access.KeysFile, a.log)
	if err != nil {
		return nil, err
	}
	a.operatorKeys, err = apikey.Open(o.Access.OperatorKeysFile, a.log)
	if err != nil {
		return nil, err
	}
	a.waitingPage, err = call.ReadWaitingPage(o.Sync.WaitingPage)
	if err != nil {
		return nil, err
	}
	if err := a.checkLinks(); err != nil {
		return nil, err
	}
	a.tracer = tracing.New(ctx, o.Name, obs.Version, os.Getenv, a.log)
	var queueTLS *tls.Config
	if a.tlsFiles != nil {
		queueTLS = a.tlsFiles.Client(tlsconf.Names("queue"))
	}
	var token, seed string
	if o.Links.SecretsDir != "" {
		token, err = secret.Read(o.Links.SecretsDir, "token-edge")
		if err != nil {
			return nil, err
		}
		seed = filepath.Join(o.Links.SecretsDir, "bus-edge.seed")
	}
	bus, err := nc.Connect(ctx, nc.Options{
		URLs: o.Links.BusURLs, Name: o.Name, Role: "edge", SeedFile: seed, TLS: queueTLS, Log: a.log,
	})
	if err != nil {
		return nil, err
	}
	a.bus = bus
	a.client = queueclient.New(queueclient.Options{
		Endpoints: o.Links.QueueAPI, Token: token, Name: o.Name, TLS: queueTLS, Log: a.log,
	})
	a.functions = replica.NewSet(a.loads)
	a.upstream = upstream.New()
	transport, err := a.setUpWorkers(token)
	if err != nil {
		return nil, err
	}
	a.forwarder = proxy.New(transport, a.log)
	a.forwarder.CallerIdleTimeout = o.Sync.callerIdleTimeout()
	a.wakes = metrics.NewWakes()
	a.waker = wake.New(wake.Options{
		Name: o.Name, Epoch: a.functions.Epoch, MaxPerFunction: o.Sync.MaxPendingPerFunction,
		MaxTotal: o.Sync.MaxPendingTotal, Rule: a.quotaRule(),
		Publish: func(m *wire.Wake) error { return a.bus.Publish(wire.SubjectWake, m) }, OnWaited: a.wakes.Observe,
	})
	a.functions.OnAvailable = a.waker.Recheck
	a.deliverer = async.New(async.Options{
		Name: o.Name, Address: o.Listen.Internal, MaxHeld: o.Async.deliveryLimit(), MaxBytes: o.Async.MaxDeliveryBytes,
		DrainTimeout: o.Drain.Timeout,
		Open:         a.openDeliveryStream, Submit: a.submitOp, ReadBody: a.readBody, Replicas: a.functions,
		Transport: transport, Log: a.log,
		Tracer: a.tracer, Recent: a.recentAttempts,
	})
	a.functions.SlotsChanged = a.deliverer.NotifySlotsChanged
	a.roster = &events.Roster{
		Edge: o.Name, Incarnation: a.deliverer.Incarnation(),
		Publish: func(m *wire.EdgeHello) error { return a.bus.Publish(wire.SubjectEdgeHello, m) },
	}
	a.publisher = events.NewPublisher(events.Options{
		Functions: a.functions, Transport: transport.ForEvents(), Wake: a.wakeAndWait, Concurrency: o.Async.EventConcurrency,
		Bus: a.bus, Roster: a.roster, DrainTimeout: o.Drain.Timeout, Recent: a.recentAttempts, Log: a.log,
	})
	a.reporter = &load.Reporter{
		Tracker: a.loads, Edge: o.Name, Incarnation: a.deliverer.Incarnation(), Epoch: a.functions.Epoch,
		Draining: func(name string) []*wire.DrainReport {
			if f, ok := a.functions.Get(name); ok {
				return f.Draining()
			}
			return nil
		},
		Busy: func(name string) []*wire.BusyReplica {
			if f, ok := a.functions.Get(name); ok {
				return f.Busy()
			}
			return nil
		},
		Refusing: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.Refusing()
			}
			return nil
		},
		Full: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.FullReplicas()
			}
			return nil
		},
		Unreachable: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.UnreachableReplicas()
			}
			return nil
		},
		Ended: func(name string) (all, failed uint64) {
			if f, ok := a.functions.Get(name); ok {
				return f.Calls.Totals()
			}
			return 0, 0
		},
		Outcomes: func(name string, now time.Time) health.Calls {
			if f, ok := a.functions.Get(name); ok {
				return f.Outcomes.Snapshot(now)
			}
			return health.Calls{}
		},
		Publish: func(m *wire.LoadReport) error { return a.bus.Publish(wire.SubjectLoad, m) },
	}
	a.table.OnChange(a.applyRecord)
	a.follower = &table.Follower{Table: a.table, Bus: a.bus, Name: o.Name, Pull: a.client.PullTable, Log: a.log}
	collector := a.newCollector()
	a.checker = dashboard.NewChecker(a.newCollector())
	a.feed = dashboard.NewFeed(collector.Collect, collector.Poll)
	a.buildServers()
	return a, nil
}

// newCollector returns a dashboard collector. A collector is stateful, so each consumer needs its own.
func (a *App) newCollector() *dashboard.Collector {
	o := a.options
	return &dashboard.Collector{
		Edge: o.Name, Version: obs.Version, Functions: a.functions, Synced: a.table.Synced, Digest: a.tableDigest,
		OtherEdges: a.roster.Peers, Demand: a.client.DemandWithHealth, Cluster: a.client.Cluster,
		TypicalStart: a.waker.TypicalStart,
		StartedAt:    time.Now(),
		SubscribeLoads: func(handle func(*wire.LoadReport)) (stop func()) {
			return subscribe(a, wire.SubjectLoad, func(m *wire.LoadReport, _ string) { handle(m) })
		},
		// the collector retries
		RequestLoads: func() { _ = a.bus.Publish(wire.SubjectLoadAsk, &wire.LoadAsk{Edge: o.Name}) },
	}
}

// wakeAndWait wakes a function and waits until one of its replicas can be called.
func (a *App) wakeAndWait(ctx context.Context, f *replica.Function, timeout time.Duration) error {
	lease, _, err := a.waker.Acquire(ctx, f, quota.Caller{}, timeout)
	if err != nil {
		return err
	}
	lease.End()
	return nil
}

// applyRecord passes a changed function record to the edge's components. The table calls it in the order of
// the changes.
func (a *App) applyRecord(e *table.Entry) {
	before := a.functions.Epoch()
	a.functions.Apply(e.Record, e.Spec)
	a.deliverer.OnFunctionChanged(e.Record.GetName())
	a.workers.OnRecordChanged(e.Record)
	a.proxyCheck.checkRecord(e.Record)
	if e.Err != nil {
		a.log.Warn("invalid function specification; using defaults", "fn", e.Record.GetName(), "err", e.Err)
	}
	if a.functions.Epoch() != before {
		a.loads.RequestFullReport() // a new leading scaler waits for a report from every edge
	}
}

// quotaRule returns the share of each limited resource that one caller may use.
func (a *App) quotaRule() quota.Rule {
	return quota.Rule{Percent: a.options.Listen.CallerPercent, Log: a.log}
}

// Run serves until ctx is done or a component fails, and then shuts down in this order:
//  1. Fail the readiness check, and wait for load balancers to notice.
//  2. Stop accepting connections, and drain requests and workers.
//  3. Finish delivering events.
//  4. Finish async deliveries and end the queue session. The session must last until now, because it keeps
//     scalers from stopping replicas that this edge is still calling.
//  5. Send a final load report.
//  6. Stop the background tasks. Close disconnects from the bus last.
func (a *App) Run(ctx context.Context) error {
	a.log.Info("edge running", "public", a.public.Addr().String(), "internal", a.internal.Addr().String(),
		"admin", a.admin.Addr().String())
	// The components outlive ctx, but only for the duration of the shutdown steps below, which all have
	// timeouts.
	lifetime, stopAll := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAll()
	serving, stopServing := context.WithCancel(lifetime)
	delivering, stopDelivering := context.WithCancel(lifetime)
	reporting, stopReporting := context.WithCancel(lifetime)
	defer stopServing()
	defer stopDelivering()
	defer stopReporting()

	background, backgroundCtx := errgroup.WithContext(lifetime)
	var traffic, delivery, report errgroup.Group
	supervise := func(g *errgroup.Group, f func() error) {
		g.Go(func() error {
			err := f()
			if err != nil && !a.stopping.Load() {
				background.Go(func() error { return err }) // triggers the shutdown
			}
			return err
		})
	}
	defer a.subscribeAll()()
	background.Go(func() error { return a.follower.Run(backgroundCtx) })
	background.Go(func() error { a.waker.Run(backgroundCtx); return nil })
	background.Go(func() error { a.checker.Run(backgroundCtx); return nil })
	if a.tlsFiles != nil {
		background.Go(func() error { return a.tlsFiles.Run(backgroundCtx) })
	}
	if a.publicCert != nil {
		background.Go(func() error { return a.publicCert.Run(backgroundCtx) })
	}
	if a.shed != nil {
		background.Go(func() error { return a.shed.Run(backgroundCtx) })
	}
	for _, keys := range []*apikey.Keys{a.keys, a.operatorKeys} {
		if keys != nil {
			background.Go(func() error { return keys.Run(backgroundCtx) })
		}
	}
	background.Go(func() error { return a.admin.Run(backgroundCtx, time.Second) })
	if a.workerServer.Addr() != nil {
		supervise(&traffic, func() error { return a.workerServer.Run(serving, time.Second) })
	}
	if a.peerServer.Addr() != nil {
		supervise(&delivery, func() error { return a.peerServer.Run(delivering, a.options.Drain.Timeout) })
	}
	supervise(&traffic, func() error { a.workers.Run(serving); return nil })
	report.Go(func() error {
		statsreport.Run(reporting, a.functions, stats.NewOutbox(a.client.SubmitStats, a.bus, a.log))
		return nil
	})
	supervise(&report, func() error { a.reporter.Run(reporting); return nil })
	supervise(&traffic, func() error { a.roster.Run(serving); return nil })
	supervise(&traffic, func() error { a.feed.Run(serving); return nil })
	supervise(&delivery, func() error { return a.deliverer.Run(delivering) })
	supervise(&traffic, func() error { return a.public.Run(serving, a.options.Drain.Timeout) })
	supervise(&traffic, func() error { return a.internal.Run(serving, a.options.Drain.Timeout) })

	select {
	case <-ctx.Done():
		a.log.Info("stopping")
	case <-backgroundCtx.Done():
	}
	a.stopping.Store(true)
	if a.options.Drain.Delay > 0 {
		notify.Pause(backgroundCtx, a.options.Drain.Delay)
	}
	close(a.shutdown)
	stopServing()
	err := traffic.Wait()
	a.publisher.Close()
	stopDelivering()
	err = errors.Join(err, delivery.Wait())
	stopReporting()
	_ = report.Wait()
	stopAll()
	if failure := background.Wait(); failure != nil {
		return errors.Join(failure, err)
	}
	if err != nil { // the shutdown was requested, so an incomplete drain is not a failure
		a.log.Warn("drain incomplete", "err", err)
	}
	a.log.Info("stopped")
	return nil
}

// subscribeAll subscribes to the bus subjects that the edge needs, apart from those of the function table.
// stop unsubscribes.
func (a *App) subscribeAll() (stop func()) {
	stops := []func(){
		subscribe(a, wire.SubjectReplicaHint, func(m *wire.ReplicaHint, _ string) { a.functions.AddHint(m) }),
		subscribe(a, wire.SubjectEdgeHello, func(m *wire.EdgeHello, _ string) { a.roster.HandleHello(m) }),
		subscribe(a, wire.SubjectLoadAsk, func(m *wire.LoadAsk, _ string) {
			if m.GetEdge() != a.options.Name {
				a.loads.RequestFullReport()
			}
		}),
		subscribe(a, wire.SubjectAttempts, func(m *wire.AttemptsAsk, reply string) {
			if m.GetEdge() != a.options.Name {
				_ = a.bus.Respond(reply, a.recentAttempts.Find(m)) // best effort
			}
		}),
		subscribe(a, wire.SubjectEventShare+"."+a.roster.Incarnation, a.publisher.HandleShare),
		a.bus.OnReconnect(a.loads.RequestFullReport), // scalers may have missed reports
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// subscribe decodes each message on a bus subject and passes it to handle, until stop is called.
func subscribe[M any, P interface {
	*M
	proto.Message
}](a *App, subject string, handle func(m P, reply string),
) (stop func()) {
	stop, err := a.bus.Subscribe(subject, func(raw []byte, reply string) {
		m := P(new(M))
		if err := proto.Unmarshal(raw, m); err != nil {
			a.log.Warn("invalid bus message", "subject", subject, "err", err)
			return
		}
		handle(m, reply)
	})
	if err != nil { // happens only if the connection is closed, which the table's follower reports too
		a.log.Error("bus subscription failed", "subject", subject, "err", err)
		return func() {}
	}
	return stop
}

// Close releases the resources that New and Listen acquired. Call it after Run has returned.
func (a *App) Close() {
	a.bus.Close()
	a.client.Close()
	a.upstream.Close()
	a.peerPool.Close()
	for _, s := range []*serve.Server{a.public, a.internal, a.workerServer, a.peerServer, a.admin} {
		s.Close()
	}
	if err := a.tracer.Close(); err != nil {
		a.log.Warn("closing", "err", err)
	}
}

func (a *App) submitOp(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return a.client.Do(ctx, op)
}

func (a *App) openDeliveryStream(ctx context.Context) (async.Stream, string, error) {
	return a.client.Deliver(ctx)
}

func (a *App) readBody(ctx context.Context, id []byte, fence, size uint64) async.ChunkReader {
	return a.client.ReadBody(ctx, id, fence, size)
}

func (a *App) busRequest(ctx context.Context, subject string, m proto.Message) ([]byte, error) {
	return a.bus.Request(ctx, subject, m)
}

// requestFromOtherEdges sends a request on the bus and collects the replies of the other edges, if there are
// any.
func (a *App) requestFromOtherEdges(
	ctx context.Context, subject string, m proto.Message, timeout time.Duration,
) ([][]byte, error) {
	if len(a.roster.Peers()) == 0 {
		return nil, nil
	}
	return a.bus.RequestMany(ctx, subject, m, timeout)
}

// tableDigest returns the digest of this edge's function table, with the leading scaler if one is known.
func (a *App) tableDigest() *wire.TableDigest {
	d := a.table.Digest()
	if leader := a.follower.Leader(); leader != nil {
		d.Leader, d.LeaderApi = leader.GetLeader(), leader.GetLeaderApi()
	}
	return d
}

// checkLinks refuses to send the token and bus traffic unencrypted to another machine, unless EDGE_INSECURE
// is set.
func (a *App) checkLinks() error {
	exposed, err := CheckLinks(a.options.Links, a.tlsFiles != nil)
	if exposed && err == nil {
		a.log.Warn("links to the queue are not encrypted, and leave this machine: EDGE_INSECURE allows it")
	}
	return err
}

// CheckLinks returns an error if a link to the queue is not allowed. exposed reports whether an unencrypted
// link leaves this machine.
func CheckLinks(links Links, encrypted bool) (exposed bool, err error) {
	var errs []error
	for _, raw := range slices.Concat(links.QueueAPI, links.BusURLs) {
		u, err := url.Parse(strings.TrimSpace(raw))
		switch {
		case err != nil || u.Host == "":
			errs = append(errs, fmt.Errorf("reading the address %q: expected scheme://host:port", raw))
		case encrypted:
		case u.Scheme == "https" || u.Scheme == "tls":
			errs = append(errs, fmt.Errorf("%s asks for TLS: put ca.crt, tls.crt and tls.key into EDGE_SECRETS_DIR", raw))
		case serve.Loopback(u.Host):
		case links.Insecure:
			exposed = true
		default:
			errs = append(errs,
				fmt.Errorf("refusing to send the edge's token unencrypted to %s on another machine: "+
					"put ca.crt, tls.crt and tls.key into EDGE_SECRETS_DIR, "+
					"or allow it with EDGE_INSECURE=true where the network is trusted", u.Host))
		}
	}
	return exposed, errors.Join(errs...)
}
