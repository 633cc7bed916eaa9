package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

// healthTimeout is how long a scrape waits for the queue and the other edges.
const healthTimeout = 250 * time.Millisecond

var (
	issueCountDesc = newDesc("slimfaas_edge_troubles",
		"How many troubles of a kind the live page tells of. Every edge counts those of all edges.", "kind")
	issueDesc = newDesc("slimfaas_edge_trouble",
		"1 while there is this trouble. The function is empty for troubles of jobs and of SlimFaas itself.",
		"kind", "function")
)

// HealthCollector exports the health issues that the function returns. known is false if they could not be
// determined. No label names a job, because external callers may read an edge's metrics.
type HealthCollector func(context.Context) (found []health.Issue, known bool)

// Describe implements prometheus.Collector.
func (HealthCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- issueCountDesc
	ch <- issueDesc
}

// Collect implements prometheus.Collector.
func (find HealthCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	found, known := find(ctx)
	if !known {
		return // zeros would claim that all is well
	}
	counts := map[health.Kind]float64{}
	for _, t := range found {
		counts[t.Kind]++
		if t.Function != "" || counts[t.Kind] == 1 {
			ch <- prometheus.MustNewConstMetric(issueDesc, prometheus.GaugeValue, 1, string(t.Kind), t.Function)
		}
	}
	for _, kind := range health.Kinds {
		ch <- prometheus.MustNewConstMetric(issueCountDesc, prometheus.GaugeValue, counts[kind], string(kind))
	}
}
