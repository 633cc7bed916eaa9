// Package route parses a request target into a route family and its parameters. A family is a group of paths
// that share a handler and access rules.
//
// The package works on the raw target, so that the path after a function's name reaches the function byte for
// byte. The mux of net/http would redirect double slashes and dot segments. The package does no I/O.
package route

import (
	"net/url"
	"slices"
	"strings"
)

// Family identifies a group of routes that share a handler.
type Family uint8

// The route families. See patterns for their paths. Unknown gets 404.
const (
	Unknown Family = iota
	Function
	AsyncFunction
	AsyncCallback
	WakeFunction
	WakeFunctions
	StatusFunction
	StatusFunctions
	StatusStream
	PublishEvent
	AsyncCall
	AsyncResult
	AsyncDetails
	AsyncCalls
	Explain
	Scale
	Restart
	Pause
	KeepAwake
	Cluster
	DeadLetters
	AllDeadLetters
	WorkerNames
	WorkerName
	Activity
	History
	Savings
	Health
	Ready
	Metrics
	Job           // list or submit the runs of a job
	JobRun        // read or cancel one run
	JobSchedules  // list or add the schedules of a job
	JobSchedule   // delete one schedule
	JobsStatus    // list all jobs
	JobLogs       // the output of one run
	Logs          // the output of a function
	ExplainJob    // why a job's runs are waiting; Name is "job", and Params[0] the job's name
	Live          // the dashboard's event stream
	Debug         // the metrics that scaling triggers read; Rest selects the operation
	DashboardFile // the dashboard's static files; Rest is the file name
	Worker        // the WebSocket endpoint for workers
	Data          // usage of the data store
	Sets          // list or create values
	Set           // one value
	Counter       // increment or decrement a value; Params[0] is the operation
	Hashsets
	Hashset
	Files
	File
	NotBuilt // an unimplemented route of SlimFaas for .NET; Name is its first segment
	Home
)

// Route is a parsed request target.
type Route struct {
	Family Family
	// Name is the decoded first parameter: a function, an event or an ID. It is empty if the family has none.
	Name string
	// Params are the remaining decoded parameters, such as the ID and status of a callback.
	Params []string
	// Rest is the raw path after the name, with a leading slash. It is the path that the function receives.
	Rest string
	// Query is the raw query without the question mark. HasQuery is true if the target had one, even with an
	// empty query.
	Query    string
	HasQuery bool
	// ByHostName is true if the request was routed by a function's own host name (SlimFaas/Host).
	ByHostName bool

	path string // as sent
}

// pattern describes the paths and access rules of a family. A path consists of literal, second, params
// parameter segments and suffix, in this order. If tail is set, anything may follow.
type pattern struct {
	family         Family
	endpoint       string // the label in metrics; as in SlimFaas for .NET where that has the route
	literal        string
	second         string // an optional second literal segment
	params         int
	suffix         string // an optional literal segment after the parameters
	tail           bool
	exact          bool // no trailing slash tolerated
	methods        []string
	anyOtherMethod bool // also allow unlisted methods, except CONNECT and TRACE
	operator       bool // operators only
	queue          bool // forwarded to the queue's leader
	function       bool // Name is a function, whose path visibility controls access
	private        bool // never send CORS headers
	keyed          bool // external callers need an API key, if keys are configured
	data           bool // EDGE_DATA_VISIBILITY controls access
}

var (
	anyMethod = []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"}
	get       = []string{"GET"}
	getOrHead = []string{"GET", "HEAD"} // monitors use HEAD; it is pointless for streams and logs
)

