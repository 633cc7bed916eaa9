// Package app assembles an edge from its components, runs them, and shuts them down in order. It also
// declares the edge's settings.
package app

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/reservedhosts"
	"github.com/slimfaas/slimfaas/edge/internal/staleaddr"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configures an edge. It holds the settings, and values derived from them and from the machine.
type Options struct {
	// Name is the unique name of this edge.
	Name        string
	Listen      Listen
	Links       QueueLinks
	Access      Access
	Traffic     Traffic
	Sync        Sync
	Async       Async
	Data        Data
	Workers     WorkerSettings
	Drain       Drain
	AccessRules access.Rules // classifies callers as external, internal or operator
	ProxyNames  []string     // DNS names of further trusted proxies
}

// App is one edge. Call New, Listen, Run and Close once each, in this order.
type App struct {
	options Options
	log     *slog.Logger

	loadTracker *load.Tracker
	// functions holds this edge's runtime state of each function and its replicas. It is built from
	// functionTable, the local copy of the records that the leading scaler publishes, which tableFollower
	// keeps up to date.
	functions      *replica.Set
	functionTable  *table.Table
	tableFollower  *table.Follower
	reservedHosts  *reservedhosts.List
	queueClient    *queueclient.Client
	bus            *nc.Bus
	tlsFiles       *tlsconf.Files             // nil if connections to the queue are not encrypted
	publicCert     *tlsconf.PublicCertificate // nil if the public listener has no TLS
	callerKeys     *apikey.Keys               // nil if callers' API keys are not configured
	operatorKeys   *apikey.Keys               // nil if operators' API keys are not configured
	tracer         *tracing.Tracer            // nil if tracing is off
	loadShedder    *shed.Shedder              // nil if load shedding is off
	eventLoops     *eventloop.Loops           // nil if the event loop is disabled or unsupported
	uploadBudget   *message.Budget            // limits the async calls with a streamed body
	proxyResolver  *trustedproxy.Resolver
	proxyWarner    proxyOverlapWarner
	wakeMetrics    *metrics.WakeHistogram
	waker          *wake.Waker
	loadReporter   *load.Reporter
	replicaPool    *upstream.Pool // connections to replicas
	addressGuard   *staleaddr.Guard
	forwarder      *proxy.Forwarder
	asyncDeliverer *async.Deliverer
	eventPublisher *events.Publisher
	edgeRoster     *events.Roster
	recentAttempts *recent.AttemptLog
	waitingPage    call.WaitingPage
	dashboardFeed  *dashboard.Feed
	healthChecker  *dashboard.HealthChecker
	scrapeChecker  *dashboard.HealthChecker
	api            *httpapi.API
	dataIsPublic   bool
	workerHub      *worker.Hub
	functionPorts  *ports.Manager
	projects       *projects.Set
	peerPool       *upstream.Pool         // connections to other edges
	advertisedAddr atomic.Pointer[string] // cached result of advertisedPeerAddress

	publicServer, internalServer, adminServer *serve.Server
	// workerServer accepts the workers' WebSocket connections. peerServer accepts the calls that other edges
	// forward to those workers.
	workerServer, peerServer *serve.Server // for workers, and for other edges that call them
	isStopping               atomic.Bool
	serving                  servingProbe
	drainStartedAt           atomic.Pointer[time.Time]
	shutdown                 chan struct{} // closed when the edge stops accepting requests
}

