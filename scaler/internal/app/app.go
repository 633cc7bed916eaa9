// Package app puts the scaler together, starts it and stops it.
//
// What is heard (orchestrator, loads, demand, wakes) is kept by every scaler. Waking has effects in every scaler; everything
// else with effects runs only while leading, in package controller.
package app

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/controller"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/election"
	"github.com/slimfaas/slimfaas/scaler/internal/jobs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	rpc "github.com/slimfaas/slimfaas/scaler/internal/rpc"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/usage"
	"github.com/slimfaas/slimfaas/scaler/internal/wake"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// drainTime bounds the end of open requests of the API and of the admin listener.
const drainTime = 2 * time.Second

// Options of an App.
type Options struct {
	Identity
	Listen
	Neighbours
	Sleep

	BusSeedFile string // empty: the bus asks for none
	Token       string // this scaler's, presented to queue nodes
	QueueToken  string // presented by queue nodes

	Orchestrator orchestrator.Orchestrator
	// Local: functions are processes of this machine.
	Local bool
	// LocalStateDir is the state directory of the local stack, where the paused functions are listed. Empty: there is none.
	LocalStateDir string
	// Namespace is that of SlimFaas. Empty: the orchestrator has a single namespace.
	Namespace string
	// Watched lists the watched Kubernetes namespaces, or "*" for all. It is empty on other platforms.
	Watched []string
	// Hosts says which namespaces may use which host names.
	Hosts workload.HostRules
	// NamespacesTrustEachOther makes replicas internal callers of functions in every namespace.
	NamespacesTrustEachOther bool
	// Elect takes part in elections by the orchestrator's own means until ctx ends, and calls lead for each term; nil: by a lock in the queue.
	Elect func(ctx context.Context, lead func(ctx context.Context, term election.Term) error) error

	Log *slog.Logger
}

// App is one scaler.
type App struct {
	Options
	workloads     *workload.Set
	loads         *demand.Loads
	demand        *demand.Queue
	publisher     *publisher.Publisher
	queue         *queueclient.Client
	bus           *nc.Bus
	waker         *wake.Waker
	jobs          *jobs.Controller
	triggers      *triggers.Triggers
	leader        *controller.Controller
	api, admin    *serve.Server
	tls           *tlsconf.Files // nil: internal links are not encrypted
	hint          notify.Signal
	pausesChanged notify.Signal
	explains      chan question
	queries       chan struct{} // an element for each query that is being evaluated
	stopping      atomic.Bool
}

// New builds a scaler and opens its listeners; nothing runs yet.
func New(ctx context.Context, options Options) (*App, error) {
	a := &App{
		Options: options, hint: notify.New(), pausesChanged: notify.New(),
		explains: make(chan question, maxQuestions), queries: make(chan struct{}, maxQueries),
	}
	links, err := a.links()
	if err != nil {
		return nil, err
	}
	a.workloads = workload.New(time.Now, options.Log)
	a.workloads.Hosts, a.workloads.NamespacesTrustEachOther = options.Hosts, options.NamespacesTrustEachOther
	a.workloads.Namespace = options.Namespace
	a.workloads.RequirePauses()
	a.loads, a.demand = demand.NewLoads(), demand.NewQueue()

	// The admin listener goes first: whoever asks whether this scaler is ready gets an answer from the start.
	a.admin = serve.New(serve.Options{Name: "admin", Log: options.Log, Handler: serve.Admin{
		Ready: a.ready, Metrics: obs.Handler(a.registry(), options.Log),
	}.Handler()})
	if err := a.admin.Listen(ctx, options.AdminAddress); err != nil {
		return nil, err
	}
	logs := rpc.NewLogs(options.Orchestrator)
	a.api = serve.New(serve.Options{Name: "api", Log: options.Log, TLS: links.api, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rpc.Handler(a.publisher, logs, options.QueueToken).ServeHTTP(w, r)
	})})
	if err := a.api.Listen(ctx, options.APIAddress); err != nil {
		a.admin.Close()
		return nil, err
	}
	advertise, err := advertised(options.APIAdvertise, a.api.Addr())
	if err != nil {
		a.admin.Close()
		a.api.Close()
		return nil, err
	}
	a.publisher = publisher.New(options.Name, advertise)
	a.publisher.OwnNamespace, a.publisher.NamespacesTrustEachOther = options.Namespace, options.NamespacesTrustEachOther
	a.publisher.Watched = options.Watched

	a.queue = queueclient.New(queueclient.Options{Endpoints: options.QueueAPI, Token: options.Token, Name: options.Name, TLS: links.queue, Log: options.Log})
	a.bus, err = nc.Connect(ctx, nc.Options{URLs: options.BusURLs, Name: options.Name, Role: "scaler", SeedFile: options.BusSeedFile, TLS: links.queue, Log: options.Log})
	if err != nil {
		a.admin.Close()
		a.api.Close()
		return nil, err
	}
	a.waker = wake.New(wake.Options{
		Orchestrator: a.Orchestrator, Workloads: a.workloads, Log: options.Log, Hint: a.hintReplica,
		Leading: func() bool { return a.leader.Epoch() != 0 },
	})
	a.triggers = triggers.New(triggers.Options{
		Workloads: a.workloads, Known: a.known, Local: options.Local, Changed: func() { a.leader.Changed() },
	})
	var mayHaveDemand notify.Signal // only the queue's election has heartbeats
	if a.Elect == nil {
		mayHaveDemand = notify.New()
	}
	a.leader = controller.New(controller.Options{
		Name: options.Name, Orchestrator: a.Orchestrator, Workloads: a.workloads, Loads: a.loads, Demand: a.demand, Publisher: a.publisher,
		Bus: a.bus, Queue: queue{a.queue}, Waker: a.waker, Triggers: a.triggers, Table: a.queue.PullTable, Log: options.Log,
		IdleDrain: options.IdleDrain, ShrinkDrain: options.ShrinkDrain, VanishedBlocks: options.VanishedBlocks,
		MayHaveDemand: mayHaveDemand,
	})
	runner, _ := a.Orchestrator.(orchestrator.Runner)
	runs := jobs.Options{
		Runner: runner, Queue: a.queue, Ready: a.functionReady, Wake: a.waker.First, CallsFrom: a.leader.JobCallsFrom, Log: options.Log,
		NamespacesTrustEachOther: options.NamespacesTrustEachOther,
		Resolve: func(namespace string, dependsOn []string) []string {
			return a.workloads.View().ResolveDependencies(namespace, dependsOn)
		},
	}
	if runner == nil {
		runs.Unavailable = "jobs cannot be run here yet: send the work as an async call (POST /async-function/{function}), which is kept and tried again"
	}
	a.jobs = jobs.New(runs)
	if a.Elect == nil {
		a.Elect = election.New(election.Options{
			Queue: queue{a.queue}, Name: options.Name, Incarnation: rand.Text(), Address: advertise, Log: options.Log, Hint: a.hint,
			Hinted: a.bus.Connected, Demand: mayHaveDemand,
		}).Run
	}
	return a, nil
}

