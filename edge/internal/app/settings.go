package app

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/timescale"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// settingsPrefix is the prefix of the edge's environment variables, for use in error messages.
const settingsPrefix = "EDGE_"

// Listen holds the settings of the listeners and their connection limits.
type Listen struct {
	PublicAddress    string   `env:"PUBLIC_ADDRESS" envDefault:":5000" doc:"Listen address for public HTTP traffic (HTTP/1.1, and HTTP/2 with prior knowledge)."`
	InternalAddress  string   `env:"INTERNAL_ADDRESS" envDefault:":5001" doc:"Listen address for internal HTTP traffic. It serves the public routes, the dashboard, and operator routes such as /explain, /scale and /dead-letters. Callers are still authorized."`
	WebSocketAddress string   `env:"WEBSOCKET_ADDRESS" envDefault:":5003" doc:"Listen address for WebSocket workers. Set it to none to disable this listener."`
	AdminAddress     string   `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Listen address for /metrics, /health and /ready."`
	FunctionPorts    []string `env:"LISTEN_PORTS" doc:"Ports and port ranges that functions may claim with SlimFaas/Listen, such as 20000-20999,5432. They are opened on the host of EDGE_PUBLIC_ADDRESS, without TLS. If empty, no function gets a port."`
	ProjectsFile     string   `env:"PROJECTS_FILE" doc:"File with the loopback ports on which the names of local projects are translated. slimfaas up writes the file and sets this variable."`
	StackPort        int      `env:"STACK_PORT" doc:"Loopback port that serves what the public port serves, and whose callers are internal. A local stack sets it, and gives it to its programs as SLIMFAAS_URL."`
	StackDir         string   `env:"STACK_DIR" doc:"State directory of the local stack, whose supervisor tells the edge which processes are functions and job runs. A local stack sets it."`
	// PublishedPorts maps host ports to listener ports, so that the dashboard can show URLs that work from
	// the host.
	PublishedPorts         []string      `env:"PUBLISHED_PORTS" doc:"Host ports that the listeners are published on, in docker run -p syntax, such as 30021:5000,30031:5001. Used only for dashboard links and the commands it shows; it opens no port and grants no access. The local stack and the provided containers set it."`
	TLSCertFile            string        `env:"TLS_CERT_FILE" doc:"PEM certificate chain for the public port. With EDGE_TLS_KEY_FILE, that port serves only TLS (1.2 and 1.3, HTTP/1.1 and HTTP/2). Both files are reloaded when they change. Empty disables TLS."`
	TLSKeyFile             string        `env:"TLS_KEY_FILE" doc:"PEM private key for the certificate in EDGE_TLS_CERT_FILE."`
	MaxConnections         int           `env:"MAX_CONNECTIONS" envDefault:"10000" doc:"Maximum open connections on the public port and the HTTP ports of functions, not counting upgraded ones (EDGE_MAX_UPGRADED). At the limit, a new connection replaces one that has sent no request, or else the one idle for longest, or is closed if there is neither. 0 means no limit."`
	MaxPercentPerCaller    int           `env:"CALLER_PERCENT" envDefault:"50" doc:"Percentage of the edge's limits on connections, upgraded connections, waiting requests and buffered bodies that one external caller may use. Callers are identified by API key name, or else by client IP address (a /64 for IPv6). 100 disables the per-caller limit."`
	MaxUpgradedConns       int           `env:"MAX_UPGRADED" envDefault:"5000" doc:"Maximum open upgraded connections, such as WebSockets, plus connections to the TCP ports of functions. Further upgrades get 503, and further TCP connections are closed."`
	MaxLongPolls           int           `env:"MAX_POLLS" envDefault:"2000" doc:"Maximum long-polling requests (?wait=) for async calls or data. Further requests get an immediate response. Also limits the clients of /status-functions-stream."`
	FastPath               bool          `env:"FAST_LANE" envDefault:"true" doc:"Serve simple HTTP/1.1 requests on the public port through a fast path that bypasses Go's HTTP server. Affects only performance."`
	EventLoop              bool          `env:"EVENT_LOOP" envDefault:"true" doc:"On Linux, proxy the fast path's sync calls to running replicas on an event loop instead of one goroutine per connection. Affects only performance; turn it off to rule it out when troubleshooting."`
	IdleTimeout            time.Duration `env:"IDLE_TIMEOUT" envDefault:"300s" alias:"Kestrel__Limits__KeepAliveTimeout" doc:"How long an idle keep-alive connection from a caller stays open. A load balancer in front needs a shorter idle timeout (60s on AWS), or requests can be lost."`
	MaxConnectionAge       time.Duration `env:"MAX_CONNECTION_AGE" envDefault:"0s" doc:"Age after which a caller's HTTP/1.1 connection gets Connection: close with its next response, so that new edges receive load. Each connection uses a random 50 to 100 % of it. NTLM and Negotiate connections are exempt. 0 means no limit. The Kubernetes manifests set 60s."`
	MaxConnectionAgeHTTP2  time.Duration `env:"MAX_CONNECTION_AGE_HTTP2" envDefault:"0s" doc:"Like EDGE_MAX_CONNECTION_AGE for HTTP/2 connections, which get GOAWAY. Open streams continue, but requests on their way are refused, so set it only if all clients retry those, as gRPC clients do."`
	MaxHeaderBytes         int           `env:"MAX_HEADER_BYTES" envDefault:"32768" alias:"Kestrel__Limits__MaxRequestHeadersTotalSize" within:"1024,65536" doc:"Maximum total size of a request's header names and values, in bytes, up to 65536 (which Kerberos tokens may need). Larger requests get 431."`
	MaxURIBytes            int           `env:"MAX_URI_BYTES" envDefault:"16384" alias:"Kestrel__Limits__MaxRequestLineSize" within:"1024,49152" doc:"Maximum size of a request's path and query, in bytes, up to 49152. Larger requests get 414."`
	OperatorRoutesOnPublic bool          `env:"INTERNAL_ON_PUBLIC" envDefault:"false" doc:"Also serve the operator routes on the public port, to callers with an operator key and to loopback callers (if EDGE_INTERNAL_CIDRS includes loopback)."`
	EnableDashboard        bool          `env:"FRONT" envDefault:"true" alias:"SlimFaas__EnableFront" doc:"Serve the dashboard (docs/operations/dashboard.md) at / on the internal port."`
	EnablePprof            bool          `env:"PROFILE" doc:"Serve /debug/pprof/ on the admin address."`
	PublicMetrics          bool          `env:"PUBLIC_METRICS" envDefault:"true" doc:"Also serve /metrics on the internal port, and to internal callers on the public one."`
}

