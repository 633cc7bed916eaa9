// Package route reads the request target: which family of routes it is for, and the names in it. Pure. It works on the
// target as the caller sent it, so what follows a function's name reaches the function byte for byte; net/http's mux would
// redirect `//` and dot segments.
package route

import (
	"net/url"
	"slices"
	"strings"
)

// Family is one route of the HTTP surface.
type Family uint8

// The families. Unknown answers 404.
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
	Job          // the runs of a job, and new ones
	JobRun       // one of them
	JobSchedules // the schedules of a job, and new ones
	JobSchedule  // one of them
	JobsStatus   // all jobs
	JobLogs      // what one run prints
	Logs         // what a function prints
	ExplainJob   // why the runs of a job wait; Name is `job`, and the only parameter its name
	Live         // what functions do, as a stream
	Debug        // what triggers read; Rest is what is asked
	Front        // the files of the live page; Rest is the file
	Worker       // where workers dial in
	Data         // how much data there is
	Sets         // the list of values, and new ones
	Set          // one value
	Counter      // a value that counts; the only parameter says how
	Hashsets
	Hashset
	Files
	File
	NotBuilt // a route of upstream's that waits to be built; Name is its first segment
	Home
)

// Route is a target understood.
type Route struct {
	Family Family
	// Name is the function, the event or the id, decoded; empty where the family has none.
	Name string
	// Params are further segments, decoded: of a callback the id and the status.
	Params []string
	// Rest is the raw path behind the name, always with a leading slash: what the function sees.
	Rest string
	// Query is the raw query without the question mark; Mark says that there was one, also an empty one.
	Query string
	Mark  bool
	// Host says that the request came by a host name of the function's own.
	Host bool

	path string // as sent
}

// pattern describes a family: a literal, then params named segments, then, with tail, anything.
type pattern struct {
	family   Family
	endpoint string // as metrics call it; the original's own words where it has the route
	literal  string
	second   string // a second literal; empty: none
	params   int
	suffix   string // literal behind the params
	tail     bool
	exact    bool // no trailing slash tolerated
	methods  []string
	any      bool // other methods, too, but for CONNECT and TRACE
	operator bool // operators only
	queue    bool // the leader of the queue answers
	function bool // the name is a function's; access follows its path rules
	private  bool // no page of another origin may read the answer, or ask whether it may
	keyed    bool // callers that are not internal need a key, where keys are asked for
	data     bool // the visibility of data decides who may
}

var (
	anyMethod = []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"}
	get       = []string{"GET"}
	look      = []string{"GET", "HEAD"} // monitors ask by HEAD; a stream or a log has no head that says anything
)

