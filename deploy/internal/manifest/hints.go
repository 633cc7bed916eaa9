package manifest

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// keyHints explains what to write instead of keys that users know from Compose, Kubernetes, PM2 and the like.
// Each map key is a space-separated list of such wrong keys, in the form that normalizeKey returns.
type keyHints map[string]string

// The hints for each level of the manifest. commonEntryHints apply to functions, jobs and processes alike,
// and rootHints to the top level.
var (
	commonEntryHints = keyHints{
		"cwd dir directory workdir workingdir path folder root context": "use workingDirectory",
		"env envs envvars environments vars variables":                  "use environment",
		"envfile envfiles dotenv environmentfiles":                      "use environmentFile",
		"cmd run start script exec entrypoint":                          "use command",
		"args arguments":                                                "put the arguments into command",
		"labels":                                                        "use annotations",
		"image build volumes container": "a manifest runs commands on this machine; " +
			"for containers, see https://github.com/slimfaas/slimfaas/blob/main/docs/getting-started/compose.md",
		"stopgraceperiod graceperiod terminationgraceperiodseconds " +
			"killtimeout stoptimeout shutdowntimeout": "use shutdown: {timeoutSeconds: 30}",
	}

	functionHints = indexHintsByKey(commonEntryHints, keyHints{
		"port ports containerport expose listen": "no port is needed: the command gets one in $PORT and {port}, and any " +
			"other port that it listens on is detected; " +
			"to choose among several, " + annotationHint(function.AnnotationPort, "8080"),
		"dependson depends dependencies needs requires after links": annotationHint(function.AnnotationDependsOn, "db,cache"),
		"idletimeout idletimeoutseconds idle idletime sleep sleepafter scaledownafter cooldownperiod": annotationHint(
			function.AnnotationIdleTimeout, "300"),
		"timeout timeoutseconds": "use health.startupTimeoutSeconds for the start or shutdown.timeoutSeconds for the " +
			"stop; for the idle timeout, " +
			annotationHint(function.AnnotationIdleTimeout, "300"),
		"replicas instances": annotationHint(function.AnnotationReplicasAtStart, "2"),
		"minreplicas replicasmin mininstances minscale alwayson": annotationHint(function.AnnotationReplicasMin, "1"),
		"maxreplicas replicasmax maxinstances maxscale scale": "use the annotation " + function.AnnotationScale +
			", see https://github.com/slimfaas/slimfaas/blob/main/docs/guides/autoscaling.md",
		"host hosts hostname domain domains": annotationHint(function.AnnotationHost, "app.example.com"),
		"visibility private public": annotationHint(function.AnnotationDefaultVisibility,
			"Private"),
		"healthcheck healthpath readiness readinessprobe probe": "use health: {path: /health} or health: {tcp: true}",
		"startuptimeout startuptimeoutseconds starttimeout":     "use health: {startupTimeoutSeconds: 120}",
		"stopsignal killsignal signal":                          "use shutdown: {signal: SIGINT}",
		"restart restartpolicy": "a function that crashes is always restarted; " +
			"only processes have a restartPolicy",
		"schedule schedules cron": "use the annotation " + function.AnnotationSchedules + " to call it on a schedule, " +
			"or " + function.AnnotationSchedule + " only to wake it",
	})

	jobHints = indexHintsByKey(commonEntryHints, keyHints{
		"dependson depends dependencies needs requires after": annotationHint(job.AnnotationDependsOn, "db,cache"),
		"schedule schedules cron":                             annotationHint(job.AnnotationSchedules, "0 8 * * *"),
		"timeout timeoutseconds activedeadlineseconds":        annotationHint(job.AnnotationActiveDeadline, "600"),
		"parallelism concurrency":                             annotationHint(job.AnnotationNumberParallelJob, "2"),
		"retries maxretries attempts restart":                 "use backoffLimit",
	})

	processHints = indexHintsByKey(commonEntryHints, keyHints{
		"ports":   "use port",
		"restart": "use restartPolicy",
		"annotations labels dependson depends idletimeout health healthcheck replicas": "a process runs all the time, " +
			"without dependencies or " +
			"health checks; move it to functions for those",
	})

	rootHints = indexHintsByKey(keyHints{
		"services apps applications servers": "use functions, or processes for programs that never sleep",
		"workers daemons":                    "use processes",
		"tasks cron cronjobs":                "use jobs",
		"version apiversion":                 "use schemaVersion",
		"port":                               "use cluster: {entrypointPort: 30021}",
		"command env environment envfile environmentfile annotations": "it belongs to an entry of functions, " +
			"jobs or processes",
	})
)

// annotationHint returns the advice to set an annotation, with an example value.
func annotationHint(name, example string) string {
	return fmt.Sprintf("use annotations: {%s: %q}", name, example)
}

// indexHintsByKey maps each single wrong key to its hint. Later tables take precedence.
func indexHintsByKey(tables ...keyHints) map[string]string {
	hintByKey := map[string]string{}
	for _, hints := range tables {
		for wrongKeys, hint := range hints {
			for wrongKey := range strings.FieldsSeq(wrongKeys) {
				hintByKey[wrongKey] = hint
			}
		}
	}
	return hintByKey
}

// normalizeKey makes depends_on, depends-on and dependsOn equal.
func normalizeKey(key string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(key))
}

// hintForUnknownKey suggests a replacement, in parentheses, for a key that s, the schema of a YAML mapping,
// does not have. It is empty if there is no suggestion.
func (s *shape) hintForUnknownKey(key string) string {
	if hint, ok := s.hints[normalizeKey(key)]; ok {
		return " (" + hint + ")"
	}
	if _, ok := s.fields["annotations"]; ok && strings.HasPrefix(strings.ToLower(key), "slimfaas/") {
		return " (move it under annotations)"
	}
	return suggestNearest(key, s.fieldNames())
}
