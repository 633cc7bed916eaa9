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
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// settingsPrefix is the prefix of the edge's environment variables, for use in error messages.
const settingsPrefix = "EDGE_"

// Listen holds the settings of the listeners and their connection limits.
type Listen struct {
	PublicAddress    string `env:"PUBLIC_ADDRESS" envDefault:":5000" doc:"Address of the public HTTP listener (HTTP/1.1, and HTTP/2 by prior knowledge)."`
	InternalAddress  string `env:"INTERNAL_ADDRESS" envDefault:":5001" doc:"Address of the internal HTTP listener: the public routes, explain, scale, cluster, dead letters. Every caller is still checked."`
	WebSocketAddress string `env:"WEBSOCKET_ADDRESS" envDefault:":5003" doc:"Address at which workers dial in. none: nothing listens there."`
	AdminAddress     string `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Address of /metrics, /health and /ready."`
	// PublishedPorts maps host ports to listener ports, so that the dashboard can show URLs that work from
	// the host.
	PublishedPorts         []string      `env:"PUBLISHED_PORTS" doc:"The listeners' published ports, as for docker run -p: 30021:5000,30031:5001. Links to the live page and its commands use these ports. The setting opens no port and gives no right. Our local stack and containers set the value."`
	TLSCertFile            string        `env:"TLS_CERT_FILE" doc:"Certificate chain of the public listener, PEM. With EDGE_TLS_KEY_FILE, the listener speaks only TLS (1.2 and 1.3, HTTP/1.1 and HTTP/2). Changed files are reread. Empty: no TLS."`
	TLSKeyFile             string        `env:"TLS_KEY_FILE" doc:"Key of EDGE_TLS_CERT_FILE, PEM."`
	MaxConnections         int           `env:"MAX_CONNECTIONS" envDefault:"10000" doc:"Open connections of the public listener, apart from EDGE_MAX_UPGRADED. A further connection replaces the longest idle connection, or is closed if none is idle. 0: no limit."`
	MaxPercentPerCaller    int           `env:"CALLER_PERCENT" envDefault:"50" doc:"One external caller's share of connections, upgraded connections, waiting requests and bodies being read. A caller is a key's holder, else an address (IPv6: a /64) behind trusted proxies. 100: everything."`
	MaxUpgradedConns       int           `env:"MAX_UPGRADED" envDefault:"5000" doc:"Upgraded connections (WebSocket and the like) that may be open; more is 503."`
	MaxLongPolls           int           `env:"MAX_POLLS" envDefault:"2000" doc:"Requests that may wait (?wait=) for an async call or data; further requests are answered at once. As many callers may follow /status-functions-stream."`
	FastPath               bool          `env:"FAST_LANE" envDefault:"true" doc:"Answer plain requests of the public listener without Go's HTTP server, unless the listener speaks TLS. Only the speed differs."`
	EventLoop              bool          `env:"EVENT_LOOP" envDefault:"true" doc:"On Linux, make warm sync calls of the fast lane on an event loop, without a goroutine for each connection. Only the speed differs. Switch the loop off to rule out a fault there."`
	IdleTimeout            time.Duration `env:"IDLE_TIMEOUT" envDefault:"300s" alias:"Kestrel__Limits__KeepAliveTimeout" doc:"How long a caller's idle connection stays open. A balancer in front must close earlier (AWS: 60s), or requests are lost."`
	MaxHeaderBytes         int           `env:"MAX_HEADER_BYTES" envDefault:"32768" alias:"Kestrel__Limits__MaxRequestHeadersTotalSize" within:"1024,65536" doc:"Header names and values of one request, in bytes, at most 65536 (64 KiB, as Kerberos tokens may need); more is 431."`
	MaxURIBytes            int           `env:"MAX_URI_BYTES" envDefault:"16384" alias:"Kestrel__Limits__MaxRequestLineSize" within:"1024,49152" doc:"Path and query of one request, in bytes, at most 49152; more is 414."`
	OperatorRoutesOnPublic bool          `env:"INTERNAL_ON_PUBLIC" envDefault:"false" doc:"Answer the operators' routes on the public listener, too, to operators on loopback (where EDGE_INTERNAL_CIDRS has it) and to holders of an operator's key."`
	EnableDashboard        bool          `env:"FRONT" envDefault:"true" alias:"SlimFaas__EnableFront" doc:"Show the live page (docs/operations/dashboard.md) at / of the internal listener."`
	EnablePprof            bool          `env:"PROFILE" doc:"Serve /debug/pprof/ on the admin address."`
	PublicMetrics          bool          `env:"PUBLIC_METRICS" envDefault:"true" doc:"Answer /metrics on the public listener too, as the original does."`
}

