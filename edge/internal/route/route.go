// Package route parses a request target into a route family and its parameters. A family is a group of paths
// that share a handler and access rules.
//
// The package works on the raw target, so that the path after a function's name reaches the function byte for
// byte. The mux of net/http would redirect double slashes and dot segments. The package does no I/O.
package route

import (
	"net/url"
	pathpkg "path"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

// Family identifies a group of routes that share a handler.
type Family uint8

// The route families. Most are named after their path: Savings is /savings, for example, and Home is /. A
// plural name lists or addresses all items, and its singular addresses one. See patterns for the exact paths.
// A request of the family Unknown gets 404.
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
	AsyncRetry
	Explain
	Scale
	Restart
	Pause
	KeepAwake
	Cluster
	DeadLetters
	AllDeadLetters
	WorkerNames
	WorkerName // delete one of the function names that workers have registered
	Hosts      // the host names that are reserved for functions
	Host       // release one of them
	Namespaces // what each Kubernetes namespace has stored
	Namespace  // erase that of one
	ShortName  // release the short name of a Compose service
	Activity   // a function's recent async attempts and event deliveries
	History    // statistics over time
	Savings    // what scaling to zero has saved
	Health
	Ready
	Metrics
	Job             // list or submit the runs of a job
	JobRun          // read or cancel one run
	JobSchedules    // list or add the schedules of a job
	JobSchedule     // delete one schedule
	JobsStatus      // list all jobs
	JobLogs         // the output of one run
	JobCancel       // cancels one run
	Logs            // the output of a function
	ExplainJob      // why a job's runs are waiting; Name is "job", and Params[0] the job's name
	DashboardStream // the dashboard's event stream
	Debug           // the metrics that scaling triggers read; Subpath selects the operation
	DashboardFile   // the dashboard's static files; Subpath is the file name
	Worker          // the WebSocket endpoint for workers
	DataUsage       // usage of the data store
	Sets            // /data/sets, a key-value store: list or create values
	Set             // one value of /data/sets
	Counter         // increment or decrement a value; Params[0] is the operation
	Hashsets
	Hashset
	Files
	File
	PublishStream
	Streams
	Stream   // Subpath selects the operation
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
	// Subpath is the raw path after the name, with a leading slash. It is the path that the function receives.
	Subpath string
	// Query is the raw query without the question mark. HasQuery is true if the target had one, even with an
	// empty query.
	Query    string
	HasQuery bool
	// RoutedByHost is true if the request was routed by a function's own host name (SlimFaas/Host).
	RoutedByHost bool

	sentName string // the name in rawPath, once Name has been replaced
	rawPath  string // the whole path as sent, still percent-encoded
}

// QueueFamilies iterates over the families that the queue's leader serves.
func QueueFamilies(yield func(Family) bool) {
	for _, p := range patternByFamily {
		if p.servedByQueue && !yield(p.family) {
			return
		}
	}
}

// FirstSegment is the first segment of the family's paths.
func (f Family) FirstSegment() string { return patternByFamily[f].literal }

// AllowsMethod reports whether the family accepts a method. Routes that call a function accept every method,
// including WebDAV, PURGE and QUERY. The exceptions are CONNECT, which is for proxies, and TRACE, which would
// reveal cookies to scripts.
func (f Family) AllowsMethod(method string) bool {
	p := &patternByFamily[f]
	return slices.Contains(p.methods, method) || (p.anyOtherMethod && method != "CONNECT" && method != "TRACE")
}

// Methods returns the methods for an Allow header, which omit the uncommon ones that functions accept. It
// returns nil for Unknown.
func (f Family) Methods() []string { return patternByFamily[f].methods }

// IsOperatorOnly reports whether only operators may use the family.
func (f Family) IsOperatorOnly() bool { return patternByFamily[f].action == access.Operate }

// ForbidsCrossOrigin reports whether the family's responses must never have CORS headers.
func (f Family) ForbidsCrossOrigin() bool {
	return f.IsOperatorOnly() || patternByFamily[f].noCORS
}

// IsData reports whether the family's routes use the data store.
func (f Family) IsData() bool { return patternByFamily[f].action == access.UseData }

// IsStream reports whether the family's routes publish to streams or administer them.
func (f Family) IsStream() bool { return f == PublishStream || f == Streams || f == Stream }

// Action returns what a request with the given method asks to do.
func (r *Route) Action(method string) access.Action {
	action := patternByFamily[r.Family].action
	switch {
	case method != "POST":
	case action == access.ManageRuns && r.Family != JobCancel:
		return access.StartRuns
	case r.Family == Stream && (r.Subpath == "/" || r.Subpath == "//"):
		return access.Publish
	}
	return action
}

// PathTemplate returns the family's path template for metrics, such as /function/{functionName}/{**functionPath}.
// It is empty for monitoring and unimplemented routes.
func (f Family) PathTemplate() string { return patternByFamily[f].metricsLabel }

