// Package app is the edge's wiring: what is made in which order, what runs, and in which order it stops.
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
	dashboard "github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	proxy "github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	statsreport "github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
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

// Options of an edge: its settings, and what the machine says beside them.
type Options struct {
	Name     string
	Listen   Listen
	Neighbor Neighbor
	Access   Access
	Traffic  Traffic
	Sync     Sync
	Async    Async
	Data     Data
	Workers  Workers
	Drain    Drain
	Rules    access.Rules // by which callers are told apart
}

// App is one edge: New, Listen, Run, once each and in this order.
type App struct {
	options Options
	log     *slog.Logger

	loads     *load.Tracker
	functions *replica.Set
	table     *table.Table
	follower  *table.Follower
	client    *queueclient.Client
	bus       *nc.Bus
	tls       *tlsconf.Files  // nil: links to the queue are not encrypted
	site      *tlsconf.Site   // nil: the public listener is not
	keys      *apikey.Keys    // nil: callers need none
	operators *apikey.Keys    // nil: operators have none
	tracer    *tracing.Tracer // nil: no spans are made
	shed      *shed.Shedder   // nil: nothing is refused for want of processors
	proxies   proxyCheck
	wakes     *metrics.Wakes
	waker     *wake.Waker
	reporter  *load.Reporter
	upstream  *upstream.Pool // of connections to functions
	forwarder *proxy.Forwarder
	deliverer *async.Deliverer
	publisher *events.Publisher
	roster    *events.Roster
	recent    *recent.Log
	waiting   call.WaitingPage
	feed      *dashboard.Feed
	checker   *dashboard.Checker
	workers   *worker.Hub
	toPeers   *upstream.Pool         // of connections to other edges
	reachedAt atomic.Pointer[string] // by other edges; nil: not known yet

	public, internal, admin *serve.Server
	sockets, peers          *serve.Server // of workers, and of other edges that call these workers
	stopping                atomic.Bool
	ending                  chan struct{} // closed when no new requests are taken any more
}

// Run makes an edge, runs it until ctx ends and drains it.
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