// QueueLinks holds the settings for connecting to the queue nodes and the bus.
type QueueLinks struct {
	QueueAPIURLs []string `env:"QUEUE_API,required,notEmpty" doc:"APIs of the queue nodes, comma list of http://host:port; with certificates in the secrets directory they are reached by TLS, whatever the scheme."`
	BusURLs      []string `env:"BUS_URLS,required,notEmpty" doc:"Buses of the queue nodes, comma list of nats://host:port; TLS as above."`
	SecretsDir   string   `env:"SECRETS_DIR" doc:"Directory with bus-edge.seed and token-edge; ca.crt, tls.crt and tls.key when internal links use TLS (docs/operations/security.md). Empty: neither is presented (only for neighbours that ask for none)."`
	Insecure     bool     `env:"INSECURE" envDefault:"false" doc:"Allow links without TLS to queue nodes on other machines."`
}

// Access holds the settings for authenticating and authorizing callers.
type Access struct {
	TrustedProxies   []netip.Prefix `env:"TRUSTED_PROXIES" alias:"SlimFaas__TrustedProxies" doc:"Addresses and networks (CIDR) of proxies whose X-Forwarded-* headers are believed, comma list. Empty: nobody's."`
	InternalCIDRs    []netip.Prefix `env:"INTERNAL_CIDRS" doc:"Addresses and networks (CIDR, comma list) whose callers are internal, like replicas of trusted functions. Operators need EDGE_OPERATOR_CIDRS."`
	OperatorCIDRs    []string       `env:"OPERATOR_CIDRS" doc:"Addresses and networks (CIDR, comma list) whose callers are operators on the internal listener, beside its loopback. The word gateway stands for the default gateway, the address under which a container sees its host. Empty: none."`
	OperatorKeysFile string         `env:"OPERATOR_KEYS_FILE" doc:"File with operators' keys, written like EDGE_API_KEYS_FILE. A key opens the operators' routes of the internal listener from anywhere."`
	// OwnHosts are additional host names of the edge itself, as opposed to those of functions.
	OwnHosts         []string `env:"OWN_HOSTS" doc:"Host names of this edge (comma list) beside addresses, single labels, localhost and names in a cluster. Callers on loopback or in EDGE_INTERNAL_CIDRS have rights only under these names, which no function can take (SlimFaas/Host)."`
	NonBrowserAgents []string `env:"PROGRAM_USER_AGENTS" doc:"Parts of the User-Agent (comma list, in any case) of internal programs whose User-Agent begins with Mozilla/. Without this they are taken for browsers, which are never internal."`
	KeysFile         string   `env:"API_KEYS_FILE" doc:"File with callers' keys (docs/operations/security.md), reread after a change. External callers then need a key to wake, publish, start jobs and use data. SlimFaas/RequireKey always demands a key."`
	// MaxKeylessDelay is the longest delay that an external caller without an API key may request for an
	// async call.
	MaxKeylessDelay time.Duration `env:"KEYLESS_MAX_DELAY" envDefault:"1h" doc:"Longest SlimFaas-Delay of callers from outside without a key, where there are keys (EDGE_API_KEYS_FILE). 0: as long as anybody's (30 days)."`
	CorsAllowOrigin string        `env:"CORS_ALLOW_ORIGIN" envDefault:"*" alias:"SlimFaas__CorsAllowOrigin" doc:"Origins a browser may call from: * or a comma list. Public data is open to other origins only if this is set explicitly."`
	StrictOrigins   bool          `env:"STRICT_ORIGINS" envDefault:"false" doc:"Refuse unknown host names, and add no CORS headers. Each function's SlimFaas/OwnHosts and SlimFaas/CorsAllowOrigin then replace EDGE_OWN_HOSTS and EDGE_CORS_ALLOW_ORIGIN (docs/operations/security.md). Always on under slimfaas up."`

	corsIsExplicit bool // CorsAllowOrigin was set, even if to its default
}

// Validate implements settings.Validator.
func (a *Access) Validate() error {
	for _, substring := range a.NonBrowserAgents {
		if (access.NonBrowserAgents{substring}).MatchesBrowser() {
			return fmt.Errorf("EDGE_PROGRAM_USER_AGENTS: %q also matches browsers: "+
				"expected a part that only your program sends, as in billing/", substring)
		}
	}
	return nil
}

// RecordGiven implements settings.Recorder. It is called with the name of each setting that the environment
// provides.
func (a *Access) RecordGiven(name string) {
	if name == "CORS_ALLOW_ORIGIN" {
		a.corsIsExplicit = true
	}
}

