package app

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"syscall"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/rest"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// buildServers creates the HTTP API, registers its handlers and metrics, and creates the servers for the
// listeners.
func (a *App) buildServers() {
	o := a.options
	rule := a.quotaRule()
	uploads := message.NewBudget(o.Async.Uploads, 0, rule)
	requestCounts := &counters.Requests{}
	var loops *eventloop.Loops // nil if the event loop is disabled or unsupported
	registry := obs.Registry("edge")
	registry.MustRegister(&metrics.Collector{
		Functions: a.functions, BusConnected: a.bus.Connected, BusOverruns: a.bus.Overruns,
		Delivery:       func() (uint64, int) { s := a.deliverer.State(); return s.Session, s.Held },
		Uploads:        uploads.InFlight,
		Conns:          func() (int, uint64) { return a.public.Conns() },
		EventLoopCalls: func() uint64 { return loops.CompletedCalls() },
		Shed:           func() uint64 { return a.shed.RejectedCount() },
		Requests:       requestCounts,
		Events:         a.publisher.EventCounts,
		Shares:         a.publisher.ShareCounts,
	})
	registry.MustRegister(a.wakes, metrics.HealthCollector(a.checker.Issues), metrics.Workers(a.workers.ConnCount))
	metricsHandler := obs.Handler(registry, a.log)

	if o.Traffic.ShedLoad {
		a.shed = shed.New(o.Traffic.shedRule(), func(refusing bool, percent float64) {
			a.log.Warn("CPU load shedding changed", "refusing", refusing, "percent", math.Round(percent))
		})
	}
	var accessLog *accesslog.Log
	if o.Traffic.AccessLog {
		accessLog = accesslog.New(a.log, o.Traffic.AccessLogPerSecond)
	}
	api := httpapi.New(httpapi.Options{
		Functions: a.functions, Access: o.Rules, Cors: validate.NewCors(o.Access.CorsAllow), Keys: a.keys,
		OperatorKeys: a.operatorKeys, Limits: o.Listen.requestLimits(), MaxBody: o.Sync.MaxBody,
		InternalOnPublic: o.Listen.InternalOnPublic,
		Synced:           a.table.Synced, AwaitSynced: a.table.WaitSynced, AccessLog: accessLog, Shed: a.shed,
		Tracer:   a.tracer,
		Requests: requestCounts, Logger: a.log,
		HealthIssues:  a.checker.Issues,
		StrictOrigins: o.Access.StrictOrigins, CorsIsDefault: !o.Access.corsGiven, ProgramAgents: o.Access.ProgramAgents,
		Published: published.Parse(o.Listen.Published), PublicPort: o.Listen.publicPort(), PublicTLS: a.publicCert != nil,
	})
	calls := &call.Handler{
		Waker: a.waker, Forwarder: a.forwarder,
		Upgraded: quota.NewPool("upgraded connections", int64(o.Listen.MaxUpgraded), rule),
		Enqueue:  api.Handler(route.AsyncFunction), WaitingPage: a.waitingPage,
	}
	api.HandleSync(calls.Serve)
	api.HandleWake(a.waker.Wake, calls.Await)
	api.HandleStatusStream(httpapi.StatusStream{
		Lengths: dashboard.NewLengths(a.client.Demand).Read, Shutdown: a.shutdown,
		Viewers: quota.NewPool("status streams", int64(o.Listen.MaxPolls), rule),
	})
	api.HandleHome(obs.Describe("edge"))
	if o.Listen.Dashboard {
		api.HandleDashboard(httpapi.Dashboard{Follow: a.feed.Follow, InternalAddr: func() net.Addr {
			return a.internal.Addr()
		}})
	}
	budget := message.NewBudget(o.Async.MaxSubmissions, o.Async.MaxSubmissionBytes, rule)
	accepter := async.Accepter{Submit: a.submitOp, Deliverer: a.deliverer}
	uploader := async.NewUploader(a.submitOp, func(ctx context.Context) (uint64, error) {
		return a.deliverer.Session(ctx)
	})
	polls := quota.NewPool("requests that wait for calls", int64(o.Listen.MaxPolls), rule)
	api.HandleAsync(httpapi.Async{
		Accept: accepter.Accept,
		AcceptLarge: func(
			ctx context.Context, function string, request *wire.StoredRequest, body *message.BodyStream, o message.CallOptions,
		) (string, error) {
			return uploader.Accept(ctx, function, request, body, o)
		},
		Do: a.submitOp, GetCall: a.client.GetCall, GetResult: a.client.GetResult,
		Polls: polls, Budget: budget, Uploads: uploads, MaxBody: o.Async.MaxBody,
		MaxKeylessDelay: o.Access.MaxKeylessDelay, Log: a.log,
	})
	publicData := o.Data.isPublic(a.log)
	if publicData {
		a.log.Warn("data is public: every caller of the public listener may read and write /data, "+
			"with a key if EDGE_API_KEYS_FILE is set; "+
			"set EDGE_DATA_VISIBILITY=Private to restrict it to internal callers", "keys", a.keys != nil)
	}
	api.HandleData(httpapi.Data{
		Public: publicData, Ask: a.client.AskData, Upload: uploader.UploadFile,
		DownloadRange: a.client.ReadFileRange,
		Download: func(ctx context.Context, file *wire.StoredFile) io.ReadCloser {
			return async.NewChecksumReader(a.client.ReadFile(ctx, file), file.GetSize(), file.GetSum())
		},
		Values:    message.NewBudget(o.Async.MaxSubmissions, o.Async.MaxSubmissionBytes, rule),
		Files:     message.NewBudget(o.Async.MaxSubmissions, o.Async.MaxSubmissionBytes, rule),
		Uploads:   quota.NewPool("files that go up", o.Data.Transfers, rule),
		Downloads: quota.NewPool("files that go down", o.Data.Transfers, rule),
		Polls:     polls, Shutdown: a.shutdown, Log: a.log,
	})
	api.HandleJobs(httpapi.Jobs{
		Change: a.client.ChangeJobs, GetRun: a.client.GetJobRun, ListRuns: a.client.ListJobRuns, List: a.client.ListJobs,
		ListSchedules: a.client.ListJobSchedules, Polls: polls, Log: a.log,
	})
	api.HandleLogs(httpapi.Logs{
		Read: a.client.ReadLog, GetRun: a.client.GetJobRun, Polls: polls, Shutdown: a.shutdown, Log: a.log,
	})
	api.HandleEvents(httpapi.Events{
		Publish: a.publisher.Publish, MaxMessage: a.publisher.MaxWorkerMessage,
		Budget: message.NewBudget(o.Async.MaxSubmissions, o.Async.MaxSubmissionBytes, rule), MaxBody: o.Async.EventMaxBody,
	})
	api.HandleOperator(httpapi.Operator{
		BusRequest: a.busRequest, Do: a.submitOp, Cluster: a.client.Cluster, ReadState: a.client.Facts, Digest: a.tableDigest,
		MaxReplicas: o.Async.MaxReplicas, Log: a.log,
		Calls: httpapi.Calls{Get: a.client.GetCall, Result: a.client.GetResult},
		CollectAttempts: func(ctx context.Context, ask *wire.AttemptsAsk) ([]*wire.Attempt, error) {
			return a.recentAttempts.Gather(ctx, ask, a.requestFromOtherEdges)
		},
	})
	api.HandleQueue(httpapi.Queue{Ask: a.client.Ask, Log: a.log, FlushStats: func(ctx context.Context) {
		statsreport.FlushAll(ctx, a.bus, len(a.roster.Peers())+2) // plus this edge and the leading scaler
	}})
	if o.Listen.PublicMetrics {
		api.HandleHealth(a.checkReady, metricsHandler)
	} else {
		api.HandleHealth(a.checkReady, nil)
	}
	public := serve.Options{
		Name: "public", Handler: markActive(api.Public()), Log: a.log, MaxConns: o.Listen.MaxConnections,
		IdleTimeout: o.Listen.IdleTimeout,
		// Package validate enforces the header and URI limits separately. The server allows twice their sum,
		// so that callers get our error: that of net/http does not name the limit, and closes HTTP/2
		// connections.
		MaxHeaderBytes: 2 * (o.Listen.MaxHeaderBytes + o.Listen.MaxURIBytes),
		PeerSilence:    o.Sync.callerIdleTimeout(),
	}
	if o.Listen.MaxConnections > 0 {
		public.MaxPerAddress = int(rule.CallerLimit(int64(o.Listen.MaxConnections)))
		public.Unlimited = o.Rules.IsSharedAddress
	}
	internal := public
	internal.Name, internal.Handler = "internal", markActive(api.Internal())
	internal.MaxConns, internal.MaxPerAddress = 0, 0
	public.Plain = o.Listen.FastPath
	if o.Listen.EventLoop {
		loops = eventloop.New(eventloop.Options{API: api, Calls: calls, Pool: a.upstream, Log: a.log})
	}
	if loops != nil {
		public.Parking = loops
	}
	if a.publicCert != nil {
		public.TLS = a.publicCert.Config()
	}
	a.public, a.internal = serve.New(public), serve.New(internal)
	workerOptions := httpapi.Workers{Accept: a.workers.Accept, Open: o.Workers.Open, OnPublic: o.Workers.OnPublic}
	a.workerServer = serve.New(serve.Options{
		Name: "websocket", Handler: api.HandleWorkers(workerOptions), Log: a.log, HTTP1Only: true, TLS: public.TLS,
		MaxConns: public.MaxConns, MaxPerAddress: public.MaxPerAddress, Unlimited: public.Unlimited,
	})
	a.admin = serve.New(serve.Options{
		Name: "admin", Handler: serve.Admin{
			Ready: a.checkReady, Metrics: metricsHandler, Profile: o.Listen.Profile,
		}.Handler(), Log: a.log, HTTP1Only: true,
	})
}