// New makes an edge from what it can see: it connects to nobody yet but the bus, which it never waits for.
func New(ctx context.Context, o Options, log *slog.Logger) (*App, error) {
	o.Listen.MaxConnections = fitConnectionLimit(o.Listen.MaxConnections, openFileLimit(), log)
	a := &App{
		options: o, log: log.With("edge", o.Name), loads: load.NewTracker(), table: table.New(), recent: &recent.Log{Edge: o.Name},
		ending: make(chan struct{}),
	}
	a.proxies = proxyCheck{rules: o.Rules, log: a.log}
	var err error
	if a.tls, err = tlsconf.Open(o.Neighbor.SecretsDir, a.log, "edge"); err != nil {
		return nil, err
	}
	if a.site, err = tlsconf.OpenSite(o.Listen.TLSCertFile, o.Listen.TLSKeyFile, a.log); err != nil {
		return nil, err
	}
	if a.keys, err = apikey.Open(o.Access.KeysFile, a.log); err != nil {
		return nil, err
	}
	if a.operators, err = apikey.Open(o.Access.OperatorKeysFile, a.log); err != nil {
		return nil, err
	}
	if a.waiting, err = call.ReadWaitingPage(o.Sync.WaitingPage); err != nil {
		return nil, err
	}
	if err := a.checkLinks(); err != nil {
		return nil, err
	}
	a.tracer = tracing.New(ctx, o.Name, obs.Version, os.Getenv, a.log)
	var queue *tls.Config
	if a.tls != nil {
		queue = a.tls.Client(tlsconf.Names("queue"))
	}
	var token, seed string
	if o.Neighbor.SecretsDir != "" {
		if token, err = secret.Read(o.Neighbor.SecretsDir, "token-edge"); err != nil {
			return nil, err
		}
		seed = filepath.Join(o.Neighbor.SecretsDir, "bus-edge.seed")
	}
	bus, err := nc.Connect(ctx, nc.Options{URLs: o.Neighbor.BusURLs, Name: o.Name, Role: "edge", SeedFile: seed, TLS: queue, Log: a.log})
	if err != nil {
		return nil, err
	}
	a.bus = bus
	a.client = queueclient.New(queueclient.Options{Endpoints: o.Neighbor.QueueAPI, Token: token, Name: o.Name, TLS: queue, Log: a.log})
	a.functions = replica.NewSet(a.loads)
	a.upstream = upstream.New()
	carrier, err := a.makeWorkers(token)
	if err != nil {
		return nil, err
	}
	a.forwarder = proxy.New(carrier, a.log)
	a.forwarder.CallerIdle = o.Sync.callerIdle()
	a.wakes = metrics.NewWakes()
	a.waker = wake.New(wake.Options{
		Name: o.Name, Epoch: a.functions.Epoch, MaxPerFunction: o.Sync.ParkedPerFunction, MaxTotal: o.Sync.ParkedTotal, Rule: a.rule(),
		Publish: func(m *wire.Wake) error { return a.bus.Publish(wire.SubjectWake, m) }, Waited: a.wakes.Observe,
	})
	a.functions.Woken = a.waker.Look
	a.deliverer = async.New(async.Options{
		Name: o.Name, Address: o.Listen.Internal, MaxHeld: o.Async.held(), MaxBytes: o.Async.MaxHeldBytes, Drain: o.Drain.Limit,
		Open: a.open, Do: a.do, ReadBody: a.readBody, Replicas: a.functions, By: carrier, Log: a.log,
		Tracer: a.tracer, Recent: a.recent,
	})
	a.functions.SlotsChanged = a.deliverer.SlotsChanged
	a.roster = &events.Roster{
		Edge: o.Name, Incarnation: a.deliverer.Incarnation(),
		Publish: func(m *wire.EdgeHello) error { return a.bus.Publish(wire.SubjectEdgeHello, m) },
	}
	a.publisher = events.NewPublisher(events.Options{
		Functions: a.functions, By: carrier.ForEvents(), Awake: a.awake, Concurrency: o.Async.EventConcurrency,
		Bus: a.bus, Roster: a.roster, Drain: o.Drain.Limit, Recent: a.recent, Log: a.log,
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
				return f.Calls.Ended()
			}
			return 0, 0
		},
		Outcomes: func(name string, now time.Time) health.Calls {
			if f, ok := a.functions.Get(name); ok {
				return f.Outcomes.Read(now)
			}
			return health.Calls{}
		},
		Publish: func(m *wire.LoadReport) error { return a.bus.Publish(wire.SubjectLoad, m) },
	}
	a.table.Changed(a.changed)
	a.follower = &table.Follower{Table: a.table, Bus: a.bus, Name: o.Name, Pull: a.client.PullTable, Log: a.log}
	collector := a.collector()
	a.checker = dashboard.NewChecker(a.collector())
	a.feed = dashboard.NewFeed(collector.Collect, collector.Ask)
	a.listeners()
	return a, nil
}

// collector puts together what this edge knows, for one reader.
func (a *App) collector() *dashboard.Collector {
	o := a.options
	return &dashboard.Collector{
		Edge: o.Name, Version: obs.Version, Functions: a.functions, Synced: a.table.Synced, Digest: a.digest,
		Others: a.roster.Peers, Demand: a.client.Trouble, Cluster: a.client.Cluster, Typical: a.waker.Typical,
		Began: time.Now(),
		Hear: func(handle func(*wire.LoadReport)) (stop func()) {
			return hear(a, wire.SubjectLoad, func(m *wire.LoadReport, _ string) { handle(m) })
		},
		AskLoads: func() { _ = a.bus.Publish(wire.SubjectLoadAsk, &wire.LoadAsk{Edge: o.Name}) }, // it asks again until all have answered
	}
}

// awake wakes a function and waits until a replica of it may be called.
func (a *App) awake(ctx context.Context, f *replica.Function, patience time.Duration) error {
	lease, _, err := a.waker.Acquire(ctx, f, quota.Caller{}, patience)
	if err != nil {
		return err
	}
	lease.End()
	return nil
}

// changed takes over a record, in the order the table applied them.
func (a *App) changed(e *table.Entry) {
	before := a.functions.Epoch()
	a.functions.Apply(e.Record, e.Spec)
	a.deliverer.Changed(e.Record.GetName())
	a.workers.Changed(e.Record)
	a.proxies.look(e.Record)
	if e.Err != nil {
		a.log.Warn("a function's specification cannot be read; defaults are used", "fn", e.Record.GetName(), "err", e.Err)
	}
	if a.functions.Epoch() != before {
		a.loads.Now() // the new leader waits for every edge's word
	}
}

