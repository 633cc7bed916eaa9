// Package app wires the scaler's components together, and starts and stops them.
//
// Every scaler tracks the orchestrator's state, the edges' load, the queue's demand and wake requests, and
// every scaler may wake a function. All other changes are made only by the leader; see package controller.
package app

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/controller"
	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/election"
	"github.com/slimfaas/slimfaas/scaler/internal/jobs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/rpc"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/usage"
	"github.com/slimfaas/slimfaas/scaler/internal/wake"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// shutdownTimeout is how long the API and admin servers wait for open requests at shutdown.
const shutdownTimeout = 2 * time.Second

// Options configures an App.
type Options struct {
	Identity
	Listen
	Neighbours
	Sleep

	BusSeedFile string // NATS credentials; empty if the bus needs none
	Token       string // presented to queue nodes
	QueueToken  string // expected from queue nodes

	Orchestrator orchestrator.Orchestrator
	// ReplicasAreLocal is true if functions run as processes on this machine.
	ReplicasAreLocal bool
	// LocalStateDir is the state directory of the local supervisor. The scaler writes the list of paused functions
	// there. It is empty on other platforms.
	LocalStateDir string
	// Namespace is the namespace that SlimFaas runs in. It is empty if the orchestrator has only one.
	Namespace string
	// WatchedNamespaces lists the watched Kubernetes namespaces, or "*" for all. It is empty on other platforms.
	WatchedNamespaces []string
	// DefaultNamespace is the one that unassigned callers' short names mean. It may be empty.
	DefaultNamespace string
	// HostRules restricts which namespaces may use which host names.
	HostRules workload.HostRules
	// ServicePorts are the edge ports that are reserved for Kubernetes Services.
	ServicePorts function.PortRanges
	// NamespacesTrustEachOther makes replicas internal callers of functions in every namespace.
	NamespacesTrustEachOther bool
	// RunElection runs the orchestrator's own leader election until ctx is done, and calls lead for each term that
	// this scaler wins. If it is nil, a lock in the queue is used.
	RunElection func(ctx context.Context, lead func(ctx context.Context, term election.Term) error) error

	Log *slog.Logger
}

// App is one scaler.
type App struct {
	Options
	workloads           *workload.Set
	edgeLoads           *demand.Loads
	queueDemand         *demand.QueueDemand
	publisher           *publisher.Publisher
	queue               *queueclient.Client
	bus                 *busclient.Bus
	waker               *wake.Waker
	jobs                *jobs.Controller
	triggers            *triggers.Triggers
	controller          *controller.Controller
	api, admin          *httpserver.Server
	tls                 *tlsconf.Files // nil if internal connections are unencrypted
	leaderLockMayBeFree notify.Signal
	// pausesChanged is signalled when the paused functions should be read again.
	pausesChanged notify.Signal
	// edgePortsChanged is signalled when an edge reports its open ports.
	edgePortsChanged notify.Signal
	explainRequests  chan explainRequest
	operatorWakes    chan *wire.Wake // for endUserStops
	querySlots       chan struct{}   // semaphore for PromQL evaluations
	stopping         atomic.Bool
}

