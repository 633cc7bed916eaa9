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
	dashboard "github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	eventloop "github.com/slimfaas/slimfaas/edge/internal/proxy/eventloop"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	statsreport "github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/rest"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// listeners builds the surface.
func (a *App) listeners() {
	o := a.options
	rule := a.rule()
	uploads := message.NewBudget(o.Async.Uploads, 0, rule)
	answered := &counters.Requests{}
	var loops *eventloop.Loops // nil: there are none
	registry := obs.Registry("edge")
	registry.MustRegister(&metrics.Collector{
		Functions: a.functions, BusConnected: a.bus.Connected, BusOverruns: a.bus.Overruns,
		Delivery: func() (uint64, int) { s := a.deliverer.State(); return s.Session, s.Held },
		Uploads:  uploads.Calls,
		Conns:    func() (int, uint64) { return a.public.Conns() },
		Looped:   func() uint64 { return loops.Made() },
		Shed:     func() uint64 { return a.shed.Refused() },
		Requests: answered,
		Events:   a.publisher.Published,
		Shares:   a.publisher.Shares,
	})
	registry.MustRegister(a.wakes, metrics.Troubles(a.checker.Troubles), metrics.Workers(a.workers.Connected))
	exposition := obs.Handler(registry, a.log)

	if o.Traffic.Limit {
		a.shed = shed.New(o.Traffic.rule(), func(refusing bool, percent float64) {
			a.log.Warn("load of the processors", "refusing", refusing, "percent", math.Round(percent))
		})
	}
	var requests *accesslog.Log
	if o.Traffic.Log {
		requests = accesslog.New(a.log, o.Traffic.LogPerSecond)
	}
	api := httpapi.New(httpapi.Options{
		Functions: a.functions, Access: o.Rules, Cors: validate.NewCors(o.Access.CorsAllow), Keys: a.keys, OperatorKeys: a.operators, Limits: o.Listen.limits(), MaxBody: o.Sync.MaxBody, InternalOnPublic: o.Listen.InternalOnPublic,
		Synced: a.table.Synced, AwaitSynced: a.table.WaitSynced, Log: requests, Shed: a.shed, Tracer: a.tracer, Requests: answered, Notices: a.log,
		Troubles:      a.checker.Troubles,
		StrictOrigins: o.Access.StrictOrigins, CorsIsDefault: !o.Access.corsGiven, Programs: o.Access.Programs,
		Published: published.Parse(o.Listen.Published), PublicPort: o.Listen.publicPort(), PublicTLS: a.site != nil,
	})
	calls := &call.Handler{
		Waker: a.waker, Forwarder: a.forwarder, Upgraded: quota.NewPool("upgraded connections", int64(o.Listen.MaxUpgraded), rule),
		Enqueue: api.Handler(route.AsyncFunction), Page: a.waiting,
	}
	api.Handle(route.Function, calls.Serve)
	api.HandleWake(a.waker.Wake, calls.Await)
	api.HandleStatusStream(httpapi.StatusStream{
		Lengths: dashboard.NewLengths(a.client.Demand).Read, Ending: a.ending,
		Viewers: quota.NewPool("status streams", int64(o.Listen.MaxPolls), rule),
	})
	api.HandleHome(obs.Describe("edge"))
	if o.Listen.Front {
		api.HandleFront(httpapi.Front{Follow: a.feed.Follow, Internal: func() net.Addr { return a.internal.Addr() }})
	}
	budget := message.NewBudget(o.Async.Taking, o.Async.TakingBytes, rule)
	accepter := async.Accepter{Do: a.do, Runs: a.deliverer}
	uploader := async.NewUploader(a.do, func(ctx context.Context) (uint64, error) { return a.deliverer.Session(ctx) })
	polls := quota.NewPool("requests that wait for calls", int64(o.Listen.MaxPolls), rule)
	api.HandleAsync(httpapi.Async{
		Accept: accepter.Accept,
		AcceptLarge: func(ctx context.Context, function string, request *wire.StoredRequest, body *message.Rest, o message.CallOptions) (string, error) {
			return uploader.Accept(ctx, function, request, body, o)
		},
		Do: a.do, GetCall: a.client.GetCall, GetResult: a.client.GetResult,
		Polls: polls, Budget: budget, Uploads: uploads, MaxBody: o.Async.MaxBody,
		KeylessDelay: o.Access.KeylessDelay, Log: a.log,
	})
	publicData := o.Data.public(a.log)
	if publicData {
		a.log.Warn("data is public: every caller of the public listener may read and write /data, with a key if EDGE_API_KEYS_FILE is set; "+
			"set EDGE_DATA_VISIBILITY=Private to restrict it to internal callers", "keys", a.keys != nil)
	}
	api.HandleData(httpapi.Data{
		Public: publicData, Ask: a.client.AskData, Upload: uploader.File,
		DownloadRange: a.client.ReadFileRange,
		Download: func(ctx context.Context, file *wire.StoredFile) io.ReadCloser {
			return async.Checked(a.client.ReadFile(ctx, file), file.GetSize(), file.GetSum())
		},
		Values:    message.NewBudget(o.Async.Taking, o.Async.TakingBytes, rule),
		Files:     message.NewBudget(o.Async.Taking, o.Async.TakingBytes, rule),
		Uploads:   quota.NewPool("files that go up", o.Data.Transfers, rule),
		Downloads: quota.NewPool("files that go down", o.Data.Transfers, rule),
		Polls:     polls, Ending: a.ending, Log: a.log,
	})
	api.HandleJobs(httpapi.Jobs{
		Change: a.client.ChangeJobs, GetRun: a.client.GetJobRun, ListRuns: a.client.ListJobRuns, List: a.client.ListJobs,
		ListSchedules: a.client.ListJobSchedules, Polls: polls, Log: a.log,
	})
	api.HandleLogs(httpapi.Logs{Read: a.client.ReadLog, GetRun: a.client.GetJobRun, Polls: polls, Ending: a.ending, Log: a.log})
	api.HandleEvents(httpapi.Events{
		Publish: a.publisher.Publish, MaxMessage: a.publisher.MaxMessage,
		Budget: message.NewBudget(o.Async.Taking, o.Async.TakingBytes, rule), MaxBody: o.Async.EventMaxBody,
	})
	api.HandleOperator(httpapi.Operator{
		Ask: a.ask, Do: a.do, Cluster: a.client.Cluster, Facts: a.client.Facts, Digest: a.digest,
		MaxReplicas: o.Async.MaxReplicas, Log: a.log,
		Calls: httpapi.Calls{Get: a.client.GetCall, Result: a.client.GetResult},
		Recall: func(ctx context.Context, ask *wire.AttemptsAsk) ([]*wire.Attempt, error) {
			return a.recent.Gather(ctx, ask, a.askEdges)
		},
	})
	api.HandleQueue(httpapi.Queue{Ask: a.client.Ask, Log: a.log, Freshen: func(ctx context.Context) {
		statsreport.Freshen(ctx, a.bus, len(a.roster.Peers())+2) // with this edge and the leading scaler
	}})
	if o.Listen.PublicMetrics {
		api.HandleHealth(a.ready, exposition)
	} else {
		api.HandleHealth(a.ready, nil)
	}
	public := serve.Options{
		Name: "public", Handler: working(api.Public()), Log: a.log, MaxConns: o.Listen.MaxConnections,
		IdleTimeout: o.Listen.IdleTimeout,
		// The gate tells the two apart. It also answers who sends up to twice as much: net/http names no limit, and ends HTTP/2 connections.
		MaxHeaderBytes: 2 * (o.Listen.MaxHeaderBytes + o.Listen.MaxURIBytes),
		PeerSilence:    o.Sync.callerIdle(),
	}
	if o.Listen.MaxConnections > 0 {
		public.MaxPerAddress, public.Unlimited = int(rule.Part(int64(o.Listen.MaxConnections))), o.Rules.SpeaksForOthers
	}
	internal := public
	internal.Name, internal.Handler = "internal", working(api.Internal())
	internal.MaxConns, internal.MaxPerAddress = 0, 0
	public.Plain = o.Listen.FastLane
	if o.Listen.EventLoop {
		loops = eventloop.New(eventloop.Options{API: api, Calls: calls, Pool: a.upstream, Log: a.log})
	}
	if loops != nil {
		public.Parking = loops
	}
	if a.site != nil {
		public.TLS = a.site.Config()
	}
	a.public, a.internal = serve.New(public), serve.New(internal)
	dialIn := httpapi.Workers{Accept: a.workers.Accept, Open: o.Workers.Open, OnPublic: o.Workers.OnPublic}
	a.sockets = serve.New(serve.Options{
		Name: "websocket", Handler: api.HandleWorkers(dialIn), Log: a.log, HTTP1Only: true, TLS: public.TLS,
		MaxConns: public.MaxConns, MaxPerAddress: public.MaxPerAddress, Unlimited: public.Unlimited,
	})
	a.admin = serve.New(serve.Options{
		Name: "admin", Handler: serve.Admin{Ready: a.ready, Metrics: exposition, Profile: o.Listen.Profile}.Handler(), Log: a.log, HTTP1Only: true,
	})
}