// rule says how much of everything that is bounded one caller may have.
func (a *App) rule() quota.Rule {
	return quota.Rule{Percent: a.options.Listen.CallerPercent, Log: a.log}
}

// Run runs until ctx ends, or something that cannot be mended does, and drains. The order of the stop: readiness off, a wait
// for balancers, no new connections, requests under way and workers, events, deliveries and with them the session (a
// live session is what keeps scalers from shrinking under our calls), a last load report, then the plumbing, the
// bus last.
func (a *App) Run(ctx context.Context) error {
	a.log.Info("edge running", "public", a.public.Addr().String(), "internal", a.internal.Addr().String(), "admin", a.admin.Addr().String())
	// The parts outlive ctx, by the bounded steps below only.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	serving, stopServing := context.WithCancel(life)
	delivering, stopDelivering := context.WithCancel(life)
	reporting, stopReporting := context.WithCancel(life)
	defer stopServing()
	defer stopDelivering()
	defer stopReporting()

	plumbing, broken := errgroup.WithContext(life)
	var traffic, delivery, report errgroup.Group
	watch := func(g *errgroup.Group, f func() error) {
		g.Go(func() error {
			err := f()
			if err != nil && !a.stopping.Load() {
				plumbing.Go(func() error { return err }) // ends everything
			}
			return err
		})
	}
	defer a.onBus()()
	plumbing.Go(func() error { return a.follower.Run(broken) })
	plumbing.Go(func() error { a.waker.Run(broken); return nil })
	plumbing.Go(func() error { a.checker.Run(broken); return nil })
	if a.tls != nil {
		plumbing.Go(func() error { return a.tls.Run(broken) })
	}
	if a.site != nil {
		plumbing.Go(func() error { return a.site.Run(broken) })
	}
	if a.shed != nil {
		plumbing.Go(func() error { return a.shed.Run(broken) })
	}
	for _, keys := range []*apikey.Keys{a.keys, a.operators} {
		if keys != nil {
			plumbing.Go(func() error { return keys.Run(broken) })
		}
	}
	plumbing.Go(func() error { return a.admin.Run(broken, time.Second) })
	if a.sockets.Addr() != nil {
		watch(&traffic, func() error { return a.sockets.Run(serving, time.Second) })
	}
	if a.peers.Addr() != nil {
		watch(&delivery, func() error { return a.peers.Run(delivering, a.options.Drain.Limit) })
	}
	watch(&traffic, func() error { a.workers.Run(serving); return nil })
	report.Go(func() error {
		statsreport.Run(reporting, a.functions, stats.NewOutbox(a.client.HandIn, a.bus, a.log))
		return nil
	})
	watch(&report, func() error { a.reporter.Run(reporting); return nil })
	watch(&traffic, func() error { a.roster.Run(serving); return nil })
	watch(&traffic, func() error { a.feed.Run(serving); return nil })
	watch(&delivery, func() error { return a.deliverer.Run(delivering) })
	watch(&traffic, func() error { return a.public.Run(serving, a.options.Drain.Limit) })
	watch(&traffic, func() error { return a.internal.Run(serving, a.options.Drain.Limit) })

	select {
	case <-ctx.Done():
		a.log.Info("stopping")
	case <-broken.Done():
	}
	a.stopping.Store(true)
	if a.options.Drain.Delay > 0 {
		notify.Pause(broken, a.options.Drain.Delay)
	}
	close(a.ending)
	stopServing()
	err := traffic.Wait()
	a.publisher.Close()
	stopDelivering()
	err = errors.Join(err, delivery.Wait())
	stopReporting()
	_ = report.Wait()
	end()
	if failure := plumbing.Wait(); failure != nil {
		return errors.Join(failure, err)
	}
	if err != nil { // the stop was asked for; what it cut is worth a line, not an exit code
		a.log.Warn("the drain was not complete", "err", err)
	}
	a.log.Info("stopped")
	return nil
}