// New creates a scaler and opens its listeners. Call Run to start it.
func New(ctx context.Context, options Options) (*App, error) {
	a := &App{
		Options:             options,
		leaderLockMayBeFree: notify.NewSignal(),
		pausesChanged:       notify.NewSignal(),
		edgePortsChanged:    notify.NewSignal(),
		explainRequests:     make(chan explainRequest, explainWorkerCount),
		operatorWakes:       make(chan *wire.Wake, maxOperatorWakes),
		querySlots:          make(chan struct{}, maxConcurrentQueries),
	}
	tlsConf, err := a.loadTLS()
	if err != nil {
		return nil, err
	}
	a.workloads = workload.New(time.Now, options.Log)
	a.workloads.ExpectWorkers()
	a.workloads.ServicePorts = options.ServicePorts
	a.workloads.HostRules = options.HostRules
	a.workloads.NamespacesTrustEachOther = options.NamespacesTrustEachOther
	a.workloads.Namespace = options.Namespace
	a.workloads.MarkPausesUnknown()
	a.edgeLoads, a.queueDemand = demand.NewLoads(), demand.NewQueueDemand()

	advertisedAddr, err := a.listen(ctx, tlsConf)
	if err != nil {
		return nil, err
	}
	a.publisher = publisher.New(options.Name, advertisedAddr)
	a.publisher.OwnNamespace = options.Namespace
	a.publisher.NamespacesTrustEachOther = options.NamespacesTrustEachOther
	a.publisher.WatchedNamespaces = options.WatchedNamespaces
	a.publisher.DefaultNamespace = options.DefaultNamespace

	a.queue = queueclient.New(queueclient.Options{
		Endpoints: options.QueueAPI,
		Token:     options.Token,
		Name:      options.Name,
		TLS:       tlsConf.queue,
		Log:       options.Log,
	})
	a.bus, err = busclient.Connect(ctx, busclient.Options{
		URLs:     options.BusURLs,
		Name:     options.Name,
		Role:     "scaler",
		SeedFile: options.BusSeedFile,
		TLS:      tlsConf.queue,
		Log:      options.Log,
	})
	if err != nil {
		a.admin.Close()
		a.api.Close()
		return nil, err
	}
	a.waker = wake.New(wake.Options{
		Orchestrator: a.Orchestrator,
		Workloads:    a.workloads,
		Log:          options.Log,
		PublishHint:  a.publishReplicaHint,
		IsLeading:    func() bool { return a.controller.Epoch() != 0 },
	})
	a.triggers = triggers.New(triggers.Options{
		Workloads:         a.workloads,
		BuiltinMetrics:    a.builtinMetrics,
		ReplicasAreLocal:  options.ReplicasAreLocal,
		OnReadingsChanged: func() { a.controller.NotifyDemandChanged() },
	})
	var mayHaveDemand notify.Signal // stays nil unless the queue's election is used, whose heartbeats signal it
	if a.RunElection == nil {
		mayHaveDemand = notify.NewSignal()
	}
	a.controller = a.newController(mayHaveDemand)
	a.jobs = a.newJobController()
	if a.RunElection == nil {
		a.RunElection = election.New(election.Options{
			Queue:              queueAdapter{a.queue},
			Name:               options.Name,
			Incarnation:        rand.Text(),
			Address:            advertisedAddr,
			Log:                options.Log,
			LockMayBeFree:      a.leaderLockMayBeFree,
			NoticesAvailable:   a.bus.Connected,
			MayHaveQueuedCalls: mayHaveDemand,
		}).Run
	}
	return a, nil
}

// listen opens the admin and API listeners, and returns the address under which queue nodes reach the API. If it
// returns an error, neither is left open.
func (a *App) listen(ctx context.Context, tlsConf tlsConfigs) (string, error) {
	// Open the admin listener first, so that readiness probes can connect from the start.
	a.admin = httpserver.New(httpserver.Options{
		Name: "admin",
		Log:  a.Log,
		Handler: httpserver.Admin{
			Ready:   a.checkReady,
			Metrics: telemetry.Handler(a.newRegistry(), a.Log),
		}.Handler(),
	})
	if err := a.admin.Listen(ctx, a.AdminAddress); err != nil {
		return "", err
	}
	logs := rpc.NewLogService(a.Orchestrator)
	a.api = httpserver.New(httpserver.Options{
		Name: "api",
		Log:  a.Log,
		TLS:  tlsConf.api,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			rpc.Handler(a.publisher, logs, a.QueueToken).ServeHTTP(w, r)
		}),
	})
	if err := a.api.Listen(ctx, a.APIAddress); err != nil {
		a.admin.Close()
		return "", err
	}
	advertisedAddr, err := advertiseAddress(a.APIAdvertise, a.api.Addr())
	if err != nil {
		a.admin.Close()
		a.api.Close()
		return "", err
	}
	return advertisedAddr, nil
}