// markActive tells package rest on each request that the process is busy, which ends its idle mode.
func markActive(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest.MarkActive()
		next.ServeHTTP(w, r)
	})
}

// Listen opens the listeners. It is not an error if the workers' address is in use: earlier releases had no
// such listener, so two edges on one machine may have the same setting.
func (a *App) Listen(ctx context.Context) error {
	var workerErr error
	if address := a.options.webSocketAddress(); address != "" {
		workerErr = a.workerServer.Listen(ctx, address)
		if errors.Is(workerErr, syscall.EADDRINUSE) {
			a.log.Warn("the address for workers is in use, so this edge accepts no workers there; "+
				"set EDGE_WEBSOCKET_ADDRESS to another address, or to none", "address", address)
			workerErr = nil
		}
	}
	return errors.Join(
		workerErr,
		a.listenForPeers(ctx),
		a.public.Listen(ctx, a.options.Listen.Public),
		a.internal.Listen(ctx, a.options.Listen.Internal),
		a.admin.Listen(ctx, a.options.Listen.Admin),
	)
}

// PublicAddr returns the address of the public listener.
func (a *App) PublicAddr() net.Addr { return a.public.Addr() }

// InternalAddr returns the address of the internal listener.
func (a *App) InternalAddr() net.Addr { return a.internal.Addr() }

// AdminAddr returns the address of the admin listener.
func (a *App) AdminAddr() net.Addr { return a.admin.Addr() }

// checkReady returns nil if the edge is ready for requests, and the reason otherwise.
func (a *App) checkReady() error {
	switch {
	case a.stopping.Load():
		return errors.New("stopping")
	case !a.table.Synced():
		return errors.New("the function table has not been read yet: no queue node has it, or none can be reached")
	}
	return nil
}