// QueueLinks holds the settings for connecting to the queue nodes and the bus.
type QueueLinks struct {
	QueueAPIURLs []string `env:"QUEUE_API,required,notEmpty" doc:"Comma-separated API URLs of the queue nodes (http://host:port). If EDGE_SECRETS_DIR contains certificates, TLS is used regardless of the scheme."`
	BusURLs      []string `env:"BUS_URLS,required,notEmpty" doc:"Comma-separated message bus URLs of the queue nodes (nats://host:port). If EDGE_SECRETS_DIR contains certificates, TLS is used regardless of the scheme."`
	SecretsDir   string   `env:"SECRETS_DIR" doc:"Directory with the edge's credentials: bus-edge.seed and token-edge, plus ca.crt, tls.crt and tls.key for internal TLS (docs/operations/security.md). 'scaler certs init --dir DIR' creates it as DIR/edge. The queue rejects an edge without credentials."`
	Insecure     bool     `env:"INSECURE" envDefault:"false" doc:"Allow unencrypted connections to queue nodes on other machines."`
}

// Access holds the settings for authenticating and authorizing callers.
type Access struct {
	TrustedProxies   []trustedproxy.Entry `env:"TRUSTED_PROXIES" alias:"SlimFaas__TrustedProxies" doc:"Comma-separated IP addresses, CIDR ranges and DNS names of proxies whose X-Forwarded-* headers are trusted. A name, such as that of a Compose service or a headless Service, is resolved every second. If empty, no proxy is trusted."`
	InternalCIDRs    []netip.Prefix       `env:"INTERNAL_CIDRS" doc:"Comma-separated IP addresses and CIDR ranges whose callers are internal, like the replicas of trusted functions. For operator access, use EDGE_OPERATOR_CIDRS. On a local stack, 127.0.0.0/8,::1/128 makes every program of the machine an operator on the public port, including proxies and tunnels."`
	OperatorCIDRs    []string             `env:"OPERATOR_CIDRS" doc:"Comma-separated IP addresses and CIDR ranges whose callers are operators on the internal port, in addition to 127.0.0.1 and ::1. The keyword gateway means the default gateway, which is how a container sees its host."`
	OperatorKeysFile string               `env:"OPERATOR_KEYS_FILE" doc:"File with operator API keys, in the format of EDGE_API_KEYS_FILE. An operator key grants access to the operator routes of the internal port from any address."`
	// OwnHosts are additional host names of the edge itself, as opposed to those of functions.
	OwnHosts         []string `env:"OWN_HOSTS" doc:"Comma-separated host names of this edge, in addition to IP addresses, single-label names, localhost and cluster-internal names. Callers on loopback or in EDGE_INTERNAL_CIDRS get their permissions only when they use one of these names. No function can claim them with SlimFaas/Host."`
	NonBrowserAgents []string `env:"PROGRAM_USER_AGENTS" doc:"Comma-separated, case-insensitive User-Agent substrings that identify internal programs whose User-Agent starts with Mozilla/. Otherwise such programs are treated as browsers, which are never internal callers."`
	KeysFile         string   `env:"API_KEYS_FILE" doc:"File with callers' API keys (docs/operations/security.md), reloaded when it changes. If set, external callers need a key to wake functions, publish events, start jobs and use data. A function with SlimFaas/RequireKey always requires a key."`
	// MaxKeylessDelay is the longest delay that an external caller without an API key may request for an
	// async call.
	MaxKeylessDelay time.Duration `env:"KEYLESS_MAX_DELAY" envDefault:"1h" doc:"Longest SlimFaas-Delay allowed for external callers without an API key, when EDGE_API_KEYS_FILE is set. 0 applies the general limit of 30 days."`
	CorsAllowOrigin string        `env:"CORS_ALLOW_ORIGIN" alias:"SlimFaas__CorsAllowOrigin" doc:"Origins allowed to make cross-origin (CORS) requests: *, none or a comma-separated list. If empty, only pages on localhost are allowed, and none on public data, functions' ports and routed Services."`
	CorsByDefault   bool          `env:"CORS_BY_DEFAULT" envDefault:"true" doc:"Allow pages on localhost where neither EDGE_CORS_ALLOW_ORIGIN nor a function's SlimFaas/CorsAllowOrigin is set. With false, applications handle CORS themselves, as they do without SlimFaas."`
	StrictOrigins   bool          `env:"STRICT_ORIGINS" envDefault:"false" doc:"Reject unknown host names and add no CORS headers by default. Each function's SlimFaas/OwnHosts and SlimFaas/CorsAllowOrigin then replace EDGE_OWN_HOSTS and EDGE_CORS_ALLOW_ORIGIN (docs/guides/routing.md). Always on under slimfaas up."`

	RejectUnknownHosts bool `env:"REJECT_UNKNOWN_HOSTS" envDefault:"false" doc:"Respond with 404 on the public port to every host name with a dot that is neither in a function's SlimFaas/Host nor in EDGE_OWN_HOSTS. IP addresses, single-label names such as slimfaas, and Service names that end in .svc or .local keep working."`
}