// Traffic holds the settings of the access log and of CPU-based load shedding.
type Traffic struct {
	AccessLog           bool     `env:"ACCESS_LOG" envDefault:"false" doc:"Log each request, except for health, readiness and metrics."`
	AccessLogPerSecond  int      `env:"ACCESS_LOG_PER_SECOND" envDefault:"1000" doc:"Access log lines a second; further requests are only counted."`
	ShedLoad            bool     `env:"RATE_LIMIT" envDefault:"false" alias:"SlimFaas__RateLimiting__Enabled" doc:"Refuse requests of the public listener (429) while this edge uses too much of its processors."`
	ShedStartCPUPercent float64  `env:"RATE_LIMIT_CPU_HIGH" envDefault:"80" alias:"SlimFaas__RateLimiting__CpuHighThreshold" doc:"Percentage of the processors from which on requests are refused."`
	ShedStopCPUPercent  float64  `env:"RATE_LIMIT_CPU_LOW" envDefault:"60" alias:"SlimFaas__RateLimiting__CpuLowThreshold" doc:"Percentage below which requests are taken again."`
	CPUSampleIntervalMs int64    `env:"RATE_LIMIT_INTERVAL_MS" envDefault:"1000" alias:"SlimFaas__RateLimiting__SampleIntervalMs" doc:"Interval that is measured, in milliseconds, at least 100."`
	RetryAfterSeconds   int64    `env:"RATE_LIMIT_RETRY_AFTER" envDefault:"5" alias:"SlimFaas__RateLimiting__RetryAfterSeconds" doc:"Retry-After of the refused, in seconds. 0: none."`
	ShedExemptPaths     []string `env:"RATE_LIMIT_EXCLUDED_PATHS" envDefault:"/health,/metrics,/ready" alias:"SlimFaas__RateLimiting__ExcludedPaths" doc:"Paths that are never refused, comma list, exact, in any case."`
}

