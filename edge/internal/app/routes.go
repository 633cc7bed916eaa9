package app

import (
	"math"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/dataapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/eventapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/logapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/operatorapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/streamapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/wakeapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// newAPI creates the request pipeline, which has no routes yet.
func (a *App) newAPI() *httpapi.API {
	options := a.options
	var accessLog *accesslog.Log
	if options.Traffic.AccessLog {
		accessLog = accesslog.New(a.log, options.Traffic.AccessLogPerSecond)
	}
	return httpapi.New(httpapi.Options{
		Functions:              a.functions,
		AccessRules:            options.AccessRules,
		Cors:                   validate.NewCors(options.Access.CorsAllowOrigin),
		CallerKeys:             a.files.callerKeys,
		OperatorKeys:           a.files.operatorKeys,
		RequestLimits:          options.Listen.requestLimits(),
		MaxBodyBytes:           options.Sync.MaxBodyBytes,
		MaxBodyBytesIsExplicit: options.Sync.maxBodyIsExplicit,
		OperatorRoutesOnPublic: options.Listen.OperatorRoutesOnPublic,
		ReservedHosts:          a.reservedHosts,
		RejectUnknownHosts:     options.Access.RejectUnknownHosts,
		FunctionTable:          a.functionTable,
		AccessLog:              accessLog,
		LoadShedder:            a.loadShedder,
		StallBudget:            stall.NewBudget(options.Sync.MaxStalledBytes, a.log),
		Tracer:                 a.tracer,
		RequestCounters:        &counters.Requests{},
		Logger:                 a.log,
		StrictOrigins:          options.Access.StrictOrigins,
		CorsIsDefault:          options.Access.CorsAllowOrigin == "",
		NoDefaultCors:          !options.Access.CorsByDefault,
		NonBrowserAgents:       options.Access.NonBrowserAgents,
		LocalProcesses:         a.newLocalProcessFinder(),
		InternalPort:           a.localInternalPort(),
		HasDashboard:           options.Listen.EnableDashboard,
	})
}

// newLoadShedder returns nil if load shedding is off.
func (a *App) newLoadShedder() *shed.Shedder {
	if !a.options.Traffic.ShedLoad {
		return nil
	}
	return shed.New(a.options.Traffic.shedRule(), func(isShedding bool, cpuPercent float64) {
		a.log.Warn("CPU load shedding changed", "refusing", isShedding, "percent", math.Round(cpuPercent))
	})
}

// newSyncHandler creates the handler of sync calls.
func (a *App) newSyncHandler() *synccall.Handler {
	handler := &synccall.Handler{
		Waker:        a.waker,
		Forwarder:    a.forwarder,
		UpgradeSlots: a.newSlots("upgraded connections", int64(a.options.Listen.MaxUpgradedConns)),
		EnqueueAsync: a.api.HandlerFor(route.AsyncFunction),
		WaitingPage:  a.files.waitingPage,
	}
	if a.options.Sync.ShowOutput {
		handler.Output = &synccall.OutputReader{Queue: a.queueClient}
	}
	return handler
}

// registerRoutes connects each route package to the components that do its work. newWorkerServer adds /ws.
func (a *App) registerRoutes(syncHandler *synccall.Handler, metricsHandler http.Handler) {
	options := a.options
	uploader := async.NewUploader(a.queueClient, a.asyncDeliverer)
	longPollSlots := a.newSlots("requests waiting for calls", int64(options.Listen.MaxLongPolls))

	a.api.Handle(route.Function, syncHandler.Serve)
	wakeapi.Register(a.api, a.waker, syncHandler)
	a.registerStatusRoutes(metricsHandler)
	a.registerAsyncRoutes(uploader, longPollSlots)
	a.registerDataRoutes(uploader, longPollSlots)
	jobapi.Register(a.api, jobapi.Routes{
		Queue:         a.queueClient,
		LongPollSlots: longPollSlots,
		Log:           a.log,
	})
	logapi.Register(a.api, logapi.Routes{
		Queue:       a.queueClient,
		ReaderSlots: longPollSlots,
		Shutdown:    a.waitsEnded,
		Log:         a.log,
	})
	eventapi.Register(a.api, eventapi.Routes{
		Publisher:    a.eventPublisher,
		Budget:       a.eventBudget,
		MaxBodyBytes: options.Async.MaxEventBodyBytes,
	})
	operatorapi.Register(a.api, operatorapi.Routes{
		Queue:          a.queueClient,
		Bus:            a.bus,
		Edge:           a.clusterEdge,
		MaxReplicas:    options.Async.MaxManualReplicas,
		PublicListener: a.publicListener(),
		Log:            a.log,
	})
}

// registerStatusRoutes registers the status of functions, the overview, the probes and the metrics.
func (a *App) registerStatusRoutes(metricsHandler http.Handler) {
	statusapi.Register(a.api)
	statusapi.RegisterStream(a.api, statusapi.Stream{
		QueueLengths: dashboard.NewQueueLengthReader(a.queueClient),
		Shutdown:     a.waitsEnded,
		StreamSlots:  a.newSlots("status streams", int64(a.options.Listen.MaxLongPolls)),
	})
	statusapi.RegisterHome(a.api, a.newHome())
	if a.options.Listen.PublicMetrics {
		statusapi.RegisterHealth(a.api, a.checkReady, metricsHandler)
	} else {
		statusapi.RegisterHealth(a.api, a.checkReady, nil) // no /metrics route
	}
}

// registerAsyncRoutes registers the routes of async calls, and those of streams, whose messages become async calls.
func (a *App) registerAsyncRoutes(uploader *async.Uploader, longPollSlots *quota.Pool) {
	options := a.options
	streamapi.Register(a.api, &streamapi.Routes{
		IsAdministrationPublic: options.Data.areStreamsPublic(a.log),
		Queue:                  a.queueClient,
		Uploader:               uploader,
		Budget:                 a.newSubmissionBudget(),
		UploadSlots:            a.newSlots("message uploads", options.Async.MaxUploads),
		DownloadSlots:          a.newSlots("message downloads", options.Data.MaxFileTransfers),
		Log:                    a.log,
	})
	asyncapi.Register(a.api, asyncapi.Routes{
		Enqueuer:         async.Enqueuer{Queue: a.queueClient, Deliverer: a.asyncDeliverer},
		Uploader:         uploader,
		Queue:            a.queueClient,
		LongPollSlots:    longPollSlots,
		SubmissionBudget: a.newSubmissionBudget(),
		UploadBudget:     a.uploadBudget,
		MaxBodyBytes:     options.Async.MaxBodyBytes,
		MaxKeylessDelay:  options.Access.MaxKeylessDelay,
		Log:              a.log,
	})
}

// registerDataRoutes registers /data, and warns if every caller may use it.
func (a *App) registerDataRoutes(uploader *async.Uploader, longPollSlots *quota.Pool) {
	options := a.options
	if a.dataIsPublic {
		a.log.Warn("data is public: every caller of the public port may read and write /data, "+
			"with a key if EDGE_API_KEYS_FILE is set; "+
			"set EDGE_DATA_VISIBILITY=Private to restrict it to internal callers", "keys", a.files.callerKeys != nil)
	}
	dataapi.Register(a.api, dataapi.Routes{
		IsPublic:      a.dataIsPublic,
		Queue:         a.queueClient,
		Uploader:      uploader,
		ValueBudget:   a.newSubmissionBudget(),
		FileBudget:    a.newSubmissionBudget(),
		UploadSlots:   a.newSlots("file uploads", options.Data.MaxFileTransfers),
		DownloadSlots: a.newSlots("file downloads", options.Data.MaxFileTransfers),
		LongPollSlots: longPollSlots,
		Shutdown:      a.waitsEnded,
		Log:           a.log,
	})
}

// newHome returns the overview at /, with the dashboard if that is enabled.
func (a *App) newHome() *statusapi.Home {
	home := &statusapi.Home{
		Version:        telemetry.VersionLine("edge"),
		HealthChecker:  a.monitors.health,
		Doctor:         a.newDoctor(),
		PublishedPorts: published.Parse(a.options.Listen.PublishedPorts),
		PublicListener: a.publicListener(),
	}
	if a.options.Listen.EnableDashboard {
		home.Dashboard = &statusapi.Dashboard{Feed: a.monitors.feed, Server: a.servers.internal}
	}
	return home
}

// newSubmissionBudget returns a budget for the number and memory of requests in progress. Each subject has its own, so
// that it cannot shut out the others.
func (a *App) newSubmissionBudget() *storedrequest.Budget {
	return storedrequest.NewBudget(a.options.Async.MaxSubmissions, a.options.Async.MaxSubmissionBytes, a.callerQuotaRule())
}

// newSlots returns a pool of which each caller may use a share.
func (a *App) newSlots(name string, size int64) *quota.Pool {
	return quota.NewPool(name, size, a.callerQuotaRule())
}