// onBus subscribes to what the table's follower does not, and returns how to end it.
func (a *App) onBus() (stop func()) {
	stops := []func(){
		hear(a, wire.SubjectReplicaHint, func(m *wire.ReplicaHint, _ string) { a.functions.Hint(m) }),
		hear(a, wire.SubjectEdgeHello, func(m *wire.EdgeHello, _ string) { a.roster.Heard(m) }),
		hear(a, wire.SubjectLoadAsk, func(m *wire.LoadAsk, _ string) {
			if m.GetEdge() != a.options.Name {
				a.loads.Now()
			}
		}),
		hear(a, wire.SubjectAttempts, func(m *wire.AttemptsAsk, reply string) {
			if m.GetEdge() != a.options.Name {
				_ = a.bus.Respond(reply, a.recent.Find(m)) // who asks does without
			}
		}),
		hear(a, wire.SubjectEventShare+"."+a.roster.Incarnation, a.publisher.Help),
		a.bus.OnReconnect(a.loads.Now), // what scalers missed
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// hear hands the messages of a subject to handle, until stop.
func hear[M any, P interface {
	*M
	proto.Message
}](a *App, subject string, handle func(m P, reply string),
) (stop func()) {
	stop, err := a.bus.Subscribe(subject, func(raw []byte, reply string) {
		m := P(new(M))
		if err := proto.Unmarshal(raw, m); err != nil {
			a.log.Warn("a message of the bus cannot be read", "subject", subject, "err", err)
			return
		}
		handle(m, reply)
	})
	if err != nil { // only a closed connection; the table's follower says so too
		a.log.Error("nothing will be heard", "subject", subject, "err", err)
		return func() {}
	}
	return stop
}

// Close ends what New made; after Run.
func (a *App) Close() {
	a.bus.Close()
	a.client.Close()
	a.upstream.Close()
	a.toPeers.Close()
	for _, s := range []*serve.Server{a.public, a.internal, a.sockets, a.peers, a.admin} {
		s.Close()
	}
	if err := a.tracer.Close(); err != nil {
		a.log.Warn("closing", "err", err)
	}
}

func (a *App) do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return a.client.Do(ctx, op)
}

func (a *App) open(ctx context.Context) (async.Stream, string, error) {
	return a.client.Deliver(ctx)
}

func (a *App) readBody(ctx context.Context, id []byte, fence, size uint64) async.Pieces {
	return a.client.ReadBody(ctx, id, fence, size)
}

func (a *App) ask(ctx context.Context, subject string, m proto.Message) ([]byte, error) {
	return a.bus.Request(ctx, subject, m)
}

// askEdges gathers the answers of the other edges, if there are any.
func (a *App) askEdges(ctx context.Context, subject string, m proto.Message, during time.Duration) ([][]byte, error) {
	if len(a.roster.Peers()) == 0 {
		return nil, nil
	}
	return a.bus.RequestMany(ctx, subject, m, during)
}

// digest is of the table this edge has, with the leader where one is heard.
func (a *App) digest() *wire.TableDigest {
	d := a.table.Digest()
	if leader := a.follower.Leader(); leader != nil {
		d.Leader, d.LeaderApi = leader.GetLeader(), leader.GetLeaderApi()
	}
	return d
}

// checkLinks keeps the token and the bus off networks nobody has called trusted, unless the links are encrypted.
func (a *App) checkLinks() error {
	open, err := CheckLinks(a.options.Neighbor, a.tls != nil)
	if open && err == nil {
		a.log.Warn("links to the queue are not encrypted, and leave this machine: EDGE_INSECURE allows it")
	}
	return err
}

// CheckLinks returns an error if a link to the queue is not allowed. open reports that an unencrypted link leaves this machine.
func CheckLinks(neighbor Neighbor, encrypted bool) (open bool, err error) {
	var errs []error
	for _, raw := range slices.Concat(neighbor.QueueAPI, neighbor.BusURLs) {
		u, err := url.Parse(strings.TrimSpace(raw))
		switch {
		case err != nil || u.Host == "":
			errs = append(errs, fmt.Errorf("reading the address %q: expected scheme://host:port", raw))
		case encrypted:
		case u.Scheme == "https" || u.Scheme == "tls":
			errs = append(errs, fmt.Errorf("%s asks for TLS: put ca.crt, tls.crt and tls.key into EDGE_SECRETS_DIR", raw))
		case serve.Loopback(u.Host):
		case neighbor.Insecure:
			open = true
		default:
			errs = append(errs, fmt.Errorf("refusing to send the edge's token unencrypted to %s on another machine: put ca.crt, tls.crt and tls.key into EDGE_SECRETS_DIR, or allow it with EDGE_INSECURE=true where the network is trusted", u.Host))
		}
	}
	return open, errors.Join(errs...)
}