// patterns are tried in order, and the first match wins.
var patterns = []pattern{
	{
		family: Function, endpoint: "/function/{functionName}/{**functionPath}", literal: "function", params: 1, tail: true,
		methods: anyMethod, anyOtherMethod: true, function: true,
	},
	{
		family: AsyncFunction, endpoint: "/async-function/{functionName}/{**functionPath}", literal: "async-function",
		params: 1, tail: true, methods: anyMethod, anyOtherMethod: true, function: true,
	},
	{
		family: AsyncCallback, endpoint: "/async-function-callback/{functionName}/{elementId}/{status}",
		literal: "async-function-callback", params: 3, methods: []string{"POST"}, function: true,
	},
	{
		family: PublishEvent, endpoint: "/publish-event/{eventName}/{**functionPath}", literal: "publish-event", params: 1,
		tail: true, methods: anyMethod, anyOtherMethod: true, keyed: true,
	},
	{
		family: WakeFunction, endpoint: "/wake-function/{functionName}", literal: "wake-function", params: 1,
		methods: []string{"GET", "POST"}, keyed: true,
	},
	{
		family: WakeFunctions, endpoint: "/wake-functions", literal: "wake-functions",
		methods: []string{"GET", "POST"}, keyed: true,
	},
	{
		family: StatusFunction, endpoint: "/status-function/{functionName}", literal: "status-function", params: 1,
		methods: getOrHead,
	},
	{family: StatusFunctions, endpoint: "/status-functions", literal: "status-functions", methods: getOrHead},
	{family: StatusStream, endpoint: "/status-functions-stream", literal: "status-functions-stream", methods: get},
	{
		family: AsyncResult, endpoint: "/async-calls/{elementId}/result", literal: "async-calls", params: 1,
		suffix: "result", methods: get,
	},
	{
		family: AsyncDetails, endpoint: "/async-calls/{elementId}/details", literal: "async-calls", params: 1,
		suffix: "details", methods: get, operator: true,
	},
	{
		family: AsyncCall, endpoint: "/async-calls/{elementId}", literal: "async-calls", params: 1,
		methods: []string{"GET", "DELETE"},
	},
	{family: AsyncCalls, endpoint: "/async-calls", literal: "async-calls", methods: []string{"GET", "DELETE"},
		operator: true, queue: true},
	{
		family: ExplainJob, endpoint: "/explain/job/{functionName}", literal: "explain", params: 2, methods: get,
		operator: true,
	},
	{
		family: Explain, endpoint: "/explain/{functionName}", literal: "explain", params: 1, methods: getOrHead,
		operator: true,
	},
	{family: Logs, endpoint: "/logs/{functionName}", literal: "logs", params: 1, methods: get, operator: true},
	{
		family: Scale, endpoint: "/scale/{functionName}", literal: "scale", params: 1, methods: []string{"PUT"},
		operator: true,
	},
	{
		family: Restart, endpoint: "/restart/{functionName}", literal: "restart", params: 1, methods: []string{"POST"},
		operator: true,
	},
	{
		family: Pause, endpoint: "/pause/{functionName}", literal: "pause", params: 1, methods: []string{"PUT", "DELETE"},
		operator: true,
	},
	{
		family: KeepAwake, endpoint: "/keep-awake", literal: "keep-awake", methods: []string{"GET", "PUT", "DELETE"},
		operator: true,
	},
	{family: Cluster, endpoint: "/cluster", literal: "cluster", methods: getOrHead, operator: true},
	{family: DeadLetters, endpoint: "/dead-letters/{functionName}/{**path}", literal: "dead-letters",
		params: 1, tail: true,
		methods: []string{"GET", "POST", "DELETE"}, operator: true, queue: true},
	{family: Activity, endpoint: "/activity/{functionName}", literal: "activity", params: 1, methods: get, operator: true},
	ofQueue(AllDeadLetters, "dead-letters", 0),
	ofQueue(WorkerNames, "workers", 0),
	{family: WorkerName, endpoint: "/workers/{functionName}", literal: "workers", params: 1, methods: []string{"DELETE"},
		operator: true, queue: true},
	ofQueue(History, "history", 0), ofQueue(History, "history", 1),
	ofQueue(Savings, "savings", 0), ofQueue(Savings, "savings", 1),
	{
		family: Debug, endpoint: "/debug/{**path}", literal: "debug", tail: true, methods: []string{"GET", "POST"},
		operator: true,
	},
	{family: Live, endpoint: "/live", literal: "live", methods: get, operator: true},
	{family: DashboardFile, endpoint: "/front/{**path}", literal: "front", tail: true, methods: getOrHead, private: true},
	{family: Worker, endpoint: "/ws", literal: "ws", methods: get, private: true},
	{family: Health, literal: "health", exact: true, methods: anyMethod},
	{family: Ready, literal: "ready", exact: true, methods: anyMethod},
	{family: Metrics, literal: "metrics", methods: getOrHead},
	{
		family: JobLogs, endpoint: "/job/{functionName}/{elementId}/logs", literal: "job", params: 2, suffix: "logs",
		methods: get, operator: true,
	},
	{
		family: JobRun, endpoint: "/job/{functionName}/{elementId}", literal: "job", params: 2,
		methods: []string{"GET", "DELETE"}, keyed: true, private: true,
	},
	{
		family: Job, endpoint: "/job/{functionName}", literal: "job", params: 1, methods: []string{"GET", "POST"},
		keyed: true, private: true,
	},
	{
		family: JobSchedule, endpoint: "/job-schedules/{functionName}/{id}", literal: "job-schedules", params: 2,
		methods: []string{"DELETE"}, keyed: true, private: true,
	},
	{
		family: JobSchedules, endpoint: "/job-schedules/{functionName}", literal: "job-schedules", params: 1,
		methods: []string{"GET", "POST"}, keyed: true, private: true,
	},
	{family: JobsStatus, endpoint: "/jobs/status", literal: "jobs", suffix: "status", methods: get, private: true},
	{family: JobsStatus, endpoint: "/jobs/status", literal: "status-jobs", methods: get, private: true},
	ofQueue(Data, "data", 0),
	ofData(Sets, "sets", 0, "GET", "POST"), ofData(Set, "sets", 1, "GET", "POST", "DELETE"),
	ofData(Counter, "sets", 2, "POST"),
	ofData(Hashsets, "hashsets", 0, "GET", "POST"), ofData(Hashset, "hashsets", 1, "GET", "DELETE"),
	ofData(Files, "files", 0, "GET", "POST"), ofData(File, "files", 1, "GET", "HEAD", "PUT", "DELETE"),
	{family: NotBuilt, literal: "data", second: "dead-letters", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "data", second: "streams", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "publish-stream", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "status-data-stream", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "status-scaling-stream", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "status-log-sources", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: NotBuilt, literal: "status-logs-stream", methods: anyMethod, anyOtherMethod: true, tail: true},
	{family: Home, endpoint: "/", literal: "", exact: true, methods: getOrHead},
}

