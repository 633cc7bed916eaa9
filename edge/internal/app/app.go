// Package app assembles an edge from its components, runs them, and shuts them down in order. It also
// declares the edge's settings.
package app

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/peers"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/deadpeer"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/replica/staleaddr"
	"github.com/slimfaas/slimfaas/edge/internal/route/reservedhosts"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/util/notify"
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
	files   *files
	log     *slog.Logger

	// The rest of the installation. functionTable is the local copy of the records that the leading scaler publishes,
	// which tableFollower keeps up to date.
	queueClient   *queueclient.Client
	bus           *busclient.Bus
	functionTable *functiontable.Table
	tableFollower *functiontable.Follower
	edgeRoster    *events.Roster
	clusterEdge   *peers.Edge

	// Accepting requests.
	servers       servers
	functionPorts *ports.Manager
	projects      *projects.Set
	api           *httpapi.API
	eventLoops    *eventloop.Loops      // nil if the event loop is disabled or unsupported
	loadShedder   *shed.Shedder         // nil if load shedding is off
	uploadBudget  *storedrequest.Budget // limits the async calls with a streamed body
	reservedHosts *reservedhosts.List
	proxyResolver *trustedproxy.Resolver
	proxyWarner   proxyOverlapWarner
	dataIsPublic  bool

	// Calling replicas. functions is this edge's runtime state of each function in functionTable.
	functions        *replica.Set
	waker            *wake.Waker
	forwarder        *proxy.Forwarder
	asyncDeliverer   *async.Deliverer
	eventPublisher   *events.Publisher
	eventBudget      *storedrequest.Budget // limits incoming events, and counts their slow deliveries
	replicaPool      *upstream.Pool
	addressGuard     *staleaddr.Guard
	departedReplicas *deadpeer.Departed

	// Calling workers, which may be connected to another edge.
	workerHub      *worker.Hub
	peerPool       *upstream.Pool
	advertisedAddr atomic.Pointer[string] // cached result of advertisedPeerAddress

	// Reporting.
	loadTracker    *loadreport.Tracker
	loadReporter   *loadreport.Reporter
	recentAttempts *recent.AttemptLog
	wakeMetrics    *metrics.WakeHistogram
	tracer         *tracing.Tracer // nil if tracing is off
	monitors       monitors

	// Stopping.
	isStopping     atomic.Bool
	serving        servingProbe
	drainStartedAt atomic.Pointer[time.Time]
	shutdown       chan struct{} // closed when the edge stops accepting requests
	waitsEnded     chan struct{} // closed by endWaits, at the latest with shutdown
	endWaits       func()        // ends the requests that wait for data, logs or status changes
	stackStopping  notify.Signal // asks Run to close the public HTTP ports
	publicClosed   chan struct{} // closed when it has done so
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
		options:          options,
		log:              log.With("edge", options.Name),
		loadTracker:      loadreport.NewTracker(),
		functionTable:    functiontable.New(),
		recentAttempts:   &recent.AttemptLog{EdgeName: options.Name},
		departedReplicas: deadpeer.NewDeparted(),
		shutdown:         make(chan struct{}),
		stackStopping:    notify.NewSignal(),
		waitsEnded:       make(chan struct{}),
		publicClosed:     make(chan struct{}),
	}
	a.endWaits = sync.OnceFunc(func() { close(a.waitsEnded) })
	a.projects = projects.New(projects.Options{
		StackPort: options.Listen.StackPort,
		File:      options.Listen.ProjectsFile,
		Log:       a.log,
	})
	a.options.AccessRules.IsLocalStack = a.projects != nil
	a.proxyWarner = proxyOverlapWarner{rules: options.AccessRules, log: a.log}
	a.proxyResolver = trustedproxy.NewResolver(options.ProxyNames, trustedproxy.SystemLookup, a.log)
	if len(options.ProxyNames) > 0 {
		a.options.AccessRules.NamedProxies = a.proxyResolver
	}
	var err error
	a.files, err = openFiles(&a.options, a.log)
	if err != nil {
		return nil, err
	}
	if err := a.checkQueueURLs(); err != nil {
		return nil, err
	}
	a.tracer = tracing.New(ctx, options.Name, telemetry.Version, os.Getenv, a.log)
	token, err := a.connectToQueue(ctx)
	if err != nil {
		return nil, err
	}
	a.functions = replica.NewSet(a.loadTracker)
	a.functions.LocalNetworks = localNetworks()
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
	a.setUpDelivery(transport)
	a.reservedHosts = reservedhosts.New()
	a.tableFollower = &functiontable.Follower{
		Table: a.functionTable,
		Bus:   a.bus,
		Name:  options.Name,
		Pull:  a.queueClient.PullTable,
		Log:   a.log,
	}
	a.loadShedder = a.newLoadShedder()
	a.api = a.newAPI()
	a.api.Projects = a.projects
	a.dataIsPublic = options.Data.isPublic(a.log)
	a.clusterEdge = a.newClusterEdge()
	a.monitors = a.newMonitors()
	a.buildServers(token)
	a.loadReporter = a.newLoadReporter()
	a.setCallbacks()
	return a, nil
}

// setCallbacks connects the function table and the replicas to the components that were built on them. No record
// arrives before Run.
func (a *App) setCallbacks() {
	a.functionTable.OnChange(a.applyRecord)
	a.functions.OnAvailable = a.waker.RetryPending
	a.functions.OnSlotsChanged = a.asyncDeliverer.NotifySlotsChanged
	a.functions.OnDeparted = a.departedReplicas.Add
	a.functions.OnReady = a.departedReplicas.Remove
	a.functions.IsOwnAddress = func(host string, port int) bool {
		return a.projects.HasPort(port) || a.functionPorts.IsOwnAddress(host, port)
	}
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
	a.edgeRoster = &events.Roster{
		Edge:        options.Name,
		Incarnation: a.asyncDeliverer.Incarnation(),
		Publish:     func(m *wire.EdgeHello) error { return a.bus.Publish(wire.SubjectEdgeHello, m) },
	}
	a.eventBudget = a.newSubmissionBudget()
	a.eventPublisher = events.NewPublisher(events.Options{
		Functions:          a.functions,
		Transport:          transport.ForEvents(),
		Waker:              a.waker,
		MaxConcurrentCalls: options.Async.EventConcurrency,
		Budget:             a.eventBudget,
		Bus:                a.bus,
		Roster:             a.edgeRoster,
		DrainTimeout:       options.Drain.Timeout,
		RecentDeliveries:   a.recentAttempts,
		Log:                a.log,
	})
}

// newLoadReporter returns the component that reports this edge's load to the scalers.
func (a *App) newLoadReporter() *loadreport.Reporter {
	return &loadreport.Reporter{
		Tracker:     a.loadTracker,
		EdgeName:    a.options.Name,
		Incarnation: a.asyncDeliverer.Incarnation(),
		Functions:   a.functions,
		Listeners:   a.functionPorts.Report,
		Publish:     func(m *wire.LoadReport) error { return a.bus.Publish(wire.SubjectLoad, m) },
	}
}

// applyRecord passes a changed entry of the function table to the edge's components. The function table calls
// it once for each change, in order.
func (a *App) applyRecord(e *functiontable.Entry) {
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