// CallsFunction reports whether the family's routes call the function in Route.Name. Access then depends on
// whether that function declares the requested path public or private.
func (f Family) CallsFunction() bool { return patternByFamily[f].action == access.Call }

// NamesFunction reports whether a non-empty Route.Name in this family is the name of a function, and the
// request concerns only that function.
func (f Family) NamesFunction() bool {
	switch f {
	case AsyncCallback, WakeFunction, StatusFunction, Explain, Logs, Scale, Restart, Pause, DeadLetters, Activity,
		History, Savings:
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
	literal, remainingPath, _ := cutSegment(path[1:])
	for i := range patterns {
		p := &patterns[i]
		if !strings.EqualFold(literal, p.literal) {
			continue
		}
		r, ok := p.match(path, remainingPath)
		if !ok {
			continue
		}
		if p.action != access.Call && resolvesToCall(path) {
			return Route{}
		}
		r.Family = p.family
		r.Query = query
		r.HasQuery = hasQuery
		r.rawPath = path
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
	return Route{Family: Function, Name: function, Subpath: path, Query: query, HasQuery: hasQuery, RoutedByHost: true}
}

// PathOf returns the raw path of a request target, without the query.
func PathOf(target string) string {
	path, _, _ := strings.Cut(toOriginForm(target), "?")
	return path
}

// ForwardedPrefix returns the part of the caller's path that precedes Subpath, for X-Forwarded-Prefix.
func (r Route) ForwardedPrefix() string {
	if r.RoutedByHost {
		return "/"
	}
	r.Name = r.SentName()
	const functionPrefix = "/function/"
	if end := len(functionPrefix) + len(r.Name); len(r.rawPath) >= end &&
		r.rawPath[:len(functionPrefix)] == functionPrefix &&
		r.rawPath[len(functionPrefix):end] == r.Name {
		return r.rawPath[:end] // avoids an allocation
	}
	return functionPrefix + r.Name
}

// match matches a path whose first segment equals p.literal. remainingPath is the path after that segment and
// its slash.
func (p *pattern) match(path, remainingPath string) (Route, bool) {
	if p.noTrailingSlash {
		return Route{}, len(path) == len(p.literal)+1
	}
	if p.second != "" {
		var second string
		second, remainingPath, _ = cutSegment(remainingPath)
		if !strings.EqualFold(second, p.second) {
			return Route{}, false
		}
	}
	var paramValues [3]string
	for i := range p.params {
		segment, after, hasSlash := cutSegment(remainingPath)
		name, err := segment, error(nil)
		if strings.IndexByte(segment, '%') >= 0 {
			name, err = url.PathUnescape(segment)
		}
		if err != nil || name == "" || strings.ContainsRune(name, 0) {
			return Route{}, false
		}
		paramValues[i] = name
		remainingPath = after
		if hasSlash {
			remainingPath = "/" + after
		}
		if i+1 < p.params || p.suffix != "" {
			remainingPath = strings.TrimPrefix(remainingPath, "/")
		}
	}
	var r Route
	if p.suffix != "" {
		var segment string
		segment, remainingPath, _ = cutSegment(remainingPath)
		if !strings.EqualFold(segment, p.suffix) {
			return Route{}, false
		}
	}
	r.Name = paramValues[0]
	if p.params > 1 {
		r.Params = slices.Clone(paramValues[1:p.params])
	}
	if p.tail {
		r.Subpath = remainingPath
		if remainingPath == "" {
			r.Subpath = "/"
		}
		return r, true
	}
	return r, remainingPath == "" || remainingPath == "/"
}

// resolvesToCall reports whether rawPath is that of a function call once its dot segments are resolved. nginx applies
// its rules to the resolved path but forwards the raw one, so /publish-event/a/../../function/b passes a rule that
// admits only /function/.
func resolvesToCall(rawPath string) bool {
	rawPath, _, _ = strings.Cut(rawPath, "#") // nginx resolves nothing after it
	if decoded, err := url.PathUnescape(rawPath); err == nil {
		rawPath = decoded
	}
	if !strings.Contains(rawPath, "/..") {
		return false
	}
	first, _, _ := cutSegment(pathpkg.Clean(rawPath)[1:])
	return strings.EqualFold(first, Function.FirstSegment()) || strings.EqualFold(first, AsyncFunction.FirstSegment())
}

// cutSegment splits s at the first slash.
func cutSegment(s string) (segment, after string, hasSlash bool) { return strings.Cut(s, "/") }

// toOriginForm turns `http://host/path` into `/path`.
func toOriginForm(target string) string {
	if strings.HasPrefix(target, "/") {
		return target
	}
	scheme, after, ok := strings.Cut(target, "://")
	if !ok || strings.ContainsAny(scheme, "/?") {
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