// working ends the program's rest with each request.
func working(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest.Work()
		next.ServeHTTP(w, r)
	})
}

// Listen opens the listeners. The address for workers may be taken: an earlier release had none, so two edges on one
// machine can have the same.
func (a *App) Listen(ctx context.Context) error {
	var sockets error
	if address := a.options.webSocket(); address != "" {
		sockets = a.sockets.Listen(ctx, address)
		if errors.Is(sockets, syscall.EADDRINUSE) {
			a.log.Warn("another program has the address for WebSocket clients, so this edge does not answer them; "+
				"EDGE_WEBSOCKET_ADDRESS names another one, or none", "address", address)
			sockets = nil
		}
	}
	return errors.Join(
		sockets,
		a.listenForPeers(ctx),
		a.public.Listen(ctx, a.options.Listen.Public),
		a.internal.Listen(ctx, a.options.Listen.Internal),
		a.admin.Listen(ctx, a.options.Listen.Admin),
	)
}

// PublicAddr is where the public listener listens.
func (a *App) PublicAddr() net.Addr { return a.public.Addr() }

// InternalAddr is where the internal listener listens.
func (a *App) InternalAddr() net.Addr { return a.internal.Addr() }

// AdminAddr is where the admin listener listens.
func (a *App) AdminAddr() net.Addr { return a.admin.Addr() }

// ready says why no requests should come here; nil when they should.
func (a *App) ready() error {
	switch {
	case a.stopping.Load():
		return errors.New("stopping")
	case !a.table.Synced():
		return errors.New("the function table has not been read yet: no queue node has it, or none can be reached")
	}
	return nil
}
