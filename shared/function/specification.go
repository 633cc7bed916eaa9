// Package function parses a function's `SlimFaas/*` annotations into a [Specification]. It is the only parser
// for them, whether they come from pod templates, container labels or local manifests. It has no side
// effects.
//
// A problem is an annotation value that cannot be used; a warning is something suspicious that does not stop
// the function. Fields marked "(extension)" do not exist in SlimFaas for .NET.
package function

import "time"

// Specification holds every `SlimFaas/*` annotation of a function, with defaults applied. It is sent as JSON in the
// function table. Fields must therefore never be renamed, and their zero values must be harmless to older readers.
type Specification struct {
	// ReplicasMin is the replica count of an idle function, and ReplicasAtStart the lowest count of an active one.
	// At applies the schedule to both.
	ReplicasMin     int `json:"ReplicasMin"`
	ReplicasAtStart int `json:"ReplicasAtStart"`
	// ReplicasMinFrom names what sets ReplicasMin, if that is not SlimFaas/ReplicasMin.
	ReplicasMinFrom string `json:"ReplicasMinFrom,omitempty"`
	// TimeoutSecondBeforeSetReplicasMin is the idle time in seconds after which the function scales down to
	// ReplicasMin. Zero means immediately.
	TimeoutSecondBeforeSetReplicasMin int `json:"TimeoutSecondBeforeSetReplicasMin"`
	// NumberParallelRequest and NumberParallelRequestPerPod limit concurrent async attempts, in total and per
	// replica.
	NumberParallelRequest       int `json:"NumberParallelRequest"`
	NumberParallelRequestPerPod int `json:"NumberParallelRequestPerPod"`
	// NumberParallelRequestSync and NumberParallelRequestPerPodSync (extension) limit concurrent sync calls
	// across all edges. Zero means no limit.
	NumberParallelRequestSync       int `json:"NumberParallelRequestSync,omitempty"`
	NumberParallelRequestPerPodSync int `json:"NumberParallelRequestPerPodSync,omitempty"`
	// ReplicasStartAsSoonAsOneFunctionRetrieveARequest makes activity of any function count as activity of
	// this one.
	ReplicasStartAsSoonAsOneFunctionRetrieveARequest bool `json:"ReplicasStartAsSoonAsOneFunctionRetrieveARequest"`
	// HasUnclearRules means that DefaultVisibility is Private in place of an access rule that could not be read.
	HasUnclearRules bool `json:"HasUnclearRules,omitempty"`
	// DependsOn names the dependencies that must be ready before this function starts.
	DependsOn       []string       `json:"DependsOn,omitempty" ref:"SlimFaas/DependsOn"`
	SubscribeEvents []Subscription `json:"SubscribeEvents,omitempty"`
	// EventsWithoutPrefix (extension) names those of SubscribeEvents whose visibility is only DefaultVisibility.
	EventsWithoutPrefix []string `json:"EventsWithoutPrefix,omitempty"`
	// SubscribeStreams lists the streams whose messages the function receives, each of them once.
	SubscribeStreams []StreamSubscription `json:"SubscribeStreams,omitempty"`
	// StreamsWithoutPrefix (extension) names those of SubscribeStreams whose visibility is only DefaultVisibility.
	StreamsWithoutPrefix []string `json:"StreamsWithoutPrefix,omitempty"`
	// StreamsUnknown (extension) is true if SubscribeStreams may not be what the user meant, because a stream
	// annotation is invalid or misspelled, or a worker's record lists no streams. Only the scaler needs it.
	StreamsUnknown bool `json:"-"`
	// JoinsStreamsOnly (extension) is true for an external worker with subscriptions. It may join public streams,
	// but neither creates a stream nor changes its retention.
	JoinsStreamsOnly bool `json:"JoinsStreamsOnly,omitempty"`
	// DefaultVisibility applies to the paths that match no rule in PathsStartWithVisibility.
	DefaultVisibility        Visibility    `json:"DefaultVisibility"`
	PathsStartWithVisibility []PathRule    `json:"PathsStartWithVisibility,omitempty"`
	DefaultTrust             Trust         `json:"DefaultTrust"`
	Configuration            Configuration `json:"Configuration"`
	Schedule                 Schedule      `json:"Schedule"`
	// H2C is true if the replicas' port speaks HTTP/2 without TLS (HttpTransport.Protocol: H2c).
	H2C bool `json:"H2C,omitempty"`
	// RequiresTLS is true for HttpTransport.UseTls. Only the scaler needs it: it gives edges no port to call.
	RequiresTLS bool `json:"-"`
	// Scale configures autoscaling by load or metrics. It is nil if the annotation is absent.
	Scale *Scale `json:"Scale,omitempty"`
	// Health (extension) is the readiness probe. If it is nil, the orchestrator's own probes apply.
	Health *Health `json:"Health,omitempty"`
	// IdleCheck (extension) must pass before a replica is stopped. It is left out of the function table, because
	// only the scaler needs it and its headers may hold credentials.
	IdleCheck *IdleCheck `json:"-"`
	// ProbeEarly (extension) lets edges probe a starting replica instead of waiting for the orchestrator to
	// report it ready.
	ProbeEarly bool `json:"ProbeEarly"`
	// Port (extension) is the port that receives calls. If it is zero, the orchestrator chooses.
	Port int `json:"Port,omitempty"`
	// Hosts (extension) are lower-case host names whose requests are routed to the function, at the root
	// path.
	Hosts []string `json:"Hosts,omitempty"`
	// HostPaths (extension) are the entries of SlimFaas/Host that have a path. They are kept apart from Hosts,
	// whose entries route the whole host to the function.
	HostPaths []HostPath `json:"HostPaths,omitempty"`
	// AddedHost (extension) is the one of Hosts that `slimfaas up` has added, if any.
	AddedHost string `json:"AddedHost,omitempty"`
	// HasOwnHost (extension) is true if the owner has written SlimFaas/Host, even if none of its entries applies.
	HasOwnHost bool `json:"HasOwnHost,omitempty"`
	// Listen (extension) lists the edge ports that the function asks for, and TCPOptions (extension) configures
	// its TCP ports. Edges act on neither: they open the ports that the scaler grants in the function's record.
	Listen     []ListenPort `json:"Listen,omitempty"`
	TCPOptions []TCPOptions `json:"TCPOptions,omitempty"`
	// TCPOnly (extension) is true if Listen has only TCP ports and SlimFaas/Host is not set. Such a function has
	// no HTTP routes.
	TCPOnly bool `json:"TCPOnly,omitempty"`
	// OwnHosts (extension) are the host names under which the edge itself may be addressed for this
	// function's routes, and CorsAllowOrigin (extension) lists the origins that may call them from a browser.
	// With EDGE_STRICT_ORIGINS, they replace the edge's settings of the same names. Without it, OwnHosts is
	// ignored, and CorsAllowOrigin narrows the edge's setting.
	OwnHosts        []string `json:"OwnHosts,omitempty"`
	CorsAllowOrigin string   `json:"CorsAllowOrigin,omitempty"`
	// PreserveHost (extension) forwards the caller's Host header instead of the replica's address for
	// requests under /function/NAME. For requests to one of Hosts it is always forwarded.
	PreserveHost bool `json:"PreserveHost,omitempty"`
	// KeepPrefix (extension) forwards the full path, including /function/NAME.
	KeepPrefix bool `json:"KeepPrefix,omitempty"`
	// FixPaths (extension) prepends /function/NAME to the absolute paths in the function's redirects and
	// cookies.
	FixPaths bool `json:"FixPaths,omitempty"`
	// ForwardPrefer (extension) leaves the Prefer header of sync calls to the function. The edge then applies
	// neither wait nor respond-async.
	ForwardPrefer bool `json:"ForwardPrefer,omitempty"`
	// SyncTimeoutIsGiven records that SlimFaas/Configuration sets DefaultSync.HttpTimeout, even if to its default.
	// Use HasExplicitSyncTimeout to read it.
	SyncTimeoutIsGiven bool `json:"SyncTimeoutIsGiven,omitempty"`
	// SessionAffinity (extension) pins a caller to a replica. It is "cookie", "client" (by IP address),
	// "header:NAME", or empty for none.
	SessionAffinity string `json:"SessionAffinity,omitempty"`
	// StreamIdleTimeout (extension) is how long an idle stream keeps the function awake. Zero means
	// indefinitely.
	StreamIdleTimeout time.Duration `json:"StreamIdleTimeout,omitempty"`
	// CallerIdleTimeout (extension) is how long a caller may stall while sending a body or reading a
	// response. Zero selects the edge's setting, and NoTimeout disables the limit.
	CallerIdleTimeout time.Duration `json:"CallerIdleTimeout,omitempty"`
	// AsyncPaths (extension) are normalized path prefixes. Requests for them on one of Hosts become async
	// calls, except for GET, HEAD and OPTIONS.
	AsyncPaths []string `json:"AsyncPaths,omitempty"`
	// AsyncStatuses (extension) maps entries of AsyncPaths to the status that is returned instead of 202.
	// Requests that match AsyncExcept remain sync calls.
	AsyncStatuses map[string]int  `json:"AsyncStatuses,omitempty"`
	AsyncExcept   []RequestFilter `json:"AsyncExcept,omitempty"`
	// MaxBodySize (extension) is the largest body of a sync call in bytes. Zero selects the edge's limit.
	MaxBodySize int64 `json:"MaxBodySize,omitempty"`
	// MaxMessage (extension) is the largest message in bytes that all of the function's workers accept, or zero if it
	// has no workers.
	MaxMessage int64 `json:"MaxMessage,omitempty"`
	// RequireKey (extension) requires an API key from external callers. KeyHolders lists the names to which
	// the accepted keys were issued; if it is empty, any valid key is accepted.
	RequireKey bool     `json:"RequireKey,omitempty"`
	KeyHolders []string `json:"KeyHolders,omitempty"`
	// EventsWake (extension) lets an event wake the function if no replica is ready. The event is delivered
	// afterwards.
	EventsWake bool `json:"EventsWake,omitempty"`
	// WakeOnDeploy (extension) starts one replica of a sleeping function when its pod template changes.
	WakeOnDeploy bool `json:"WakeOnDeploy,omitempty"`
	// AllowVolumeDeletion (extension) lets SlimFaas scale down a StatefulSet whose volumes Kubernetes then deletes.
	AllowVolumeDeletion bool `json:"AllowVolumeDeletion,omitempty"`
	// Group (extension) is the exclusive group of which the function is a member, or nil.
	Group *Group `json:"Group,omitempty"`
	// WakeGroup (extension) names a set of functions in one namespace. Activity of one counts as activity of all.
	WakeGroup string `json:"WakeGroup,omitempty"`
	// WaitingPage (extension) serves browsers a self-refreshing page while the function wakes.
	WaitingPage bool `json:"WaitingPage,omitempty"`
	// NoWakePaths and NoWakeUserAgents (extension) select non-waking requests, which neither wake the
	// function nor keep it awake. NoWakePaths are normalized path prefixes ("" matches all), optionally
	// preceded by a request kind, as in "GET:mcp" or "WS:". NoWakeUserAgents are case-insensitive substrings
	// of the User-Agent header.
	NoWakePaths      []string `json:"NoWakePaths,omitempty"`
	NoWakeUserAgents []string `json:"NoWakeUserAgents,omitempty"`
	// NoWakeHeaders (extension) are the entries of SlimFaas/NoWakePaths that have the form header:NAME=VALUE.
	NoWakeHeaders []RequestFilter `json:"NoWakeHeaders,omitempty"`
	// NoWakeStatuses (extension) maps entries of NoWakeUserAgents to the status that they get while the
	// function is asleep and healthy.
	NoWakeStatuses map[string]int `json:"NoWakeStatuses,omitempty"`
	// NoWakePathStatuses (extension) does the same for NoWakePaths. An entry with a status matches whole segments.
	NoWakePathStatuses map[string]int `json:"NoWakePathStatuses,omitempty"`
	// ScheduledCalls (extension) are the valid entries of SlimFaas/Schedules.
	ScheduledCalls []ScheduledCall `json:"ScheduledCalls,omitempty"`
}

