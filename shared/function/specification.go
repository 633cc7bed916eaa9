// Package function turns `SlimFaas/*` annotations into a specification. It is the one parser for every source: pod
// templates, container labels, local manifests. Pure: values in, values out.
package function

import "time"

// Specification is what a function asks of SlimFaas: every `SlimFaas/*` annotation with its default applied. It travels
// as JSON in table records, so a field keeps its name for ever and its zero value must be harmless to an older reader.
type Specification struct {
	ReplicasMin     int `json:"ReplicasMin"`
	ReplicasAtStart int `json:"ReplicasAtStart"`
	// TimeoutSecondBeforeSetReplicasMin is the idle time, in seconds, after which the function goes to ReplicasMin. 0: at once.
	TimeoutSecondBeforeSetReplicasMin int `json:"TimeoutSecondBeforeSetReplicasMin"`
	// NumberParallelRequest and NumberParallelRequestPerPod cap async tries at one time, over the function and per replica.
	NumberParallelRequest       int `json:"NumberParallelRequest"`
	NumberParallelRequestPerPod int `json:"NumberParallelRequestPerPod"`
	// NumberParallelRequestSync and NumberParallelRequestPerPodSync (ours) cap sync calls at one time, over all edges. 0: no cap.
	NumberParallelRequestSync       int `json:"NumberParallelRequestSync,omitempty"`
	NumberParallelRequestPerPodSync int `json:"NumberParallelRequestPerPodSync,omitempty"`
	// ReplicasStartAsSoonAsOneFunctionRetrieveARequest: any function's activity is this one's too.
	ReplicasStartAsSoonAsOneFunctionRetrieveARequest bool           `json:"ReplicasStartAsSoonAsOneFunctionRetrieveARequest"`
	DependsOn                                        []string       `json:"DependsOn,omitempty"`
	SubscribeEvents                                  []Subscription `json:"SubscribeEvents,omitempty"`
	DefaultVisibility                                Visibility     `json:"DefaultVisibility"`
	PathsStartWithVisibility                         []PathRule     `json:"PathsStartWithVisibility,omitempty"`
	DefaultTrust                                     Trust          `json:"DefaultTrust"`
	Configuration                                    Configuration  `json:"Configuration"`
	Schedule                                         Schedule       `json:"Schedule"`
	// Scale is nil without the annotation.
	Scale *Scale `json:"Scale,omitempty"`
	// Health (ours) is how a replica is asked whether it is ready. Nil: as the orchestrator's own probes say.
	Health *Health `json:"Health,omitempty"`
	// ProbeEarly (ours): edges may probe a starting replica themselves instead of waiting for the orchestrator's word.
	ProbeEarly bool `json:"ProbeEarly"`
	// Port (ours) is where calls go; 0: the orchestrator's rule decides.
	Port int `json:"Port,omitempty"`
	// Hosts (ours): requests for these host names are for the function, whose root is theirs. Lower case.
	Hosts []string `json:"Hosts,omitempty"`
	// OwnHosts and CorsAllowOrigin (ours) replace the edge's settings of the same names for this function's routes.
	// Only an edge with EDGE_STRICT_ORIGINS reads them.
	OwnHosts        []string `json:"OwnHosts,omitempty"`
	CorsAllowOrigin string   `json:"CorsAllowOrigin,omitempty"`
	// PreserveHost (ours): the function sees the caller's Host under /function/NAME too, and not its replica's address.
	PreserveHost bool `json:"PreserveHost,omitempty"`
	// KeepPrefix (ours): the function is sent whole paths, /function/NAME included.
	KeepPrefix bool `json:"KeepPrefix,omitempty"`
	// FixPaths (ours): redirects and cookies of the function, which name paths from its own root, get /function/NAME before them.
	FixPaths bool `json:"FixPaths,omitempty"`
	// SessionAffinity (ours) keeps a caller with its replica: cookie, client, or header: and a header's name. Empty: it is not kept.
	SessionAffinity string `json:"SessionAffinity,omitempty"`
	// StreamIdleTimeout (ours) is after how long a stream in which nothing moves no longer keeps the function awake. 0: never.
	StreamIdleTimeout time.Duration `json:"StreamIdleTimeout,omitempty"`
	// CallerIdleTimeout (ours) is how long a caller may pause while it sends a body or takes an answer. 0: as the
	// edge says; Never.
	CallerIdleTimeout time.Duration `json:"CallerIdleTimeout,omitempty"`
	// AsyncPaths (ours): by a host name of the function's own, requests for these starts of paths (as NormalizePath leaves them)
	// are async calls, but for GET, HEAD and OPTIONS.
	AsyncPaths []string `json:"AsyncPaths,omitempty"`
	// AsyncStatuses (ours) are what callers of some AsyncPaths read in place of 202. AsyncExcept are requests for
	// AsyncPaths that stay calls.
	AsyncStatuses map[string]int  `json:"AsyncStatuses,omitempty"`
	AsyncExcept   []RequestFilter `json:"AsyncExcept,omitempty"`
	// MaxBodySize (ours) is the largest body of a sync call in bytes. 0: the edge's own limit.
	MaxBodySize int64 `json:"MaxBodySize,omitempty"`
	// MaxMessage (ours) is the largest message that all workers of the function take, in bytes. 0: it has no workers.
	MaxMessage int64 `json:"MaxMessage,omitempty"`
	// RequireKey (ours): callers that are not internal need a key; KeyHolders are the names of those whose keys do, none: any key.
	RequireKey bool     `json:"RequireKey,omitempty"`
	KeyHolders []string `json:"KeyHolders,omitempty"`
	// EventsWake (ours): an event wakes the function where no replica is ready, and is then delivered.
	EventsWake bool `json:"EventsWake,omitempty"`
	// WakeOnDeploy (ours): a changed pod template starts one replica of the sleeping function.
	WakeOnDeploy bool `json:"WakeOnDeploy,omitempty"`
	// AllowVolumeDeletion (ours) lets SlimFaas scale down a StatefulSet whose volumes Kubernetes then deletes.
	AllowVolumeDeletion bool `json:"AllowVolumeDeletion,omitempty"`
	// WaitingPage (ours): a browser that asks for a page of a function that sleeps gets one that loads again by itself.
	WaitingPage bool `json:"WaitingPage,omitempty"`
	// NoWakePaths and NoWakeUserAgents (ours) are what neither wakes the function nor keeps it awake: starts of paths, as
	// NormalizePath leaves them (empty: every path), some with a kind of requests before them (GET:mcp, WS:), and parts of User-Agent headers, in any case.
	NoWakePaths      []string `json:"NoWakePaths,omitempty"`
	NoWakeUserAgents []string `json:"NoWakeUserAgents,omitempty"`
	// NoWakeStatuses (ours) are what some NoWakeUserAgents read while the function sleeps and is well.
	NoWakeStatuses map[string]int `json:"NoWakeStatuses,omitempty"`
}