// Run runs the scaler until ctx ends, and stops it in order: the lead is given back first, so that another can take it while this
// one still wakes; then the API, then hearing, then the bus.
func (a *App) Run(ctx context.Context) error {
	root, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	defer a.bus.Close()
	defer a.queue.Close()

	var plumbing sync.WaitGroup
	keep := func(what string, run func(context.Context) error) {
		plumbing.Go(func() {
			if err := run(root); err != nil && root.Err() == nil {
				stop(fmt.Errorf("%s: %w", what, err))
			}
		})
	}
	keep("the admin listener", func(ctx context.Context) error { return a.admin.Run(ctx, drainTime) })
	if a.tls != nil {
		keep("the watch of the certificates", a.tls.Run)
	}
	keep("the API", func(ctx context.Context) error { return a.api.Run(ctx, drainTime) })
	keep("the watch of the orchestrator", func(ctx context.Context) error { return a.Orchestrator.Watch(ctx, a.workloads) })
	keep("waking", a.waker.Run)
	keep("the watch of workers", a.watchWorkers)
	keep("the watch of pauses", a.watchPauses)
	keep("the watch of jobs", a.jobs.Watch)
	for range maxQuestions {
		keep("explaining", a.explain)
	}
	unsubscribe, err := a.subscribe()
	if err != nil {
		stop(err)
	}

	leading, resign := context.WithCancel(root)
	defer context.AfterFunc(ctx, func() {
		a.stopping.Store(true)
		resign()
	})()
	if err := a.elect(leading); err != nil && leading.Err() == nil {
		stop(fmt.Errorf("the election: %w", err))
	}
	resign()
	unsubscribe()
	stop(nil)
	plumbing.Wait()
	if cause := context.Cause(root); ctx.Err() == nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// elect takes part in elections once there is something to lead.
func (a *App) elect(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	a.workloads.Notify(changed)
	defer a.workloads.Forget(changed)
	for !a.workloads.View().Synced {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
	return a.Elect(ctx, func(ctx context.Context, term election.Term) error {
		var jobs sync.WaitGroup
		defer jobs.Wait()
		looking, stop := context.WithCancel(ctx)
		defer stop()
		jobs.Go(func() { a.jobs.Lead(looking, a.leader.Epoch) })
		jobs.Go(func() { a.triggers.Run(looking) })
		if maintainer, ok := a.Orchestrator.(orchestrator.Maintainer); ok {
			jobs.Go(func() { maintainer.Maintain(looking, a.isHeld) })
		}
		jobs.Go(func() {
			meter, _ := a.Orchestrator.(orchestrator.Meter)
			outbox := stats.NewOutbox(a.queue.HandIn, a.bus, a.Log)
			usage.Run(looking, usage.Options{Workloads: a.workloads, Loads: a.loads, Meter: meter, Outbox: outbox, Log: a.Log})
		})
		return a.leader.Lead(ctx, term.Token, term.Valid)
	})
}

// isHeld reports whether a workload is paused, or may be because the pauses are not known yet.
func (a *App) isHeld(name, namespace string) bool {
	view := a.workloads.View()
	return !view.PausesKnown() || view.Paused(&workload.Function{Workload: orchestrator.Workload{Name: name, Namespace: namespace}})
}

// functionReady says whether a function answers calls; one that there is not keeps nobody waiting.
func (a *App) functionReady(name string) bool {
	function, known := a.workloads.View().Functions[name]
	if !known {
		return !a.workloads.IsDeparted(name)
	}
	return function.Finished || function.Ready() > 0
}

// ready says what is missing; nil: the orchestrator is known and the bus is there.
func (a *App) ready() error {
	switch {
	case a.stopping.Load():
		return errors.New("stopping")
	case a.bus == nil || !a.bus.Connected():
		return errors.New("no connection to the bus")
	case !a.workloads.View().Synced:
		return errors.New("the orchestrator has not told its state yet")
	}
	return nil
}

// Addresses where the API and the admin listener really are, for tests.
func (a *App) Addresses() (api, admin string) { return a.api.Addr().String(), a.admin.Addr().String() }