// Run creates an edge, runs it until ctx is done, and shuts it down gracefully.
func Run(ctx context.Context, options Options, log *slog.Logger) error {
	a, err := New(ctx, options, log)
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
func New(ctx context.Context, options Options, log *slog.Logger) (*App, error) {
	options.Listen.MaxConnections = fitConnectionLimit(options.Listen.MaxConnections, openFileLimit(), log)
	a := &App{
		options:        options,
		log:            log.With("edge", options.Name),
		loadTracker:    load.NewTracker(),
		functionTable:  table.New(),
		recentAttempts: &recent.AttemptLog{EdgeName: options.Name},
		shutdown:       make(chan struct{}),
	}
	a.projects = projects.New(options.Listen.ProjectsFile, a.log)
	a.proxyWarner = proxyOverlapWarner{rules: options.AccessRules, log: a.log}
	a.proxyResolver = trustedproxy.NewResolver(options.ProxyNames, trustedproxy.SystemLookup, a.log)
	if len(options.ProxyNames) > 0 {
		a.options.AccessRules.NamedProxies = a.proxyResolver
	}
	if err := a.openFiles(); err != nil {
		return nil, err
	}
	if err := a.checkQueueURLs(); err != nil {
		return nil, err
	}
	a.tracer = tracing.New(ctx, options.Name, obs.Version, os.Getenv, a.log)
	token, err := a.connectToQueue(ctx)
	if err != nil {
		return nil, err
	}
	a.functions = replica.NewSet(a.loadTracker)
	a.addressGuard = a.newAddressGuard()
	a.replicaPool = upstream.NewGuarded(a.addressGuard)
	transport, err := a.setUpWorkers(token)
	if err != nil {
		return nil, err
	}
	a.forwarder = proxy.New(transport, a.log)
	a.forwarder.CallerIdleTimeout = options.Sync.effectiveCallerIdleTimeout()
	a.forwarder.CallerIdleTimeoutIsExplicit = options.Sync.callerIdleIsExplicit
	a.wakeMetrics = metrics.NewWakeHistogram()
	a.waker = wake.New(wake.Options{
		EdgeName:              options.Name,
		Epoch:                 a.functions.Epoch,
		MaxPendingPerFunction: options.Sync.MaxPendingPerFunction,
		MaxPendingTotal:       options.Sync.MaxPendingTotal,
		CallerQuota:           a.callerQuotaRule(),
		Publish:               func(m *wire.Wake) error { return a.bus.Publish(wire.SubjectWake, m) },
		OnWaited:              a.wakeMetrics.Observe,
		Dial:                  a.addressGuard.Wrap(new(net.Dialer).DialContext),
	})
	a.functions.OnAvailable = a.waker.RetryPending
	a.setUpDelivery(transport)
	a.loadReporter = a.newLoadReporter()
	a.functionTable.OnChange(a.applyRecord)
	a.reservedHosts = reservedhosts.New()
	a.tableFollower = &table.Follower{
		Table: a.functionTable,
		Bus:   a.bus,
		Name:  options.Name,
		Pull:  a.queueClient.PullTable,
		Log:   a.log,
	}
	collector := a.newDashboardCollector(access.AnyOperator())
	a.healthChecker = dashboard.NewHealthChecker(a.newDashboardCollector(access.AnyOperator()))
	a.scrapeChecker = a.newScrapeChecker()
	a.dashboardFeed = dashboard.NewFeed(collector.Collect, collector.Poll)
	a.buildServers()
	return a, nil
}

// openFiles reads the certificates, keys and pages that the settings name.
func (a *App) openFiles() error {
	options := a.options
	var err error
	a.tlsFiles, err = tlsconf.Open(options.Links.SecretsDir, a.log, "edge")
	if err != nil {
		return err
	}
	a.publicCert, err = tlsconf.OpenPublicCertificate(options.Listen.TLSCertFile, options.Listen.TLSKeyFile, a.log)
	if err != nil {
		return err
	}
	a.callerKeys, err = apikey.Open(options.Access.KeysFile, a.log)
	if err != nil {
		return err
	}
	a.operatorKeys, err = apikey.Open(options.Access.OperatorKeysFile, a.log)
	if err != nil {
		return err
	}
	mountInfo, _ := os.ReadFile("/proc/self/mountinfo") // absent outside Linux, which means no container
	warnAboutFileMounts(a.log, string(mountInfo),
		options.Access.KeysFile, options.Access.OperatorKeysFile, options.Listen.TLSCertFile, options.Listen.TLSKeyFile)
	a.waitingPage, err = call.ReadWaitingPage(options.Sync.WaitingPageFile)
	return err
}

// setUpDelivery creates the components that deliver async calls and events through transport.
func (a *App) setUpDelivery(transport *worker.Transport) {
	options := a.options
	a.asyncDeliverer = async.New(async.Options{
		EdgeName:        options.Name,
		Address:         options.Listen.InternalAddress,
		MaxAttempts:     options.Async.deliveryLimit(),
		MaxPayloadBytes: options.Async.MaxDeliveryBytes,
		DrainTimeout:    a.remainingDrainTime,
		OpenStream:      a.openDeliveryStream,
		Queue:           a.queueClient,
		ReadBody:        a.readBody,
		Replicas:        a.functions,
		Transport:       transport,
		Log:             a.log,
		Tracer:          a.tracer,
		RecentAttempts:  a.recentAttempts,
	})
	a.functions.OnSlotsChanged = a.asyncDeliverer.NotifySlotsChanged
	a.edgeRoster = &events.Roster{
		Edge:        options.Name,
		Incarnation: a.asyncDeliverer.Incarnation(),
		Publish:     func(m *wire.EdgeHello) error { return a.bus.Publish(wire.SubjectEdgeHello, m) },
	}
	a.eventPublisher = events.NewPublisher(events.Options{
		Functions:          a.functions,
		Transport:          transport.ForEvents(),
		Waker:              a,
		MaxConcurrentCalls: options.Async.EventConcurrency,
		Bus:                a.bus,
		Roster:             a.edgeRoster,
		DrainTimeout:       options.Drain.Timeout,
		RecentDeliveries:   a.recentAttempts,
		Log:                a.log,
	})
}

// newLoadReporter returns the component that reports this edge's load to the scalers.
func (a *App) newLoadReporter() *load.Reporter {
	return &load.Reporter{
		Tracker:     a.loadTracker,
		EdgeName:    a.options.Name,
		Incarnation: a.asyncDeliverer.Incarnation(),
		Epoch:       a.functions.Epoch,
		DrainingReplicas: func(name string) []*wire.DrainReport {
			if f, ok := a.functions.Get(name); ok {
				return f.DrainingReplicas()
			}
			return nil
		},
		BusyReplicas: func(name string) []*wire.BusyReplica {
			if f, ok := a.functions.Get(name); ok {
				return f.BusyReplicas()
			}
			return nil
		},
		RefusingReplicas: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.RefusingReplicas()
			}
			return nil
		},
		BacklogFullReplicas: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.ReplicasWithRecentDialTimeouts()
			}
			return nil
		},
		UnreachableReplicas: func(name string) []string {
			if f, ok := a.functions.Get(name); ok {
				return f.UnreachableReplicas()
			}
			return nil
		},
		CallTotals: func(name string) (all, failed uint64) {
			if f, ok := a.functions.Get(name); ok {
				return f.Calls.Totals()
			}
			return 0, 0
		},
		Outcomes: func(name string, now time.Time) health.RecentCalls {
			if f, ok := a.functions.Get(name); ok {
				return f.Outcomes.Snapshot(now)
			}
			return health.RecentCalls{}
		},
		Publish: func(m *wire.LoadReport) error { return a.bus.Publish(wire.SubjectLoad, m) },
	}
}