// ofQueue returns the pattern of a read-only operator route that the queue serves. It covers all functions if
// params is 0, and one function if params is 1.
func ofQueue(family Family, literal string, params int) pattern {
	return pattern{
		family: family, endpoint: "/" + literal, literal: literal, params: params, methods: get, operator: true, queue: true,
	}
}

// ofData returns the pattern of a /data route. It addresses the whole table if params is 0, one item if 1,
// and a counter operation if 2.
func ofData(family Family, table string, params int, methods ...string) pattern {
	return pattern{
		family: family, endpoint: "/data/" + table + [...]string{"", "/{id}", "/{id}/{operation}"}[params],
		literal: "data", second: table, params: params, methods: methods, data: true,
	}
}

// byFamily maps each family to its pattern. The pattern of Unknown allows no method.
var byFamily = func() (all [Home + 1]pattern) {
	for _, p := range patterns {
		all[p.family] = p
	}
	return all
}()

// QueueFamilies iterates over the families that the queue's leader serves.
func QueueFamilies(yield func(Family) bool) {
	for _, p := range byFamily {
		if p.queue && !yield(p.family) {
			return
		}
	}
}

// Literal is the first segment of the family's paths.
func (f Family) Literal() string { return byFamily[f].literal }

// AllowsMethod reports whether the family accepts a method. Functions accept every method, including WebDAV,
// PURGE and QUERY. The exceptions are CONNECT, which is for proxies, and TRACE, which would reveal cookies to
// scripts.
func (f Family) AllowsMethod(method string) bool {
	p := &byFamily[f]
	return slices.Contains(p.methods, method) || p.anyOtherMethod && method != "CONNECT" && method != "TRACE"
}

// Methods returns the methods for an Allow header, which omit the uncommon ones that functions accept. It
// returns nil for Unknown.
func (f Family) Methods() []string { return byFamily[f].methods }

// IsOperatorOnly reports whether only operators may use the family.
func (f Family) IsOperatorOnly() bool { return byFamily[f].operator }

// ForbidsCrossOrigin reports whether the family's responses must never have CORS headers.
func (f Family) ForbidsCrossOrigin() bool { return byFamily[f].operator || byFamily[f].private }

// RequiresKey reports whether external callers need an API key, if the edge has keys.
func (f Family) RequiresKey() bool { return byFamily[f].keyed }

