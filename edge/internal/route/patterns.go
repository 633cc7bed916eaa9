package route

import "github.com/slimfaas/slimfaas/edge/internal/access"

// pattern describes the paths and access rules of a family. A matching path has these segments, in order: the
// fixed segment literal, the fixed segment second, as many variable segments as params says, and the fixed
// segment suffix. If tail is true, any further path may follow, and becomes Route.Subpath.
type pattern struct {
	family          Family
	metricsLabel    string // the path template, spelled as in SlimFaas for .NET if that has the route
	literal         string
	second          string // an optional second literal segment
	params          int
	suffix          string // an optional literal segment after the parameters
	tail            bool
	noTrailingSlash bool // the path must be exactly "/" + literal
	methods         []string
	anyOtherMethod  bool          // also allow unlisted methods, except CONNECT and TRACE
	action          access.Action // without one, every request is denied
	servedByQueue   bool          // forwarded to the queue's leader
	noCORS          bool          // never send CORS headers
}

var (
	commonMethods = []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"}
	getOnly       = []string{"GET"}
	getOrHead     = []string{"GET", "HEAD"} // monitors use HEAD; it is pointless for streams and logs
)

// patterns are tried in order, and the first match wins.
var patterns = []pattern{
	{
		family:         Function,
		metricsLabel:   "/function/{functionName}/{**functionPath}",
		literal:        "function",
		params:         1,
		tail:           true,
		methods:        commonMethods,
		anyOtherMethod: true,
		action:         access.Call,
	},
	{
		family:         AsyncFunction,
		metricsLabel:   "/async-function/{functionName}/{**functionPath}",
		literal:        "async-function",
		params:         1,
		tail:           true,
		methods:        commonMethods,
		anyOtherMethod: true,
		action:         access.Call,
	},
	{
		family:       AsyncCallback,
		metricsLabel: "/async-function-callback/{functionName}/{elementId}/{status}",
		literal:      "async-function-callback",
		params:       3,
		methods:      []string{"POST"},
		action:       access.ReportResult,
	},
	{
		family:         PublishEvent,
		metricsLabel:   "/publish-event/{eventName}/{**functionPath}",
		literal:        "publish-event",
		params:         1,
		tail:           true,
		methods:        commonMethods,
		anyOtherMethod: true,
		action:         access.Publish,
	},
	{
		family:       WakeFunction,
		metricsLabel: "/wake-function/{functionName}",
		literal:      "wake-function",
		params:       1,
		methods:      []string{"GET", "POST"},
		action:       access.Wake,
	},
	{
		family:       WakeFunctions,
		metricsLabel: "/wake-functions",
		literal:      "wake-functions",
		methods:      []string{"GET", "POST"},
		action:       access.Wake,
	},
	{
		family:       StatusFunction,
		metricsLabel: "/status-function/{functionName}",
		literal:      "status-function",
		params:       1,
		methods:      getOrHead,
		action:       access.ReadStatus,
	},
	{
		family:       StatusFunctions,
		metricsLabel: "/status-functions",
		literal:      "status-functions",
		methods:      getOrHead,
		action:       access.ReadStatus,
	},
	{
		family:       StatusStream,
		metricsLabel: "/status-functions-stream",
		literal:      "status-functions-stream",
		methods:      getOnly,
		action:       access.ReadStatus,
	},
	{
		family:       AsyncResult,
		metricsLabel: "/async-calls/{elementId}/result",
		literal:      "async-calls",
		params:       1,
		suffix:       "result",
		methods:      getOnly,
		action:       access.FindCall,
	},
	{
		family:       AsyncDetails,
		metricsLabel: "/async-calls/{elementId}/details",
		literal:      "async-calls",
		params:       1,
		suffix:       "details",
		methods:      getOnly,
		action:       access.Operate,
	},
	{
		family:        AsyncRetry,
		metricsLabel:  "/async-calls/retry",
		literal:       "async-calls",
		second:        "retry",
		methods:       []string{"POST"},
		action:        access.Operate,
		servedByQueue: true,
	},
	{
		family:       AsyncCall,
		metricsLabel: "/async-calls/{elementId}",
		literal:      "async-calls",
		params:       1,
		methods:      []string{"GET", "DELETE"},
		action:       access.FindCall,
	},
	{
		family:        AsyncCalls,
		metricsLabel:  "/async-calls",
		literal:       "async-calls",
		methods:       []string{"GET", "DELETE"},
		action:        access.Operate,
		servedByQueue: true,
	},
	{
		family:       ExplainJob,
		metricsLabel: "/explain/job/{functionName}",
		literal:      "explain",
		params:       2,
		methods:      getOnly,
		action:       access.Operate,
	},
	{
		family:       Explain,
		metricsLabel: "/explain/{functionName}",
		literal:      "explain",
		params:       1,
		methods:      getOrHead,
		action:       access.Operate,
	},
	{
		family:       Logs,
		metricsLabel: "/logs/{functionName}",
		literal:      "logs",
		params:       1,
		methods:      getOnly,
		action:       access.Operate,
	},
	{
		family:       Scale,
		metricsLabel: "/scale/{functionName}",
		literal:      "scale",
		params:       1,
		methods:      []string{"PUT"},
		action:       access.Operate,
	},
	{
		family:       Restart,
		metricsLabel: "/restart/{functionName}",
		literal:      "restart",
		params:       1,
		methods:      []string{"POST"},
		action:       access.Operate,
	},
	{
		family:       Pause,
		metricsLabel: "/pause/{functionName}",
		literal:      "pause",
		params:       1,
		methods:      []string{"PUT", "DELETE"},
		action:       access.Operate,
	},
	{
		family:       KeepAwake,
		metricsLabel: "/keep-awake",
		literal:      "keep-awake",
		methods:      []string{"GET", "PUT", "DELETE"},
		action:       access.Operate,
	},
	{family: Cluster, metricsLabel: "/cluster", literal: "cluster", methods: getOrHead, action: access.Operate},
	{
		family:        DeadLetters,
		metricsLabel:  "/dead-letters/{functionName}/{**path}",
		literal:       "dead-letters",
		params:        1,
		tail:          true,
		methods:       []string{"GET", "POST", "DELETE"},
		action:        access.Operate,
		servedByQueue: true,
	},
	{
		family:       Activity,
		metricsLabel: "/activity/{functionName}",
		literal:      "activity",
		params:       1,
		methods:      getOnly,
		action:       access.Operate,
	},
	ofQueue(AllDeadLetters, "dead-letters", 0),
	ofQueue(WorkerNames, "workers", 0),
	{
		family:        WorkerName,
		metricsLabel:  "/workers/{functionName}",
		literal:       "workers",
		params:        1,
		methods:       []string{"DELETE"},
		action:        access.Operate,
		servedByQueue: true,
	},
	ofQueue(Hosts, "hosts", 0),
	{
		family:        Host,
		metricsLabel:  "/hosts/{host}",
		literal:       "hosts",
		params:        1,
		methods:       []string{"DELETE"},
		action:        access.Operate,
		servedByQueue: true,
	},
	ofQueue(Namespaces, "namespaces", 0),
	{
		family:        Namespace,
		metricsLabel:  "/namespaces/{namespace}",
		literal:       "namespaces",
		params:        1,
		methods:       []string{"DELETE"},
		action:        access.Operate,
		servedByQueue: true,
	},
	{
		family:       ShortName,
		metricsLabel: "/names/{functionName}",
		literal:      "names",
		params:       1,
		methods:      []string{"DELETE"},
		action:       access.Operate,
	},
	ofQueue(History, "history", 0), ofQueue(History, "history", 1),
	ofQueue(Savings, "savings", 0), ofQueue(Savings, "savings", 1),
	{
		family:       Debug,
		metricsLabel: "/debug/{**path}",
		literal:      "debug",
		tail:         true,
		methods:      []string{"GET", "POST"},
		action:       access.Operate,
	},
	{family: DashboardStream, metricsLabel: "/live", literal: "live", methods: getOnly, action: access.Operate},
	{
		family:       DashboardFile,
		metricsLabel: "/front/{**path}",
		literal:      "front",
		tail:         true,
		methods:      getOrHead,
		noCORS:       true,
		action:       access.LoadDashboard,
	},
	{family: Worker, metricsLabel: "/ws", literal: "ws", methods: getOnly, noCORS: true, action: access.RegisterWorker},
	{family: Health, literal: "health", noTrailingSlash: true, methods: commonMethods, action: access.ReadStatus},
	{family: Ready, literal: "ready", noTrailingSlash: true, methods: commonMethods, action: access.ReadStatus},
	{family: Metrics, literal: "metrics", methods: getOrHead, action: access.ReadMetrics},
	{
		family:       JobLogs,
		metricsLabel: "/job/{functionName}/{elementId}/logs",
		literal:      "job",
		params:       2,
		suffix:       "logs",
		methods:      getOnly,
		action:       access.Operate,
	},
	{
		family:       JobCancel,
		metricsLabel: "/job/{functionName}/{elementId}/cancel",
		literal:      "job",
		params:       2,
		suffix:       "cancel",
		methods:      []string{"POST"},
		noCORS:       true,
		action:       access.ManageRuns,
	},
	{
		family:       JobRun,
		metricsLabel: "/job/{functionName}/{elementId}",
		literal:      "job",
		params:       2,
		methods:      []string{"GET", "DELETE"},
		noCORS:       true,
		action:       access.ManageRuns,
	},
	{
		family:       Job,
		metricsLabel: "/job/{functionName}",
		literal:      "job",
		params:       1,
		methods:      []string{"GET", "POST"},
		noCORS:       true,
		action:       access.ManageRuns,
	},
	{
		family:       JobSchedule,
		metricsLabel: "/job-schedules/{functionName}/{id}",
		literal:      "job-schedules",
		params:       2,
		methods:      []string{"DELETE"},
		noCORS:       true,
		action:       access.StartRuns,
	},
	{
		family:       JobSchedules,
		metricsLabel: "/job-schedules/{functionName}",
		literal:      "job-schedules",
		params:       1,
		methods:      []string{"GET", "POST"},
		noCORS:       true,
		action:       access.ManageRuns,
	},
	{
		family:       JobsStatus,
		metricsLabel: "/jobs/status",
		literal:      "jobs",
		suffix:       "status",
		methods:      getOnly,
		noCORS:       true,
		action:       access.ListJobs,
	},
	{
		family:       JobsStatus,
		metricsLabel: "/jobs/status",
		literal:      "status-jobs",
		methods:      getOnly,
		noCORS:       true,
		action:       access.ListJobs,
	},
	ofQueue(DataUsage, "data", 0),
	ofData(Sets, "sets", 0, "GET", "POST"), ofData(Set, "sets", 1, "GET", "POST", "DELETE"),
	ofData(Counter, "sets", 2, "POST"),
	ofData(Hashsets, "hashsets", 0, "GET", "POST"), ofData(Hashset, "hashsets", 1, "GET", "DELETE"),
	ofData(Files, "files", 0, "GET", "POST"), ofData(File, "files", 1, "GET", "HEAD", "PUT", "DELETE"),
	{
		family:       PublishStream,
		metricsLabel: "/publish-stream/{stream}/{**functionPath}",
		literal:      "publish-stream",
		params:       1,
		tail:         true,
		methods:      []string{"POST"},
		action:       access.Publish,
	},
	{
		family:       Streams,
		metricsLabel: "/data/streams",
		literal:      "data",
		second:       "streams",
		methods:      getOrHead,
		action:       access.UseStreams,
	},
	{
		family:       Stream,
		metricsLabel: "/data/streams/{stream}/{**path}",
		literal:      "data",
		second:       "streams",
		params:       1,
		tail:         true,
		methods:      []string{"GET", "HEAD", "POST", "DELETE"},
		action:       access.UseStreams,
	},
	{
		family:         NotBuilt,
		literal:        "data",
		second:         "dead-letters",
		methods:        commonMethods,
		anyOtherMethod: true,
		tail:           true,
		action:         access.ReadStatus,
	},
	{
		family:         NotBuilt,
		literal:        "status-data-stream",
		methods:        commonMethods,
		anyOtherMethod: true,
		tail:           true,
		action:         access.ReadStatus,
	},
	{
		family:         NotBuilt,
		literal:        "status-scaling-stream",
		methods:        commonMethods,
		anyOtherMethod: true,
		tail:           true,
		action:         access.ReadStatus,
	},
	{
		family:         NotBuilt,
		literal:        "status-log-sources",
		methods:        commonMethods,
		anyOtherMethod: true,
		tail:           true,
		action:         access.ReadStatus,
	},
	{
		family:         NotBuilt,
		literal:        "status-logs-stream",
		methods:        commonMethods,
		anyOtherMethod: true,
		tail:           true,
		action:         access.ReadStatus,
	},
	{
		family:          Home,
		metricsLabel:    "/",
		literal:         "",
		noTrailingSlash: true,
		methods:         getOrHead,
		action:          access.ReadStatus,
	},
}

// ofQueue returns the pattern of a read-only operator route that the queue serves. With params 0 the route
// reports on all functions, and with params 1 on the function that the parameter names.
func ofQueue(family Family, literal string, params int) pattern {
	return pattern{
		family:        family,
		metricsLabel:  "/" + literal,
		literal:       literal,
		params:        params,
		methods:       getOnly,
		action:        access.Operate,
		servedByQueue: true,
	}
}

// ofData returns the pattern of a route under /data/{table}. With params 0 the route addresses the whole
// table, with 1 an item in it, and with 2 an operation on an item that is a counter.
func ofData(family Family, table string, params int, methods ...string) pattern {
	return pattern{
		family:       family,
		metricsLabel: "/data/" + table + [...]string{"", "/{id}", "/{id}/{operation}"}[params],
		literal:      "data",
		second:       table,
		params:       params,
		methods:      methods,
		action:       access.UseData,
	}
}

// patternByFamily maps each family to its pattern; Home is the highest Family. The pattern of Unknown allows
// no method.
var patternByFamily = func() (all [Home + 1]pattern) {
	for _, p := range patterns {
		all[p.family] = p
	}
	return all
}()