// Validate implements settings.Validator.
func (a *Access) Validate() error {
	for _, substring := range a.NonBrowserAgents {
		if (access.NonBrowserAgents{substring}).MatchesBrowser() {
			return fmt.Errorf("EDGE_PROGRAM_USER_AGENTS: %q also matches browsers: expected a substring that only your "+
				"program sends, such as billing/", substring)
		}
	}
	return nil
}

// Traffic holds the settings of the access log and of CPU-based load shedding.
type Traffic struct {
	AccessLog           bool     `env:"ACCESS_LOG" envDefault:"false" doc:"Log every request except health checks, readiness checks and metrics scrapes."`
	AccessLogPerSecond  int      `env:"ACCESS_LOG_PER_SECOND" envDefault:"1000" doc:"Maximum access log lines per second. Further requests are counted but not logged."`
	ShedLoad            bool     `env:"RATE_LIMIT" envDefault:"false" alias:"SlimFaas__RateLimiting__Enabled" doc:"Enable load shedding: reject requests on the public port with 429 while this edge's CPU usage is too high."`
	ShedStartCPUPercent float64  `env:"RATE_LIMIT_CPU_HIGH" envDefault:"80" alias:"SlimFaas__RateLimiting__CpuHighThreshold" doc:"CPU usage, in percent, at which load shedding (EDGE_RATE_LIMIT) starts."`
	ShedStopCPUPercent  float64  `env:"RATE_LIMIT_CPU_LOW" envDefault:"60" alias:"SlimFaas__RateLimiting__CpuLowThreshold" doc:"CPU usage, in percent, below which load shedding (EDGE_RATE_LIMIT) stops."`
	CPUSampleIntervalMs int64    `env:"RATE_LIMIT_INTERVAL_MS" envDefault:"1000" alias:"SlimFaas__RateLimiting__SampleIntervalMs" doc:"CPU sampling interval for load shedding, in milliseconds. At least 100."`
	RetryAfterSeconds   int64    `env:"RATE_LIMIT_RETRY_AFTER" envDefault:"5" alias:"SlimFaas__RateLimiting__RetryAfterSeconds" doc:"Retry-After value, in seconds, for requests rejected by load shedding. 0 omits the header."`
	ShedExemptPaths     []string `env:"RATE_LIMIT_EXCLUDED_PATHS" envDefault:"/health,/metrics,/ready" alias:"SlimFaas__RateLimiting__ExcludedPaths" doc:"Comma-separated paths that load shedding never rejects. Matching is exact and case-insensitive."`
}