// Endpoint returns the family's path template for metrics, such as /function/{functionName}/{**functionPath}.
// It is empty for monitoring and unimplemented routes.
func (f Family) Endpoint() string { return byFamily[f].endpoint }

// CallsFunction reports whether Route.Name is a function to call, so that its path visibility controls
// access.
func (f Family) CallsFunction() bool { return byFamily[f].function }

// NamesFunction reports whether the family's routes concern only the function in Route.Name, where
// they have a name.
func (f Family) NamesFunction() bool {
	switch f {
	case WakeFunction, StatusFunction, Explain, Logs, Scale, Restart, Pause, DeadLetters, Activity, History, Savings:
		return true
	}
	return f.CallsFunction()
}

// Parse parses a request target in origin form or absolute form, exactly as it appeared in the request line.
// If no route matches, the family is Unknown.
func Parse(target string) Route {
	path, query, hasQuery := strings.Cut(toOriginForm(target), "?")
	if !strings.HasPrefix(path, "/") {
		return Route{}
	}
	literal, rest, _ := cutSegment(path[1:])
	for i := range patterns {
		p := &patterns[i]
		if !strings.EqualFold(literal, p.literal) {
			continue
		}
		r, ok := p.match(path, rest)
		if !ok {
			continue
		}
		r.Family, r.Query, r.HasQuery, r.path = p.family, query, hasQuery, path
		if p.family == NotBuilt {
			r.Name = p.literal
		}
		return r
	}
	return Route{}
}

// ParseForHost parses the target of a request to a function's own host name, where the whole path belongs to
// the function. If the target is not a path, the family is Unknown.
func ParseForHost(function, target string) Route {
	path, query, hasQuery := strings.Cut(toOriginForm(target), "?")
	if !strings.HasPrefix(path, "/") {
		return Route{}
	}
	return Route{Family: Function, Name: function, Rest: path, Query: query, HasQuery: hasQuery, ByHostName: true}
}

// Prefix returns the part of the caller's path that precedes Rest, for X-Forwarded-Prefix.
func (r Route) Prefix() string {
	if r.ByHostName {
		return "/"
	}
	const start = "/function/"
	if end := len(start) + len(r.Name); len(r.path) >= end && r.path[:len(start)] == start &&
		r.path[len(start):end] == r.Name {
		return r.path[:end] // avoids an allocation
	}
	return start + r.Name
}

// match matches a path whose first segment equals p.literal. rest is the path after that segment and its
// slash.
func (p *pattern) match(path, rest string) (Route, bool) {
	if p.exact {
		return Route{}, len(path) == len(p.literal)+1
	}
	if p.second != "" {
		var second string
		second, rest, _ = cutSegment(rest)
		if !strings.EqualFold(second, p.second) {
			return Route{}, false
		}
	}
	var names [3]string
	for i := range p.params {
		segment, after, more := cutSegment(rest)
		name, err := segment, error(nil)
		if strings.IndexByte(segment, '%') >= 0 {
			name, err = url.PathUnescape(segment)
		}
		if err != nil || name == "" || strings.ContainsRune(name, 0) {
			return Route{}, false
		}
		names[i] = name
		rest = after
		if more {
			rest = "/" + after
		}
		if i+1 < p.params || p.suffix != "" {
			rest = strings.TrimPrefix(rest, "/")
		}
	}
	var r Route
	if p.suffix != "" {
		var segment string
		segment, rest, _ = cutSegment(rest)
		if !strings.EqualFold(segment, p.suffix) {
			return Route{}, false
		}
	}
	r.Name = names[0]
	if p.params > 1 {
		r.Params = slices.Clone(names[1:p.params])
	}
	if p.tail {
		r.Rest = rest
		if rest == "" {
			r.Rest = "/"
		}
		return r, true
	}
	return r, rest == "" || rest == "/"
}

// cutSegment splits s at the first slash. more reports whether there was one.
func cutSegment(s string) (segment, after string, more bool) { return strings.Cut(s, "/") }

// toOriginForm turns `http://host/path` into `/path`.
func toOriginForm(target string) string {
	if strings.HasPrefix(target, "/") {
		return target
	}
	_, after, ok := strings.Cut(target, "://")
	if !ok {
		return target
	}
	i := strings.IndexAny(after, "/?")
	switch {
	case i < 0:
		return "/"
	case after[i] == '?':
		return "/" + after[i:]
	}
	return after[i:]
}
