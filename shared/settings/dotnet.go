package settings

import "strings"

// unusedDotnetSettingNotes holds the explanations shown when a setting of SlimFaas for .NET (this product's
// predecessor) is set but this program does not read it. A key is a canonical name (lower case, with ':' for
// "__"), or a prefix if it ends in ':'. The first match wins, so specific keys come first.
var unusedDotnetSettingNotes = []struct{ key, note string }{
	{"slimfaas:allowunsecuressl", "certificates are verified always"},
	{"slimfaas:enablefront", "there is no switch; activity is always tracked"},
	{"slimfaas:jobsconfiguration", "the scaler reads it; with Docker, docker-driver does"},
	{"slimfaas:corsalloworigin", "CORS is the edge's"},
	{"slimfaas:baseslimdataurl", "queue nodes are named by QUEUE_MEMBERS"},
	{"slimfaas:basefunctionurl", "the function table holds addresses and ports of replicas"},
	{"slimfaas:basefunctionpodurl", "the function table holds addresses and ports of replicas"},
	{"slimfaas:namespace", "the orchestrator's namespace is the scaler's"},
	{"slimfaas:orchestrator", "the orchestrator is the scaler's"},
	{"slimfaas:podscaledupbydefaultwheninfrastructurehasnevercalled",
		"a function seen for the first time counts as active at that moment"},
	{"slimfaas:websocketport", "WebSocket clients are the edge's"},
	{"slimfaas:local:", "the orchestrator Local does not exist"},
	{"slimfaas:process:", "the scaler is given SCALER_PROCESS_SOCKET"},
	{"slimfaas:metricsscraping:", "metrics are not scraped"},
	{"slimfaas:ratelimiting:", "limits are the edge's and count requests, not processor load"},
	{"slimfaas:statusstream:", "the status stream is the edge's"},
	{"slimfaas:trustedproxies", "callers come to the edge"},
	{"slimfaas:kubernetesskiptlsverify", "certificates are verified always"},
	{"slimfaas:kuberneteswatch:", "the cluster is always watched, and needs no settings for it"},
	{"slimfaas:exposelogs", "logs of functions are not shown yet"},
	{"slimfaas:exposedatametadata", "operators see how much data there is, on the live page"},
	{"slimfaas:deadletterqueue:", "dead calls are always kept, and only operators see them (docs/guides/async-calls.md)"},
	{"slimfaas:streams:", "there are no durable streams yet"},
	{"slimfaas:asyncbodyoffloadthresholdbytes", "the queue stores a body with its call, whatever its size"},
	{"slimfaas:", "the original does not know it either, as of its release 0.88"},
	{"slimdata:directory", "state on disk is the queue's (QUEUE_DATA_DIR)"},
	{"slimdata:allowcoldstart", "queue nodes bootstrap from QUEUE_MEMBERS, the same on every node"},
	{"slimdata:", "the queue replaced SlimData; see docs/configuration.md, QUEUE_"},
	{"workers:", "nothing polls at a fixed pace; every hand-over is an event"},
	{"raftclienthandler:", "the connections between queue nodes have no settings"},
	{"data:defaultvisibility", "the data routes are the edge's"},
	{"opentelemetry:", "the edge exports traces to OTEL_EXPORTER_OTLP_ENDPOINT, " +
		"by OTLP over HTTP (port 4318 of a collector) and not by gRPC (4317)"},
	{"kestrel:", "limits of HTTP are the edge's"},
	{"usekubeconfig", "the way to the cluster is the scaler's"},
	{"allowedhosts", "every host name is served"},
	{"logging:loglevel:", "there is one level for all: LOG_LEVEL"},
	{"aspnetcore_environment", "there are no profiles"},
}

// obsoleteDotnetNames maps names that SlimFaas for .NET itself no longer reads to their replacements, or to
// "" if they were removed. NAMESPACE is omitted because many deployments set it for other purposes.
var obsoleteDotnetNames = map[string]string{
	"SLIMFAAS_ALLOW_UNSECURE_SSL":         "SlimFaas__AllowUnsecureSsl",
	"SLIMFAAS_JOBS_CONFIGURATION":         "SlimFaas__JobsConfiguration",
	"SLIMFAAS_CORS_ALLOW_ORIGIN":          "SlimFaas__CorsAllowOrigin",
	"BASE_SLIMDATA_URL":                   "SlimFaas__BaseSlimDataUrl",
	"BASE_FUNCTION_URL":                   "SlimFaas__BaseFunctionUrl",
	"BASE_FUNCTION_POD_URL":               "SlimFaas__BaseFunctionPodUrl",
	"SLIMFAAS_ORCHESTRATOR":               "SlimFaas__Orchestrator",
	"SLIM_WORKER_DELAY_MILLISECONDS":      "Workers__QueuesDelayMilliseconds",
	"SLIM_JOBS_WORKER_DELAY_MILLISECONDS": "Workers__JobsDelayMilliseconds",
	"POD_SCALED_UP_BY_DEFAULT_WHEN_INFRASTRUCTURE_HAS_NEVER_CALLED": "" +
		"SlimFaas__PodScaledUpByDefaultWhenInfrastructureHasNeverCalled",
	"REPLICAS_SYNCHRONISATION_WORKER_DELAY_MILLISECONDS": "Workers__ReplicasSynchronizationDelayMilliseconds",
	"HISTORY_SYNCHRONISATION_WORKER_DELAY_MILLISECONDS":  "Workers__HistorySynchronizationDelayMilliseconds",
	"SCALE_REPLICAS_WORKER_DELAY_MILLISECONDS":           "Workers__ScaleReplicasDelayMilliseconds",
	"HEALTH_WORKER_DELAY_MILLISECONDS":                   "Workers__HealthDelayMilliseconds",
	"HEALTH_WORKER_DELAY_TO_EXIT_SECONDS":                "Workers__HealthDelayToExitSeconds",
	"HEALTH_WORKER_DELAY_TO_START_HEALTH_CHECK_SECONDS":  "Workers__HealthDelayToStartHealthCheckSeconds",
	"SLIMDATA_DIRECTORY":                                 "SlimData__Directory",
	"SLIMDATA_CONFIGURATION":                             "SlimData__Configuration",
	"SLIMDATA_SOCKETS_HTTP_HANDLER_TIMEOUT":              "RaftClientHandler__ConnectTimeoutMilliseconds",
	"SLIMFAAS_PORTS":                                     "",
	"MOCK_KUBERNETES_FUNCTIONS":                          "",
}

// explainUnusedDotnetSetting explains why a SlimFaas for .NET variable is not read. canonicalKey is
// canonicalName(name). It returns false for any other variable.
func explainUnusedDotnetSetting(canonicalKey, name string) (string, bool) {
	if replacement, ok := obsoleteDotnetNames[name]; ok {
		if replacement == "" {
			return "the original removed it", true
		}
		return "an old name the original reads no more; it was replaced by " + replacement, true
	}
	for _, n := range unusedDotnetSettingNotes {
		if canonicalKey == n.key || trimListIndex(canonicalKey) == n.key ||
			strings.HasSuffix(n.key, ":") && strings.HasPrefix(canonicalKey, n.key) {
			return n.note, true
		}
	}
	return "", false
}