func (tr *Traffic) shedRule() shed.Rule {
	return shed.Rule{
		HighPercent:   tr.ShedStartCPUPercent,
		LowPercent:    tr.ShedStopCPUPercent,
		Interval:      time.Duration(tr.CPUSampleIntervalMs) * time.Millisecond,
		RetryAfter:    time.Duration(tr.RetryAfterSeconds) * time.Second,
		ExcludedPaths: tr.ShedExemptPaths,
	}
}

// Validate implements settings.Validator.
func (tr *Traffic) Validate() error {
	var errs []error
	if err := tr.shedRule().Validate(); err != nil {
		errs = append(errs, fmt.Errorf("EDGE_RATE_LIMIT_…: %w", err))
	}
	return errors.Join(
		append(errs, requirePositive(map[string]int64{"ACCESS_LOG_PER_SECOND": int64(tr.AccessLogPerSecond)}))...)
}

// Sync holds the settings for sync calls.
type Sync struct {
	MaxBodyBytes          int64 `env:"MAX_BODY_BYTES" envDefault:"524288000" alias:"Kestrel__Limits__MaxRequestBodySize" doc:"Maximum size of a sync call's request body or an uploaded file, in bytes. Larger requests get 413. SlimFaas/MaxBodySize overrides it for a function's calls. Unless it is set, it ends for a gRPC call when the function responds."`
	MaxPendingPerFunction int   `env:"PARKED_PER_FUNCTION" envDefault:"1000" doc:"Maximum requests per function that may wait for a replica, as during a cold start. Further requests get 503."`
	MaxPendingTotal       int   `env:"PARKED_TOTAL" envDefault:"10000" doc:"Maximum requests across all functions that may wait for a replica. Further requests get 503."`
	MaxStalledBytes       int64 `env:"MAX_STALLED_BYTES" envDefault:"134217728" doc:"Memory budget for stalled HTTP/2 streams, in bytes. An upload that nobody reads counts as up to 512 KiB, and a gRPC response that waits for its caller as 192 KiB. Beyond the budget, stalled streams of the caller that holds the most get 503 or are reset."`
	// CallerIdleTimeout is how long a caller may stall while sending or reading a body.
	CallerIdleTimeout time.Duration `env:"CALLER_IDLE_TIMEOUT" envDefault:"60s" doc:"How long a caller may stall while sending a sync call's body or reading its response before it is disconnected. It also applies to the body of a request that the edge refuses or responds to itself. SlimFaas/CallerIdleTimeout overrides it for a function. 0 means no limit. Unless it is set, gRPC callers are exempt."`
	WaitingPageFile   string        `env:"WAITING_PAGE_FILE" doc:"Template file for the page that browsers see during a cold start (SlimFaas/WaitingPage). If empty, the built-in page is used."`
	ShowOutput        bool          `env:"SHOW_OUTPUT" envDefault:"false" doc:"Show internal callers a function's last lines of output on the waiting page and in errors. On by default under slimfaas up."`

	// These settings apply to accepted gRPC calls only if the environment provides them.
	maxBodyIsExplicit, callerIdleIsExplicit bool
}