// WakeAndWait wakes a function and waits until one of its replicas can be called.
func (a *App) WakeAndWait(ctx context.Context, f *replica.Function, timeout time.Duration) error {
	// The zero quota.Caller means that no per-caller limit applies to the wait.
	lease, _, err := a.waker.Acquire(ctx, f, quota.Caller{}, timeout)
	if err != nil {
		return err
	}
	// The lease only proves that a replica is available, so release it at once.
	lease.End()
	return nil
}

// applyRecord passes a changed entry of the function table to the edge's components. The function table calls
// it once for each change, in order.
func (a *App) applyRecord(e *table.Entry) {
	previousEpoch := a.functions.Epoch()
	a.proxyResolver.ApplyRecord(e.Record)
	a.functions.Apply(e.Record, e.Spec)
	a.addressGuard.ApplyRecord(e.Record)
	a.asyncDeliverer.OnFunctionChanged(e.Record.GetName())
	a.functionPorts.OnFunctionChanged(e.Record.GetName())
	a.workerHub.OnRecordChanged(e.Record)
	a.proxyWarner.warnIfReplicaIsProxy(e.Record)
	if e.Err != nil {
		a.log.Warn("invalid function specification; using defaults", "fn", e.Record.GetName(), "err", e.Err)
	}
	if a.functions.Epoch() != previousEpoch {
		a.loadTracker.RequestFullReport() // a new epoch means a new leading scaler, which needs every edge's load
	}
}

// callerQuotaRule returns the share of each limited resource that one caller may use.
func (a *App) callerQuotaRule() quota.Rule {
	return quota.Rule{Percent: a.options.Listen.MaxPercentPerCaller, Log: a.log}
}

// TableDigest returns the version and checksum of this edge's function table, together with the name and
// address of the leading scaler if one is known.
func (a *App) TableDigest() *wire.TableDigest {
	d := a.functionTable.Digest()
	if leader := a.tableFollower.Leader(); leader != nil {
		d.Leader, d.LeaderApi = leader.GetLeader(), leader.GetLeaderApi()
		d.HelperFailures = leader.GetHelperFailures()
		d.PlatformFailure = leader.GetPlatformFailure()
	}
	return d
}