// patterns are tried in order; the first that fits decides.
var patterns = []pattern{
	{family: Function, endpoint: "/function/{functionName}/{**functionPath}", literal: "function", params: 1, tail: true, methods: anyMethod, any: true, function: true},
	{family: AsyncFunction, endpoint: "/async-function/{functionName}/{**functionPath}", literal: "async-function", params: 1, tail: true, methods: anyMethod, any: true, function: true},
	{family: AsyncCallback, endpoint: "/async-function-callback/{functionName}/{elementId}/{status}", literal: "async-function-callback", params: 3, methods: []string{"POST"}, function: true},
	{family: PublishEvent, endpoint: "/publish-event/{eventName}/{**functionPath}", literal: "publish-event", params: 1, tail: true, methods: anyMethod, any: true, keyed: true},
	{family: WakeFunction, endpoint: "/wake-function/{functionName}", literal: "wake-function", params: 1, methods: []string{"GET", "POST"}, keyed: true},
	{family: WakeFunctions, endpoint: "/wake-functions", literal: "wake-functions", methods: []string{"GET", "POST"}, keyed: true},
	{family: StatusFunction, endpoint: "/status-function/{functionName}", literal: "status-function", params: 1, methods: look},
	{family: StatusFunctions, endpoint: "/status-functions", literal: "status-functions", methods: look},
	{family: StatusStream, endpoint: "/status-functions-stream", literal: "status-functions-stream", methods: get},
	{family: AsyncResult, endpoint: "/async-calls/{elementId}/result", literal: "async-calls", params: 1, suffix: "result", methods: get},
	{family: AsyncDetails, endpoint: "/async-calls/{elementId}/details", literal: "async-calls", params: 1, suffix: "details", methods: get, operator: true},
	{family: AsyncCall, endpoint: "/async-calls/{elementId}", literal: "async-calls", params: 1, methods: []string{"GET", "DELETE"}},
	{family: AsyncCalls, endpoint: "/async-calls", literal: "async-calls", methods: []string{"GET", "DELETE"},
		operator: true, queue: true},
	{family: ExplainJob, endpoint: "/explain/job/{functionName}", literal: "explain", params: 2, methods: get, operator: true},
	{family: Explain, endpoint: "/explain/{functionName}", literal: "explain", params: 1, methods: look, operator: true},
	{family: Logs, endpoint: "/logs/{functionName}", literal: "logs", params: 1, methods: get, operator: true},
	{family: Scale, endpoint: "/scale/{functionName}", literal: "scale", params: 1, methods: []string{"PUT"}, operator: true},
	{family: Restart, endpoint: "/restart/{functionName}", literal: "restart", params: 1, methods: []string{"POST"}, operator: true},
	{family: Pause, endpoint: "/pause/{functionName}", literal: "pause", params: 1, methods: []string{"PUT", "DELETE"}, operator: true},
	{family: KeepAwake, endpoint: "/keep-awake", literal: "keep-awake", methods: []string{"GET", "PUT", "DELETE"}, operator: true},
	{family: Cluster, endpoint: "/cluster", literal: "cluster", methods: look, operator: true},
	{family: DeadLetters, endpoint: "/dead-letters/{functionName}/{**path}", literal: "dead-letters", params: 1, tail: true,
		methods: []string{"GET", "POST", "DELETE"}, operator: true, queue: true},
	{family: Activity, endpoint: "/activity/{functionName}", literal: "activity", params: 1, methods: get, operator: true},
	ofQueue(AllDeadLetters, "dead-letters", 0),
	ofQueue(WorkerNames, "workers", 0),
	{family: WorkerName, endpoint: "/workers/{functionName}", literal: "workers", params: 1, methods: []string{"DELETE"},
		operator: true, queue: true},
	ofQueue(History, "history", 0), ofQueue(History, "history", 1),
	ofQueue(Savings, "savings", 0), ofQueue(Savings, "savings", 1),
	{family: Debug, endpoint: "/debug/{**path}", literal: "debug", tail: true, methods: []string{"GET", "POST"}, operator: true},
	{family: Live, endpoint: "/live", literal: "live", methods: get, operator: true},
	{family: Front, endpoint: "/front/{**path}", literal: "front", tail: true, methods: look, private: true},
	{family: Worker, endpoint: "/ws", literal: "ws", methods: get, private: true},
	{family: Health, literal: "health", exact: true, methods: anyMethod},
	{family: Ready, literal: "ready", exact: true, methods: anyMethod},
	{family: Metrics, literal: "metrics", methods: look},
	{family: JobLogs, endpoint: "/job/{functionName}/{elementId}/logs", literal: "job", params: 2, suffix: "logs", methods: get, operator: true},
	{family: JobRun, endpoint: "/job/{functionName}/{elementId}", literal: "job", params: 2, methods: []string{"GET", "DELETE"}, keyed: true, private: true},
	{family: Job, endpoint: "/job/{functionName}", literal: "job", params: 1, methods: []string{"GET", "POST"}, keyed: true, private: true},
	{family: JobSchedule, endpoint: "/job-schedules/{functionName}/{id}", literal: "job-schedules", params: 2, methods: []string{"DELETE"}, keyed: true, private: true},
	{family: JobSchedules, endpoint: "/job-schedules/{functionName}", literal: "job-schedules", params: 1, methods: []string{"GET", "POST"}, keyed: true, private: true},
	{family: JobsStatus, endpoint: "/jobs/status", literal: "jobs", suffix: "status", methods: get, private: true},
	{family: JobsStatus, endpoint: "/jobs/status", literal: "status-jobs", methods: get, private: true},
	ofQueue(Data, "data", 0),
	ofData(Sets, "sets", 0, "GET", "POST"), ofData(Set, "sets", 1, "GET", "POST", "DELETE"),
	ofData(Counter, "sets", 2, "POST"),
	ofData(Hashsets, "hashsets", 0, "GET", "POST"), ofData(Hashset, "hashsets", 1, "GET", "DELETE"),
	ofData(Files, "files", 0, "GET", "POST"), ofData(File, "files", 1, "GET", "HEAD", "PUT", "DELETE"),
	{family: NotBuilt, literal: "data", second: "dead-letters", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "data", second: "streams", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "publish-stream", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "status-data-stream", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "status-scaling-stream", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "status-log-sources", methods: anyMethod, any: true, tail: true},
	{family: NotBuilt, literal: "status-logs-stream", methods: anyMethod, any: true, tail: true},
	{family: Home, endpoint: "/", literal: "", exact: true, methods: look},
}

// ofQueue is a route on which operators read what the queue keeps: of all functions, or with a parameter of one.
func ofQueue(family Family, literal string, params int) pattern {
	return pattern{
		family: family, endpoint: "/" + literal, literal: literal, params: params, methods: get, operator: true, queue: true,
	}
}

