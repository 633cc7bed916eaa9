package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// refusedDotnetSettings are the settings of SlimFaas for .NET that protect a port, by canonical name, with their
// replacements. Ignoring one would expose what it has closed or encrypted.
var refusedDotnetSettings = map[string]string{
	"slimfaas:publicport": "the public port also serves wake, status, and public events, streams, jobs and data, so " +
		"let your proxy forward only /function/ and /async-function/ to EDGE_PUBLIC_ADDRESS",
	"slimfaas:privateport": "no port opens private functions to everyone, so list the networks of their callers in " +
		"EDGE_INTERNAL_CIDRS",
	"slimfaas:httpsports": "set EDGE_TLS_CERT_FILE and EDGE_TLS_KEY_FILE for TLS on the public port",
}

// refuseDotnetPorts returns an error for each of refusedDotnetSettings that is set, if the program has a public port.
func (e environment) refuseDotnetPorts(groups []settingGroup) (errs []error) {
	if !slices.ContainsFunc(fieldsInOrder(groups), func(f field) bool { return f.name == "EDGE_PUBLIC_ADDRESS" }) {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(e.valueByName)) {
		if advice := refusedDotnetSettings[trimListIndex(canonicalName(name))]; advice != "" && e.valueByName[name] != "" {
			errs = append(errs, fmt.Errorf("%s is not supported: %s; then remove the variable "+
				"(docs/operations/migrate-from-dotnet.md#keep-your-ports-closed)", name, advice))
		}
	}
	return errs
}

// unusedDotnetSettingNotes holds the explanations shown when a setting of SlimFaas for .NET (this product's
// predecessor) is set but this program does not read it. A key is a canonical name (lower case, with ':' for
// "__"), or a prefix if it ends in ':'. The first match wins, so specific keys come first.
var unusedDotnetSettingNotes = []struct{ key, note string }{
	{"slimfaas:allowunsecuressl", "certificates are always verified"},
	{"slimfaas:enablefront",
		"only the edge reads it, as EDGE_FRONT"},
	{"slimfaas:jobsconfiguration", "only the scaler reads it, or docker-driver on Docker"},
	{"slimfaas:corsalloworigin", "only the edge reads it"},
	{"slimfaas:baseslimdataurl", "queue nodes are listed in QUEUE_MEMBERS"},
	{"slimfaas:basefunctionurl", "the addresses and ports of replicas are discovered automatically"},
	{"slimfaas:basefunctionpodurl", "the addresses and ports of replicas are discovered automatically"},
	{"slimfaas:namespace", "only the scaler reads it"},
	{"slimfaas:orchestrator", "only the scaler reads it"},
	{"slimfaas:podscaledupbydefaultwheninfrastructurehasnevercalled",
		"a newly discovered function counts as active, and stays awake until its idle timeout"},
	{"slimfaas:websocketport", "WebSocket workers connect to the edge"},
	{"slimfaas:h2cports", "the public port accepts HTTP/2 without TLS too, so point its callers there"},
	{"slimfaas:local:", "there is no Local orchestrator; use `slimfaas up` to run functions as local processes"},
	{"slimfaas:process:", "the process orchestrator is configured on the scaler, with SCALER_PROCESS_SOCKET"},
	{"slimfaas:metricsscraping:", "the scaler scrapes the metrics that SlimFaas/Scale triggers query, with fixed limits"},
	{"slimfaas:ratelimiting:", "CPU-based rate limiting is configured on the edge, with EDGE_RATE_LIMIT"},
	{"slimfaas:statusstream:", "the edge serves the status stream"},
	{"slimfaas:trustedproxies", "only the edge reads it"},
	{"slimfaas:kubernetesskiptlsverify", "certificates are always verified"},
	{"slimfaas:kuberneteswatch:", "the cluster is always watched, which needs no settings"},
	{"slimfaas:exposelogs", "operators can always read logs, with `slimfaas logs` or in the dashboard"},
	{"slimfaas:exposedatametadata", "operators can always see stored data, with `slimfaas data` or in the dashboard"},
	{"slimfaas:deadletterqueue:",
		"dead letters are always kept, and only operators see them (docs/guides/async-calls.md)"},
	{"slimfaas:streams:", "only the edge reads DefaultVisibility, and the dashboard always shows streams"},
	{"slimfaas:asyncbodyoffloadthresholdbytes", "the queue stores request bodies itself, whatever their size"},
	{"slimfaas:", "SlimFaas for .NET 0.94 does not have this setting either"},
	{"slimdata:directory", "only the queue stores state on disk (QUEUE_DATA_DIR)"},
	{"slimdata:allowcoldstart", "queue nodes bootstrap from QUEUE_MEMBERS, which must be the same on every node"},
	{"slimdata:", "the queue replaces SlimData; see the QUEUE_ settings in docs/configuration.md"},
	{"workers:", "the programs react to events, so there are no polling intervals to set"},
	{"raftclienthandler:", "the connections between queue nodes have no settings"},
	{"data:defaultvisibility", "only the edge reads it"},
	{"opentelemetry:", "the edge exports traces to OTEL_EXPORTER_OTLP_ENDPOINT, " +
		"using OTLP over HTTP (port 4318 of a collector), not gRPC (4317)"},
	{"kestrel:", "HTTP limits are configured on the edge; see the EDGE_ settings in docs/configuration.md"},
	{"usekubeconfig", "the scaler uses its service account, or the kubeconfig in SCALER_KUBECONFIG"},
	{"allowedhosts", "the edge accepts every host name, unless EDGE_STRICT_ORIGINS is set"},
	{"logging:loglevel:", "a single level applies to the whole program: LOG_LEVEL"},
	{"aspnetcore_environment", "there are no environment profiles"},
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
			return "it was removed from SlimFaas for .NET", true
		}
		return "it is an obsolete name, which SlimFaas for .NET replaced with " + replacement, true
	}
	if advice, ok := refusedDotnetSettings[trimListIndex(canonicalKey)]; ok {
		return advice, true
	}
	for _, n := range unusedDotnetSettingNotes {
		if canonicalKey == n.key || trimListIndex(canonicalKey) == n.key ||
			(strings.HasSuffix(n.key, ":") && strings.HasPrefix(canonicalKey, n.key)) {
			return n.note, true
		}
	}
	return "", false
}