// RequestFilter matches requests by path prefix and by a query parameter or header field. Empty fields match
// anything.
type RequestFilter struct {
	Path   string `json:"Path,omitempty"`   // normalized with NormalizePath
	Query  string `json:"Query,omitempty"`  // name of a query parameter
	Header string `json:"Header,omitempty"` // name of a header field
	Value  string `json:"Value,omitempty"`  // required value of the parameter or field
}

// NoTimeout as the value of CallerIdleTimeout disables the timeout.
const NoTimeout time.Duration = -1

// Visibility determines who may call: everybody, or internal callers only. The values match SlimFaas for
// .NET.
type Visibility int

// Values of Visibility.
const (
	Public  Visibility = 0
	Private Visibility = 1
)

// Trust determines whether a function's replicas count as internal callers.
type Trust int

// Values of Trust.
const (
	Trusted   Trust = 0
	Untrusted Trust = 1
)

// Subscription subscribes a function to an event. Visibility restricts who may publish it. If a name occurs
// twice, the first subscription applies.
type Subscription struct {
	Name       string     `json:"Name"`
	Visibility Visibility `json:"Visibility"`
}

// PathRule gives paths that start with Path a visibility of their own. The first match wins.
type PathRule struct {
	Path       string     `json:"Path"`
	Visibility Visibility `json:"Visibility"`
}

