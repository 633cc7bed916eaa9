package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
)

const metricsIntro = `# Metrics

Each program serves these metrics in the Prometheus format at ` + "`/metrics`" + `, in addition to the usual
` + "`go_*` and `process_*`" + ` metrics. [Monitoring](../operations/monitoring.md) explains how to scrape them, and has
alerts and a Grafana dashboard. Prometheus renames the label ` + "`job`" + ` to ` + "`exported_job`" + `, unless you set
` + "`honor_labels`" + `. Each queue node reports the whole queue, so combine a function's queue metrics with
` + "`max`, not `sum`" + `.

An edge's gauges of a function's calls, such as ` + "`slimfaas_edge_in_flight`" + `, disappear 5 minutes after its last
call, so add ` + "`or on() vector(0)`" + ` to queries.
`

var programs = []string{"edge", "queue", "scaler"}

// distributions has the metrics that are neither counters nor gauges. A collector states a metric's type only with a
// sample, so TestMetricsReferencedByRulesAndDocsExist compares the page's types with those of running programs.
var distributions = map[string]string{
	"http_request_duration_seconds":            "histogram",
	"slimfaas_edge_call_seconds":               "histogram",
	"slimfaas_edge_wake_seconds":               "histogram",
	"slimfaas_job_wait_seconds":                "summary",
	"slimfaas_metrics_scrape_duration_seconds": "histogram",
	"slimfaas_scaler_pass_seconds":             "summary",
}

// listMetricLabels returns the labels of a program's own metrics by name, from its `surface` command.
func listMetricLabels(ctx context.Context, program string) (map[string]string, error) {
	output, err := exec.CommandContext(ctx, program, "surface").Output()
	if err != nil {
		return nil, fmt.Errorf("ask %s for its metrics: %w; run make build first", program, err)
	}
	labelsByName := map[string]string{}
	for line := range strings.Lines(string(output)) {
		description, isMetric := strings.CutPrefix(line, "metric ")
		if name, labels, _ := strings.Cut(description, " |"); isMetric && metricPattern.MatchString(name) {
			labelsByName[name] = strings.TrimSpace(labels)
		}
	}
	return labelsByName, nil
}

// renderMetrics returns the metrics page. The help texts come from the source, and the labels from the programs.
func renderMetrics(code *inventory) (string, error) {
	var b strings.Builder
	var errs []error
	b.WriteString(generatedNotice + metricsIntro)
	for _, program := range programs {
		helpByName := maps.Clone(code.metricHelp[program])
		maps.Copy(helpByName, code.metricHelp["shared"])
		labelsByName := code.metricLabels[program]
		names := slices.AppendSeq(slices.Collect(maps.Keys(helpByName)), maps.Keys(labelsByName))
		slices.Sort(names)
		fmt.Fprintf(&b, "\n## %s\n", program)
		writeTableHeader(&b, "Metric", "Type", "Labels", "Description")
		for _, name := range slices.Compact(names) {
			if helpByName[name] == "" {
				errs = append(errs, fmt.Errorf("metric %s of %s has no help text, or not a literal one", name, program))
			}
			labels, isDescribed := labelsByName[name]
			if !isDescribed {
				errs = append(errs, fmt.Errorf("`%s surface` does not list the metric %s; add its collector", program, name))
			}
			writeRow(&b, "`"+name+"`", metricType(name), strings.ReplaceAll(labels, ",", ", "), helpByName[name])
		}
	}
	return b.String(), errors.Join(errs...)
}

// metricType follows Prometheus's convention that the name of a counter, and only that, ends in "total".
func metricType(name string) string {
	if distribution, ok := distributions[name]; ok {
		return distribution
	}
	if strings.HasSuffix(name, "total") {
		return "counter"
	}
	return "gauge"
}