// RecordGiven implements settings.Recorder. It is called with the name of each setting that the environment
// provides.
func (s *Sync) RecordGiven(name string) {
	switch name {
	case "MAX_BODY_BYTES":
		s.maxBodyIsExplicit = true
	case "CALLER_IDLE_TIMEOUT":
		s.callerIdleIsExplicit = true
	}
}

// Async holds the settings for async calls and events.
type Async struct {
	EnableDelivery bool `env:"DELIVER" envDefault:"true" doc:"Deliver async calls to functions. If false, this edge still accepts async calls and keeps its queue session, but leaves delivery to other edges."`
	// MaxDeliveries limits the attempts of async calls in progress, and MaxDeliveryBytes their total payload
	// size.
	MaxDeliveries     uint32 `env:"DELIVERIES" envDefault:"512" doc:"Maximum concurrent async delivery attempts on this edge, across all functions."`
	MaxDeliveryBytes  int64  `env:"DELIVERY_BYTES" envDefault:"134217728" doc:"Approximate limit on the total payload size of concurrent async delivery attempts, in bytes."`
	MaxBodyBytes      int64  `env:"MAX_ASYNC_BODY" envDefault:"67108864" alias:"EDGE_ASYNC_MAX_BODY_BYTES" doc:"Maximum size of an async call's request body, in bytes. Larger requests get 413. Bodies over 1 MiB are streamed to the queue."`
	MaxUploads        int64  `env:"ASYNC_UPLOADS" envDefault:"32" doc:"Maximum concurrent uploads of async call bodies over 1 MiB. Each uses up to 2 MiB of memory. Further uploads get 503."`
	MaxEventBodyBytes int64  `env:"EVENT_MAX_BODY_BYTES" envDefault:"1048576" doc:"Maximum size of an event's body, in bytes. Larger requests get 413."`
	// MaxSubmissions limits the requests whose bodies are being received, and MaxSubmissionBytes their total
	// size.
	MaxSubmissions     int64 `env:"ASYNC_TAKING" envDefault:"2048" doc:"Maximum incoming requests that this edge buffers at once, for each of async calls, events, stream messages, values and files. Further requests get 429."`
	MaxSubmissionBytes int64 `env:"ASYNC_TAKING_BYTES" envDefault:"67108864" doc:"Maximum body size in bytes that this edge buffers, for each of async calls, events, stream messages, values and files, so five times as much in all. A delivery of an event that has been open for a second counts as 16 KiB. Further requests get 429."`
	EventConcurrency   int   `env:"EVENT_CONCURRENCY" envDefault:"64" doc:"Maximum concurrent requests to subscribers for one event. An event that is divided among several edges has this limit for each share."`
	// MaxManualReplicas caps the replica count that an operator may request for a function without its own
	// maximum.
	MaxManualReplicas int `env:"SCALE_MAX" envDefault:"64" doc:"Maximum replica count that PUT /scale accepts for a function without ReplicaMax. 0 means no limit. The Kubernetes manifests set 1000."`
}