// Configuration holds the timeouts and retries of sync calls, async calls and event deliveries
// (DefaultPublish). Durations are whole seconds, as users write them.
type Configuration struct {
	DefaultSync    SyncConfiguration  `json:"DefaultSync"`
	DefaultAsync   RetryConfiguration `json:"DefaultAsync"`
	DefaultPublish RetryConfiguration `json:"DefaultPublish"`
}

// SyncConfiguration configures sync calls, which are never retried after a byte was sent.
type SyncConfiguration struct {
	HttpTimeout int `json:"HttpTimeout"` // seconds to wait for the response header, and for a cold start
}

// RetryConfiguration configures the attempts of async calls and events. There are at most
// 1+len(TimeoutRetries) attempts.
type RetryConfiguration struct {
	HttpTimeout       int   `json:"HttpTimeout"`       // seconds per attempt
	TimeoutRetries    []int `json:"TimeoutRetries"`    // seconds to wait before each retry; empty disables retries
	HttpStatusRetries []int `json:"HttpStatusRetries"` // statuses that are retried
	// HttpStatusSuccess (extension) lists statuses besides 2xx that count as success.
	HttpStatusSuccess []int `json:"HttpStatusSuccess,omitempty"`
	// OwnTimeouts (extension) is true if the user set TimeoutRetries explicitly, and OwnStatuses (extension)
	// if the user set HttpStatusRetries. Otherwise those fields hold their defaults.
	OwnTimeouts bool `json:"OwnTimeouts,omitempty"`
	OwnStatuses bool `json:"OwnStatuses,omitempty"`
	// NoCallback (extension, async calls only) makes a 202 response complete any call. Users write it as
	// WaitForCallback: false.
	NoCallback bool `json:"NoCallback,omitempty"`
	// AlwaysCallback (extension, async calls only) makes a 202 response to any call mean that the result follows in a
	// callback. Users write it as WaitForCallback: true. Without either field, a 202 has that meaning for
	// /async-function and for streams, as in SlimFaas for .NET.
	AlwaysCallback bool `json:"AlwaysCallback,omitempty"`
	// RateLimit (extension, async calls and stream messages only) limits how often attempts start.
	RateLimit RateLimit `json:"RateLimit,omitempty"`
}