// RequestFilter picks requests: by the start of their path, and by a parameter of the query or a header field. What
// is empty fits all.
type RequestFilter struct {
	Path   string `json:"Path,omitempty"`   // as NormalizePath leaves it
	Query  string `json:"Query,omitempty"`  // name of a parameter
	Header string `json:"Header,omitempty"` // name of a field
	Value  string `json:"Value,omitempty"`  // of that parameter or field; empty: any
}

// Never is a time that does not end.
const Never time.Duration = -1

// Visibility says who may call: everybody, or internal callers only. The numbers are upstream's.
type Visibility int

// Values of Visibility.
const (
	Public  Visibility = 0
	Private Visibility = 1
)

// Trust says whether a function's replicas count as internal callers.
type Trust int

// Values of Trust.
const (
	Trusted   Trust = 0
	Untrusted Trust = 1
)

// Subscription to an event; Visibility is about the publisher. The first of a name decides.
type Subscription struct {
	Name       string     `json:"Name"`
	Visibility Visibility `json:"Visibility"`
}

// PathRule gives paths that start with Path a visibility of their own. The first match wins.
type PathRule struct {
	Path       string     `json:"Path"`
	Visibility Visibility `json:"Visibility"`
}

// Configuration holds timeouts and retries; durations are whole seconds, as users write them.
type Configuration struct {
	DefaultSync    SyncConfiguration  `json:"DefaultSync"`
	DefaultAsync   RetryConfiguration `json:"DefaultAsync"`
	DefaultPublish RetryConfiguration `json:"DefaultPublish"`
}