func (a *App) newController(mayHaveDemand notify.Signal) *controller.Controller {
	return controller.New(controller.Options{
		Name:         a.Name,
		Orchestrator: a.Orchestrator,
		Workloads:    a.workloads,
		EdgeLoads:    a.edgeLoads,
		QueueDemand:  a.queueDemand,
		Publisher:    a.publisher,
		Bus:          a.bus,
		Queue:        queueAdapter{a.queue},
		Waker:        a.waker,
		Triggers:     a.triggers,
		ReadTable:    a.queue.PullTable,
		Log:          a.Log,
		DrainTimeouts: drain.Timeouts{
			Idle:             a.IdleDrainTimeout,
			IdleIsExplicit:   a.idleDrainIsExplicit,
			Manual:           a.ManualDrainTimeout,
			ManualIsExplicit: a.manualDrainIsExplicit,
		},
		VanishedEdgeGracePeriod: a.VanishedEdgeGracePeriod,
		MayHaveQueuedCalls:      mayHaveDemand,
		NewStackEdges:           a.NewStackEdges,
	})
}

func (a *App) newJobController() *jobs.Controller {
	runner, _ := a.Orchestrator.(orchestrator.Runner)
	jobOptions := jobs.Options{
		Runner:                   runner,
		IsWithheld:               a.workloads.IsWithheld,
		Queue:                    a.queue,
		IsFunctionReady:          a.isFunctionReady,
		Wake:                     a.wakeJobDependencies,
		PublishAddresses:         a.controller.PublishJobAddresses,
		PublishedJobs:            a.controller.Publisher.JobNamespaces,
		Log:                      a.Log,
		IsStartingOrHeldBack:     a.publisher.IsStartingOrHeldBack,
		DependencyWarnings:       a.dependencyWarnings,
		SetDependencies:          a.controller.SetJobDependencies,
		NamespacesTrustEachOther: a.NamespacesTrustEachOther,
		NamespaceRules:           a.publisher.NamespaceRules,
		ResolveDependencies: func(namespace string, dependsOn []string) []string {
			return a.workloads.Snapshot().ResolveDependencies(namespace, dependsOn)
		},
		CheckDependencies: func(functions []string) error { return a.workloads.Snapshot().CheckDependencies(functions) },
	}
	if runner == nil {
		jobOptions.UnavailableReason = "jobs cannot run in this installation: " +
			"send the work as an async call (POST /async-function/{function}), which is stored and retried"
	}
	return jobs.New(jobOptions)
}