// Schedule wakes a function and changes its idle timeout and minimums by local time of day.
type Schedule struct {
	TimeZoneID string        `json:"TimeZoneID"`
	Default    ScheduleRules `json:"Default"`

	zone *time.Location // caches TimeZoneID's location; if nil, it is loaded on demand
}

// ScheduleRules are the daily rules of a Schedule, in its time zone.
type ScheduleRules struct {
	WakeUp           []string           `json:"WakeUp,omitempty"` // times of day ("HH:mm") at which to wake
	ScaleDownTimeout []ScaleDownTimeout `json:"ScaleDownTimeout,omitempty"`
	// Days (extension) lists the days on which the rules apply, from "Mon" to "Sun". Empty means every day.
	Days []string `json:"Days,omitempty"`
}

// ScaleDownTimeout sets the idle timeout to Value seconds from Time ("HH:mm") on.
type ScaleDownTimeout struct {
	Time  string `json:"Time"`
	Value int    `json:"Value"`
	// MinIdleReplicas and MinActiveReplicas replace ReplicasMin and ReplicasAtStart, unless they are nil.
	MinIdleReplicas   *int `json:"MinIdleReplicas,omitempty"`
	MinActiveReplicas *int `json:"MinActiveReplicas,omitempty"`
}

// Scale is the parsed SlimFaas/Scale annotation, which configures autoscaling by load or metrics.
type Scale struct {
	// ReplicaMax caps the replica count, and ScrapeIntervalMilliseconds is how often metrics are read. Each
	// is nil if the user did not set it.
	ReplicaMax                 *int `json:"ReplicaMax"`
	ScrapeIntervalMilliseconds *int `json:"ScrapeIntervalMilliseconds"`
	// ScaleFromZero lets triggers with a Source wake the function.
	ScaleFromZero bool      `json:"ScaleFromZero,omitempty"`
	Sources       []Source  `json:"Sources,omitempty"`
	Triggers      []Trigger `json:"Triggers"`
	Behavior      Behavior  `json:"Behavior"`
	// Target is the desired load per replica. If it is nil, the replica count does not follow the load.
	Target *Target `json:"Target,omitempty"`
	// Suggest selects a dry run: the replica count is computed and explained, but not applied.
	Suggest bool `json:"Suggest,omitempty"`
}