// Data holds the settings for the /data routes.
type Data struct {
	Visibility        string `env:"DATA_VISIBILITY" envDefault:"Private" alias:"Data__DefaultVisibility" doc:"Who may use /data. Private allows internal callers only. Public allows everyone, with an API key if EDGE_API_KEYS_FILE is set."`
	StreamsVisibility string `env:"STREAMS_VISIBILITY" envDefault:"Private" alias:"SlimFaas__Streams__DefaultVisibility" doc:"Who may read and administer streams. With Private, internal callers may read them and only operators may change them. Public allows everyone to do both with public streams, with an API key if EDGE_API_KEYS_FILE is set."`
	MaxFileTransfers  int64  `env:"FILE_TRANSFERS" envDefault:"64" doc:"Maximum concurrent uploads of files over 256 KiB, and separately downloads. Further transfers get 429."`
}

// Validate implements settings.Validator.
func (d *Data) Validate() error {
	return requirePositive(map[string]int64{"FILE_TRANSFERS": d.MaxFileTransfers})
}

// isPublic reports whether external callers may use /data. An invalid value means private, as in annotations.
func (d *Data) isPublic(log *slog.Logger) bool {
	isPublic, isValid := parseVisibility(d.Visibility)
	if !isValid {
		log.Warn("EDGE_DATA_VISIBILITY is neither Public nor Private, so data is private", "value", d.Visibility)
	}
	return isPublic
}

// areStreamsPublic reports whether external callers may read and administer public streams, and warns if so.
func (d *Data) areStreamsPublic(log *slog.Logger) bool {
	isPublic, isValid := parseVisibility(d.StreamsVisibility)
	if !isValid {
		log.Warn("EDGE_STREAMS_VISIBILITY is neither Public nor Private, so it is Private", "value", d.StreamsVisibility)
	}
	if isPublic {
		log.Warn("stream administration is public: every caller may read, replay and delete public streams, with a key " +
			"if EDGE_API_KEYS_FILE is set; set EDGE_STREAMS_VISIBILITY=Private to restrict it")
	}
	return isPublic
}

func parseVisibility(text string) (isPublic, isValid bool) {
	// SlimFaas for .NET also accepts "0" for Public and "1" for Private, so the first two entries mean
	// public.
	index := userinput.EnumIndex(text, "Public", "0", "Private", "1")
	return index == 0 || index == 1, index >= 0
}

// Drain holds the settings for graceful shutdown.
type Drain struct {
	// Delay is how long the edge keeps accepting requests after it starts to fail its readiness check.
	Delay    time.Duration `env:"DRAIN_DELAY" envDefault:"0s" doc:"On shutdown, how long to keep accepting requests after /ready starts failing, so that load balancers can react. Meanwhile, HTTP/1.1 responses have Connection: close. Use 5s on Kubernetes or behind HAProxy, and 30s behind a cloud load balancer."`
	Timeout  time.Duration `env:"DRAIN" envDefault:"30s" doc:"On shutdown, how long to wait for in-flight requests, and then again for async deliveries. Whatever is still running is aborted. The default applies to an edge that you start by hand. It is 8s on a laptop, 6s in the single container, 15s in docker-compose.yaml and 125s on Kubernetes."`
	IsShared bool          `env:"DRAIN_SHARED" envDefault:"false" doc:"Give async deliveries only the part of EDGE_DRAIN that requests have left. The single container does so, with 6s, unless you set EDGE_DRAIN."`
}

// Validate implements settings.Validator.
func (s *Sync) Validate() error {
	err := requirePositive(map[string]int64{
		"MAX_BODY_BYTES": s.MaxBodyBytes, "PARKED_PER_FUNCTION": int64(s.MaxPendingPerFunction),
		"PARKED_TOTAL": int64(s.MaxPendingTotal), "MAX_STALLED_BYTES": s.MaxStalledBytes,
	})
	if s.CallerIdleTimeout != 0 && s.CallerIdleTimeout < time.Second {
		err = errors.Join(err, fmt.Errorf("EDGE_CALLER_IDLE_TIMEOUT=%s: expected 0, or at least 1s",
			s.CallerIdleTimeout))
	}
	return err
}

// effectiveCallerIdleTimeout returns CallerIdleTimeout, or function.NoTimeout if it is zero.
func (s *Sync) effectiveCallerIdleTimeout() time.Duration {
	if s.CallerIdleTimeout == 0 {
		return function.NoTimeout
	}
	if !s.callerIdleIsExplicit {
		return timescale.Of(s.CallerIdleTimeout)
	}
	return s.CallerIdleTimeout
}

