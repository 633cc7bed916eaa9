package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

// healthTimeout is how long a scrape waits for the queue and the other edges to report their health.
const healthTimeout = 250 * time.Millisecond

var (
	issueCountDesc = newDesc("slimfaas_edge_troubles",
		"Number of current problems shown on the dashboard, by kind. Every edge reports the count for the whole "+
			"installation.", "kind")
	issueDesc = newDesc("slimfaas_edge_trouble",
		"1 for each current problem. The function label is empty for problems with jobs or with SlimFaas itself.",
		"kind", "function")
	stalledDesc = newDesc("slimfaas_edge_queue_stalled",
		"1 for each function that has due async calls and has completed none for longer than its attempt timeout.",
		"function", "cause")
)

// HealthCollector adapts a function that finds health issues to a prometheus.Collector. The function returns
// false if the issues could not be determined. No label names a job, because external callers may read an
// edge's metrics.
type HealthCollector func(context.Context) (issues []health.Issue, ok bool)

// Describe implements prometheus.Collector.
func (HealthCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- issueCountDesc
	ch <- issueDesc
	ch <- stalledDesc
}

// Collect implements prometheus.Collector.
func (findIssues HealthCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	issues, ok := findIssues(ctx)
	if !ok {
		return // zeros would claim that all is well
	}
	counts := map[health.Kind]float64{}
	for _, issue := range issues {
		counts[issue.Kind]++
		if issue.StallCause != "" {
			ch <- prometheus.MustNewConstMetric(stalledDesc, prometheus.GaugeValue, 1, issue.Function, issue.StallCause)
		}
		// Issues without a function name all have the same labels, so export only the first of each kind.
		if issue.Function != "" || counts[issue.Kind] == 1 {
			ch <- prometheus.MustNewConstMetric(issueDesc, prometheus.GaugeValue, 1, string(issue.Kind), issue.Function)
		}
	}
	for _, kind := range health.KindsBySeverity {
		ch <- prometheus.MustNewConstMetric(issueCountDesc, prometheus.GaugeValue, counts[kind], string(kind))
	}
}