// SyncConfiguration of sync calls, which are never retried after a byte was sent.
type SyncConfiguration struct {
	HttpTimeout int `json:"HttpTimeout"` // seconds until response headers, and for the wait of a cold call
}

// RetryConfiguration of async calls and events. MaxTries = 1 + len(TimeoutRetries).
type RetryConfiguration struct {
	HttpTimeout       int   `json:"HttpTimeout"`       // seconds for one try
	TimeoutRetries    []int `json:"TimeoutRetries"`    // seconds to wait before the 2nd, 3rd, … try; empty: a single try
	HttpStatusRetries []int `json:"HttpStatusRetries"` // statuses that are tried again
	// HttpStatusSuccess (ours) are statuses beyond 2xx which say that the work was done.
	HttpStatusSuccess []int `json:"HttpStatusSuccess,omitempty"`
	// OwnTimeouts and OwnStatuses (ours) say that TimeoutRetries and HttpStatusRetries are the user's own words, and no
	// defaults.
	OwnTimeouts bool `json:"OwnTimeouts,omitempty"`
	OwnStatuses bool `json:"OwnStatuses,omitempty"`
	// NoCallback (ours, async calls only): a 202 of the function ends the call. Otherwise a 202 means that a callback will end it.
	// Users write it as WaitForCallback: false.
	NoCallback bool `json:"NoCallback,omitempty"`
}

// Schedule wakes a function and changes its idle timeout by local time of day.
type Schedule struct {
	TimeZoneID string        `json:"TimeZoneID"`
	Default    ScheduleRules `json:"Default"`

	zone *time.Location // of TimeZoneID, loaded once; nil: load when asked
}

// ScheduleRules of one zone.
type ScheduleRules struct {
	WakeUp           []string           `json:"WakeUp,omitempty"` // "HH:mm"
	ScaleDownTimeout []ScaleDownTimeout `json:"ScaleDownTimeout,omitempty"`
}

// ScaleDownTimeout says that from Time ("HH:mm") on, the idle timeout is Value seconds.
type ScaleDownTimeout struct {
	Time  string `json:"Time"`
	Value int    `json:"Value"`
}

// Scale is the metric autoscaling annotation.
type Scale struct {
	ReplicaMax                 *int `json:"ReplicaMax"`
	ScrapeIntervalMilliseconds *int `json:"ScrapeIntervalMilliseconds"`
	// ScaleFromZero lets triggers with a Source wake the function.
	ScaleFromZero bool      `json:"ScaleFromZero,omitempty"`
	Sources       []Source  `json:"Sources,omitempty"`
	Triggers      []Trigger `json:"Triggers"`
	Behavior      Behavior  `json:"Behavior"`
	// Target is what one replica should have to do; nil: the number of replicas does not follow the calls.
	Target *Target `json:"Target,omitempty"`
	// Suggest says that the number is decided and explained, and nothing is changed.
	Suggest bool `json:"Suggest,omitempty"`
}

// Target is what one replica should have to do at most. A value of 0 is not given.
type Target struct {
	Concurrency       float64 `json:"Concurrency,omitempty"` // calls and streams open at one time, on average
	RequestsPerSecond float64 `json:"RequestsPerSecond,omitempty"`
	QueueSeconds      float64 `json:"QueueSeconds,omitempty"` // how long a queued call that is due may wait
}

// Source is an endpoint with metrics that do not come from the function's replicas.
type Source struct {
	Name string `json:"Name"`
	URL  string `json:"URL"`
}

// Trigger is one PromQL query and its threshold.
type Trigger struct {
	MetricType string  `json:"MetricType"` // AverageValue or Value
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

// ScaleDirection is one half of Behavior.
type ScaleDirection struct {
	StabilizationWindowSeconds int      `json:"StabilizationWindowSeconds"`
	Policies                   []Policy `json:"Policies"`
	// SelectPolicy is Max, Min or Disabled. Empty: up the largest change of all policies counts, down the smallest.
	SelectPolicy string `json:"SelectPolicy,omitempty"`
	// Tolerance is how far from its target a value may be without a change; 0.1 is a tenth.
	Tolerance float64 `json:"Tolerance,omitempty"`
}

// Policy bounds one change.
type Policy struct {
	Type          string `json:"Type"` // Percent or Pods
	Value         int    `json:"Value"`
	PeriodSeconds int    `json:"PeriodSeconds"`
}