// ofData is a route of values or files: of the table, of one id, or of what is done to a counter.
func ofData(family Family, table string, params int, methods ...string) pattern {
	return pattern{
		family: family, endpoint: "/data/" + table + [...]string{"", "/{id}", "/{id}/{operation}"}[params],
		literal: "data", second: table, params: params, methods: methods, data: true,
	}
}

// byFamily has each family's pattern; that of Unknown answers nothing.
var byFamily = func() (all [Home + 1]pattern) {
	for _, p := range patterns {
		all[p.family] = p
	}
	return all
}()

// OfQueue gives the families that the leader of the queue answers.
func OfQueue(yield func(Family) bool) {
	for _, p := range byFamily {
		if p.queue && !yield(p.family) {
			return
		}
	}
}

// Literal is the first segment of the family's paths.
func (f Family) Literal() string { return byFamily[f].literal }

// Takes says whether the family answers a method. Functions get every method that HTTP knows or will know (WebDAV, PURGE, QUERY …),
// but CONNECT, which is for proxies, and TRACE, which would show a page its own cookies.
func (f Family) Takes(method string) bool {
	p := &byFamily[f]
	return slices.Contains(p.methods, method) || p.any && method != "CONNECT" && method != "TRACE"
}

// Methods lists what the family answers, without rarer methods of functions; nil for Unknown.
func (f Family) Methods() []string { return byFamily[f].methods }

// Operators says that only operators are answered.
func (f Family) Operators() bool { return byFamily[f].operator }

// NoPages says that pages of other origins have no business here: their browsers get no leave to read the answer.
func (f Family) NoPages() bool { return byFamily[f].operator || byFamily[f].private }

// Keyed says that callers who are not internal need a key, where the edge has keys.
func (f Family) Keyed() bool { return byFamily[f].keyed }

// Endpoint is the family's route as a template, such as `/function/{functionName}/{**functionPath}`; empty: it has no name of its own.
func (f Family) Endpoint() string { return byFamily[f].endpoint }

// OfFunction says that Name is a function to call, so its path rules decide who may.
func (f Family) OfFunction() bool { return byFamily[f].function }

// NamesFunction reports whether the family's routes concern only the function in Route.Name, where
// they have a name.
func (f Family) NamesFunction() bool {
	switch f {
	case WakeFunction, StatusFunction, Explain, Logs, Scale, Restart, Pause, DeadLetters, Activity, History, Savings:
		return true
	}
	return f.OfFunction()
}

// Parse reads a request target: origin form or absolute form, as it stood in the request line. A target that fits nothing
// gives Unknown.
func Parse(target string) Route {
	path, query, mark := strings.Cut(origin(target), "?")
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
		r.Family, r.Query, r.Mark, r.path = p.family, query, mark, path
		if p.family == NotBuilt {
			r.Name = p.literal
		}
		return r
	}
	return Route{}
}

// Own reads a request target of a host name that is a function's own: all of the path is the function's. Unknown as in Parse.
func Own(function, target string) Route {
	path, query, mark := strings.Cut(origin(target), "?")
	if !strings.HasPrefix(path, "/") {
		return Route{}
	}
	return Route{Family: Function, Name: function, Rest: path, Query: query, Mark: mark, Host: true}
}

// Prefix is what stands before Rest on the way the caller came: X-Forwarded-Prefix.
func (r Route) Prefix() string {
	if r.Host {
		return "/"
	}
	const start = "/function/"
	if end := len(start) + len(r.Name); len(r.path) >= end && r.path[:len(start)] == start && r.path[len(start):end] == r.Name {
		return r.path[:end] // which takes no memory
	}
	return start + r.Name
}

// match reads what is behind the literal: rest is without the separating slash.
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
		segment, behind, more := cutSegment(rest)
		name, err := segment, error(nil)
		if strings.IndexByte(segment, '%') >= 0 {
			name, err = url.PathUnescape(segment)
		}
		if err != nil || name == "" || strings.ContainsRune(name, 0) {
			return Route{}, false
		}
		names[i] = name
		rest = behind
		if more {
			rest = "/" + behind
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

// cutSegment splits at the first slash; more says that there was one.
func cutSegment(s string) (segment, behind string, more bool) { return strings.Cut(s, "/") }

// origin turns `http://host/path` into `/path`.
func origin(target string) string {
	if strings.HasPrefix(target, "/") {
		return target
	}
	_, behind, ok := strings.Cut(target, "://")
	if !ok {
		return target
	}
	i := strings.IndexAny(behind, "/?")
	switch {
	case i < 0:
		return "/"
	case behind[i] == '?':
		return "/" + behind[i:]
	}
	return behind[i:]
}
