package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const metricsIntro = `# Metrics

Each program serves these metrics in the Prometheus format at ` + "`/metrics`" + `, in addition to the usual
` + "`go_*` and `process_*`" + ` metrics. [Monitoring](../operations/monitoring.md) explains how to scrape them, and has
alerts and a Grafana dashboard. Prometheus renames the label ` + "`job`" + ` to ` + "`exported_job`" + `, unless you set
` + "`honor_labels`" + `. Each queue node reports the whole queue, so combine a function's queue metrics with
` + "`max`, not `sum`" + `.
`

// renderMetrics returns the metrics page. The help texts come from the source, and types and labels from the
// surface list.
func renderMetrics(code *inventory) (string, error) {
	var b strings.Builder
	var errs []error
	b.WriteString(generatedNotice + metricsIntro)
	for _, program := range []string{"edge", "queue", "scaler"} {
		helpByName := maps.Clone(code.metricHelp[program])
		maps.Copy(helpByName, code.metricHelp["shared"])
		observed := code.surfaceFacts("metric " + program)
		names := slices.AppendSeq(slices.Collect(maps.Keys(helpByName)), maps.Keys(observed))
		slices.Sort(names)
		fmt.Fprintf(&b, "\n## %s\n", program)
		writeTableHeader(&b, "Metric", "Type", "Labels", "Description")
		for _, name := range slices.Compact(names) {
			if helpByName[name] == "" {
				errs = append(errs, fmt.Errorf("metric %s of %s has no help text, or not a literal one", name, program))
			}
			if observed[name] == "" {
				errs = append(errs, fmt.Errorf("metric %s of %s is not in the surface list; run make surface", name, program))
			}
			labels, metricType, _ := strings.Cut(observed[name], "}")
			labels = strings.ReplaceAll(strings.TrimPrefix(labels, "{"), ",", ", ")
			metricType = cmp.Or(strings.TrimPrefix(metricType, ", "), metricTypeByConvention(name))
			writeRow(&b, "`"+name+"`", metricType, labels, helpByName[name])
		}
	}
	return b.String(), errors.Join(errs...)
}

// metricTypeByConvention returns the type of a metric that the surface test does not see a sample of.
func metricTypeByConvention(name string) string {
	if strings.HasSuffix(name, "total") {
		return "counter"
	}
	return "gauge"
}