func (tr *Traffic) shedRule() shed.Rule {
	return shed.Rule{
		HighPercent: tr.ShedStartCPUPercent, LowPercent: tr.ShedStopCPUPercent,
		Interval:   time.Duration(tr.CPUSampleIntervalMs) * time.Millisecond,
		RetryAfter: time.Duration(tr.RetryAfterSeconds) * time.Second, ExcludedPaths: tr.ShedExemptPaths,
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
	MaxBodyBytes          int64 `env:"MAX_BODY_BYTES" envDefault:"524288000" alias:"Kestrel__Limits__MaxRequestBodySize" doc:"Largest body of a sync call, and largest file, in bytes; more is 413. SlimFaas/MaxBodySize overrides the limit for calls."`
	MaxPendingPerFunction int   `env:"PARKED_PER_FUNCTION" envDefault:"1000" doc:"Requests of one function that may wait for a replica; more is 503."`
	MaxPendingTotal       int   `env:"PARKED_TOTAL" envDefault:"10000" doc:"Requests of all functions that may wait for a replica; more is 503."`
	// CallerIdleTimeout is how long a caller may stall while sending or reading a body.
	CallerIdleTimeout time.Duration `env:"CALLER_IDLE_TIMEOUT" envDefault:"60s" doc:"How long a caller may pause in a sync call's body or answer before being cut. SlimFaas/CallerIdleTimeout overrides the limit. 0: no limit."`
	WaitingPageFile   string        `env:"WAITING_PAGE_FILE" doc:"File with your own waiting page (SlimFaas/WaitingPage). Empty: our page."`
}

// Async holds the settings for async calls and events.
type Async struct {
	EnableDelivery bool `env:"DELIVER" envDefault:"true" doc:"Deliver async calls. With false, this edge only accepts calls, and keeps its session."`
	// MaxDeliveries limits the attempts of async calls in progress, and MaxDeliveryBytes their total payload
	// size.
	MaxDeliveries     uint32 `env:"DELIVERIES" envDefault:"512" doc:"Async tries under way at one time, all functions together."`
	MaxDeliveryBytes  int64  `env:"DELIVERY_BYTES" envDefault:"134217728" doc:"About how much their payloads may take together, in bytes."`
	MaxBodyBytes      int64  `env:"MAX_ASYNC_BODY" envDefault:"67108864" alias:"EDGE_ASYNC_MAX_BODY_BYTES" doc:"Largest body of an async call, in bytes; more is 413. Bodies over 1 MiB are streamed to the queue."`
	MaxUploads        int64  `env:"ASYNC_UPLOADS" envDefault:"32" doc:"Bodies over 1 MiB being taken at one time, each with up to 2 MiB of memory; more is 503."`
	MaxEventBodyBytes int64  `env:"EVENT_MAX_BODY_BYTES" envDefault:"1048576" doc:"Largest body of an event, in bytes; more is 413."`
	// MaxSubmissions limits the requests whose bodies are being received, and MaxSubmissionBytes their total
	// size.
	MaxSubmissions     int64 `env:"ASYNC_TAKING" envDefault:"2048" doc:"Async calls and events being taken at one time; more is 503."`
	MaxSubmissionBytes int64 `env:"ASYNC_TAKING_BYTES" envDefault:"134217728" doc:"How much their bodies may take together, in bytes; more is 503."`
	EventConcurrency   int   `env:"EVENT_CONCURRENCY" envDefault:"64" doc:"Calls of one event that are open at one time."`
	// MaxManualReplicas caps the replica count that an operator may request for a function without its own
	// maximum.
	MaxManualReplicas int `env:"SCALE_MAX" envDefault:"64" doc:"What PUT /scale may ask for where a function sets no ReplicaMax. 0: any number (Kubernetes)."`
}

// Data holds the settings for the /data routes.
type Data struct {
	Visibility       string `env:"DATA_VISIBILITY" envDefault:"Private" alias:"Data__DefaultVisibility" doc:"Who may use /data. Private: internal callers. Public: everybody, with a key where there are keys."`
	MaxFileTransfers int64  `env:"FILE_TRANSFERS" envDefault:"64" doc:"Files over 256 KiB that may go up at one time, and as many down; more is 429."`
}

// Validate implements settings.Validator.
func (d *Data) Validate() error {
	return requirePositive(map[string]int64{"FILE_TRANSFERS": d.MaxFileTransfers})
}

// isPublic reports whether external callers may use /data. An invalid value means private, as in annotations.
func (d *Data) isPublic(log *slog.Logger) bool {
	// SlimFaas for .NET also accepts "0" for Public and "1" for Private, so the first two entries mean
	// public.
	index := typed.EnumIndex(d.Visibility, "Public", "0", "Private", "1")
	if index < 0 {
		log.Warn("EDGE_DATA_VISIBILITY is neither Public nor Private, so data is private", "value", d.Visibility)
	}
	return index == 0 || index == 1
}

// Drain holds the settings for graceful shutdown.
type Drain struct {
	// Delay is how long the edge keeps accepting requests after it starts to fail its readiness check.
	Delay   time.Duration `env:"DRAIN_DELAY" envDefault:"0s" doc:"At a stop, how long to go on taking requests after /ready turned red, so that balancers notice. Kubernetes: 5s."`
	Timeout time.Duration `env:"DRAIN" envDefault:"30s" doc:"At a stop, how long requests under way may go on; then, again, deliveries. What is left is cut."`
}

// Validate implements settings.Validator.
func (s *Sync) Validate() error {
	err := requirePositive(map[string]int64{
		"MAX_BODY_BYTES": s.MaxBodyBytes, "PARKED_PER_FUNCTION": int64(s.MaxPendingPerFunction),
		"PARKED_TOTAL": int64(s.MaxPendingTotal),
	})
	if s.CallerIdleTimeout != 0 && s.CallerIdleTimeout < time.Second {
		err = errors.Join(err, fmt.Errorf("EDGE_CALLER_IDLE_TIMEOUT=%s: expected 0, or a second or more",
			s.CallerIdleTimeout))
	}
	return err
}

// effectiveCallerIdleTimeout returns CallerIdleTimeout, or function.NoTimeout if it is zero.
func (s *Sync) effectiveCallerIdleTimeout() time.Duration {
	if s.CallerIdleTimeout == 0 {
		return function.NoTimeout
	}
	return s.CallerIdleTimeout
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
		errs = append(errs, fmt.Errorf("EDGE_MAX_CONNECTIONS=%d: expected a number, at least 0", l.MaxConnections))
	}
	if l.MaxPercentPerCaller < 1 || l.MaxPercentPerCaller > 100 {
		errs = append(errs, fmt.Errorf("EDGE_CALLER_PERCENT=%d: expected a percentage from 1 to 100", l.MaxPercentPerCaller))
	}
	errs = append(errs,
		requirePositive(map[string]int64{"MAX_UPGRADED": int64(l.MaxUpgradedConns), "MAX_POLLS": int64(l.MaxLongPolls)}))
	if l.IdleTimeout <= 0 {
		errs = append(errs, fmt.Errorf("EDGE_IDLE_TIMEOUT=%v: expected a time greater than 0", l.IdleTimeout))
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

// publicPort returns the configured port of the public listener, or 0 if the kernel chooses the port.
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