// Target is the highest desired load per replica. Zero values are unset.
type Target struct {
	Concurrency       float64 `json:"Concurrency,omitempty"` // average number of open calls and streams
	RequestsPerSecond float64 `json:"RequestsPerSecond,omitempty"`
	QueueSeconds      float64 `json:"QueueSeconds,omitempty"` // how long a runnable async call may wait
}

// Source is an endpoint with metrics that do not come from the function's replicas.
type Source struct {
	Name string `json:"Name"`
	URL  string `json:"URL"`
}

// Trigger is one PromQL query and its threshold.
type Trigger struct {
	// MetricType is "AverageValue" if Threshold applies per replica, and "Value" if it applies to the query's
	// result as it is, as in a Kubernetes HorizontalPodAutoscaler.
	MetricType string `json:"MetricType"`
	// MetricName names the trigger in explanations and metrics.
	MetricName string  `json:"MetricName"`
	Query      string  `json:"Query"`
	Threshold  float64 `json:"Threshold"`
	Source     string  `json:"Source,omitempty"` // Name of a Source; empty: the function's own metrics
}

// Behavior limits how fast a function grows and shrinks.
type Behavior struct {
	ScaleUp   ScaleDirection `json:"ScaleUp"`
	ScaleDown ScaleDirection `json:"ScaleDown"`
}

// ScaleDirection limits either scaling up or scaling down, like the scaling rules of a Kubernetes
// HorizontalPodAutoscaler.
type ScaleDirection struct {
	// StabilizationWindowSeconds is how long earlier recommendations are taken into account, to prevent
	// flapping.
	StabilizationWindowSeconds int      `json:"StabilizationWindowSeconds"`
	Policies                   []Policy `json:"Policies"`
	// SelectPolicy is Max, Min or Disabled. If it is empty, scaling up uses the policy that allows the
	// largest change, and scaling down the one that allows the smallest.
	SelectPolicy string `json:"SelectPolicy,omitempty"`
	// Tolerance is the relative deviation from the target that causes no scaling; 0.1 means 10 %.
	Tolerance float64 `json:"Tolerance,omitempty"`
}

// Policy limits how much the replica count may change within a period.
type Policy struct {
	Type          string `json:"Type"` // the unit of Value: "Percent" or "Pods" (replicas)
	Value         int    `json:"Value"`
	PeriodSeconds int    `json:"PeriodSeconds"`
}