// bodyDeadline returns the limit on request bodies that no handler limits, or nil if there is none.
func (s *Sync) bodyDeadline() httpserver.BodyDeadlineFunc {
	if s.CallerIdleTimeout == 0 {
		return nil
	}
	timeout := s.effectiveCallerIdleTimeout()
	return func(start, now time.Time, bytesRead int64) time.Time {
		return bodyrate.Deadline(start, now, bytesRead, timeout)
	}
}

// Validate implements settings.Validator.
func (a *Async) Validate() error {
	return requirePositive(map[string]int64{
		"DELIVERIES": int64(a.MaxDeliveries), "DELIVERY_BYTES": a.MaxDeliveryBytes, "MAX_ASYNC_BODY": a.MaxBodyBytes,
		"ASYNC_UPLOADS": a.MaxUploads, "EVENT_MAX_BODY_BYTES": a.MaxEventBodyBytes,
		"ASYNC_TAKING": a.MaxSubmissions, "ASYNC_TAKING_BYTES": a.MaxSubmissionBytes,
		"EVENT_CONCURRENCY": int64(a.EventConcurrency),
	})
}

// Validate implements settings.Validator.
func (l *Listen) Validate() error {
	var errs []error
	if l.MaxConnections < 0 {
		errs = append(errs, fmt.Errorf("EDGE_MAX_CONNECTIONS=%d: expected 0 or more", l.MaxConnections))
	}
	if l.MaxPercentPerCaller < 1 || l.MaxPercentPerCaller > 100 {
		errs = append(errs, fmt.Errorf("EDGE_CALLER_PERCENT=%d: expected a percentage from 1 to 100", l.MaxPercentPerCaller))
	}
	errs = append(errs,
		requirePositive(map[string]int64{"MAX_UPGRADED": int64(l.MaxUpgradedConns), "MAX_POLLS": int64(l.MaxLongPolls)}))
	if _, err := function.ParsePortRanges(l.FunctionPorts); err != nil {
		errs = append(errs, fmt.Errorf("EDGE_LISTEN_PORTS: %w", err))
	}
	if l.MaxConnectionAge < 0 || l.MaxConnectionAgeHTTP2 < 0 {
		errs = append(errs,
			errors.New("EDGE_MAX_CONNECTION_AGE and EDGE_MAX_CONNECTION_AGE_HTTP2 cannot be negative: use 0 for no limit"))
	}
	if l.IdleTimeout <= 0 {
		errs = append(errs, fmt.Errorf("EDGE_IDLE_TIMEOUT=%v: expected a duration greater than 0", l.IdleTimeout))
	}
	return errors.Join(errs...)
}

// Validate implements settings.Validator.
func (d *Drain) Validate() error {
	if d.Delay < 0 || d.Timeout < 0 {
		return errors.New("EDGE_DRAIN_DELAY and EDGE_DRAIN cannot be negative")
	}
	return nil
}

func requirePositive(valuesBySetting map[string]int64) error {
	var errs []error
	for name, v := range valuesBySetting {
		if v <= 0 {
			errs = append(errs, fmt.Errorf("%s%s=%d: expected a number greater than 0", settingsPrefix, name, v))
		}
	}
	return errors.Join(errs...)
}

// publicPort returns the configured number of the public port, or 0 if the kernel chooses it.
func (l *Listen) publicPort() int {
	_, text, _ := net.SplitHostPort(l.PublicAddress) // App.Listen reports an invalid address
	port, _ := strconv.Atoi(text)
	return port
}

func (l *Listen) requestLimits() validate.Limits {
	return validate.Limits{MaxHeaderBytes: l.MaxHeaderBytes, MaxURIBytes: l.MaxURIBytes}
}

// deliveryLimit returns the maximum number of concurrent async deliveries, which is 0 if delivery is
// disabled.
func (a *Async) deliveryLimit() uint32 {
	if !a.EnableDelivery {
		return 0
	}
	return a.MaxDeliveries
}