// Run runs the scaler until ctx is done. On shutdown it releases leadership first, so that another scaler can
// take over while this one still wakes functions. It then stops its subscriptions, servers and watches, and
// finally closes the bus.
func (a *App) Run(ctx context.Context) error {
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	defer a.bus.Close()
	defer a.queue.Close()

	var background sync.WaitGroup
	startTask := func(name string, run func(context.Context) error) {
		background.Go(func() {
			if err := run(runCtx); err != nil && runCtx.Err() == nil {
				stop(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	startTask("admin server", func(ctx context.Context) error { return a.admin.Run(ctx, shutdownTimeout) })
	if a.tls != nil {
		startTask("certificate watch", a.tls.Run)
	}
	startTask("API server", func(ctx context.Context) error { return a.api.Run(ctx, shutdownTimeout) })
	startTask("orchestrator watch", func(ctx context.Context) error { return a.Orchestrator.Watch(ctx, a.workloads) })
	background.Go(func() { socket.WatchAllPeers(runCtx, a.Log) })
	startTask("waker", a.waker.Run)
	startTask("operator wakes", a.endUserStops)
	startTask("worker watch", a.watchWorkers)
	startTask("pause watch", a.watchPauses)
	startTask("host watch", a.watchReservedHosts)
	startTask("Service routing", a.routeServices)
	startTask("job watch", a.jobs.Watch)
	for range explainWorkerCount {
		startTask("explain worker", a.runExplainWorker)
	}
	unsubscribe, err := a.subscribe()
	if err != nil {
		stop(err)
	}

	electionCtx, resign := context.WithCancel(runCtx)
	defer context.AfterFunc(ctx, func() {
		a.stopping.Store(true)
		resign()
	})()
	if err := a.runElection(electionCtx); err != nil && electionCtx.Err() == nil {
		stop(fmt.Errorf("leader election: %w", err))
	}
	resign()
	unsubscribe()
	stop(nil)
	background.Wait()
	if cause := context.Cause(runCtx); ctx.Err() == nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// runElection waits for the first sync with the orchestrator, then takes part in leader elections and runs
// the leader's tasks during each term.
func (a *App) runElection(ctx context.Context) error {
	workloadsChanged := make(chan struct{}, 1)
	a.workloads.NotifyOnChange(workloadsChanged)
	defer a.workloads.StopNotify(workloadsChanged)
	for !a.workloads.Snapshot().Synced || a.workloads.AwaitsRecordedPreviews() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-workloadsChanged:
		}
	}
	return a.RunElection(ctx, func(ctx context.Context, term election.Term) error {
		var tasks sync.WaitGroup
		defer tasks.Wait()
		termCtx, stop := context.WithCancel(ctx)
		defer stop()
		tasks.Go(func() { a.jobs.Lead(termCtx, a.controller.Epoch) })
		tasks.Go(func() { a.triggers.Run(termCtx) })
		tasks.Go(func() { a.recordPreviews(termCtx) })
		if keeper, ok := a.Orchestrator.(orchestrator.NameKeeper); ok {
			tasks.Go(func() { a.settleClaims(termCtx, keeper) })
		}
		if maintainer, ok := a.Orchestrator.(orchestrator.Maintainer); ok {
			tasks.Go(func() { maintainer.Maintain(termCtx, a.mayBePaused) })
		}
		tasks.Go(func() {
			meter, _ := a.Orchestrator.(orchestrator.Meter)
			outbox := stats.NewOutbox(a.queue.SubmitStats, a.bus, a.Log)
			usage.Run(termCtx, usage.Options{
				Workloads: a.workloads,
				Loads:     a.edgeLoads,
				Meter:     meter,
				Outbox:    outbox,
				Log:       a.Log,
			})
		})
		return a.controller.Lead(ctx, term.FencingToken, term.HoldsLock)
	})
}

// mayBePaused reports whether a workload is paused, or may be because the pauses are not known yet.
func (a *App) mayBePaused(name, namespace string) bool {
	workloads := a.workloads.Snapshot()
	return !workloads.PausesKnown() ||
		workloads.IsPaused(&workload.Function{Workload: orchestrator.Workload{Name: name, Namespace: namespace}})
}

// isFunctionReady reports whether a job's dependency on the named function is satisfied. An unknown name counts as
// ready, unless it belongs to workers that have all disconnected. A function whose turn in an exclusive group is
// over is not ready.
func (a *App) isFunctionReady(name, jobName string) bool {
	function, known := a.workloads.Snapshot().Functions[name]
	if !known {
		return !a.workloads.IsDisconnected(name)
	}
	isReady := function.ReadyReplicas() > 0 || slices.Contains(function.ReadyFor, "*") ||
		slices.Contains(function.FailedFor, job.FunctionKeyPrefix+jobName)
	return function.RanToCompletion || (isReady && !a.controller.HoldsBackJobs(name))
}

// wakeJobDependencies wakes functions for a job run. One that has exited successfully starts only for its own calls.
func (a *App) wakeJobDependencies(names []string) {
	functions := a.workloads.Snapshot().Functions
	a.waker.WakeNow(slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return functions[name] != nil && functions[name].RanToCompletion
	}))
}

// dependencyWarnings warns about a job's dependency that counts as ready only because it is unknown.
func (a *App) dependencyWarnings(name string) []string {
	if a.workloads.Snapshot().Functions[name] != nil || a.workloads.IsDisconnected(name) {
		return nil
	}
	return decide.UnknownDependencyWarnings(name)
}

// checkReady returns nil once the bus is connected and the orchestrator's state has been read. Otherwise the
// error says what is missing.
func (a *App) checkReady() error {
	switch {
	case a.stopping.Load():
		return errors.New("stopping")
	case a.bus == nil || !a.bus.Connected():
		return errors.New("no connection to the bus")
	case !a.workloads.Snapshot().Synced:
		return errors.New("the orchestrator has not reported its state yet")
	}
	return nil
}

// Addresses returns the bound addresses of the API and admin listeners, for tests.
func (a *App) Addresses() (api, admin string) { return a.api.Addr().String(), a.admin.Addr().String() }
