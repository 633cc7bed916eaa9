package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
)

// troublesWithin is how long a scrape waits for the queue and the other edges.
const troublesWithin = 250 * time.Millisecond

var (
	troubles = gauge("slimfaas_edge_troubles",
		"How many troubles of a kind the live page tells of. Every edge counts those of all edges.", "kind")
	troubled = gauge("slimfaas_edge_trouble",
		"1 while there is this trouble. The function is empty for troubles of jobs and of SlimFaas itself.",
		"kind", "function")
)

// Troubles shows what the rule of troubles finds. No label names a job: strangers may read an edge's metrics.
type Troubles func(context.Context) (found []health.Trouble, known bool)

// Describe implements prometheus.Collector.
func (Troubles) Describe(to chan<- *prometheus.Desc) {
	to <- troubles
	to <- troubled
}

// Collect implements prometheus.Collector.
func (find Troubles) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), troublesWithin)
	defer cancel()
	found, known := find(ctx)
	if !known {
		return // zeros would say that all is well
	}
	counts := map[health.Kind]float64{}
	for _, t := range found {
		counts[t.Kind]++
		if t.Function != "" || counts[t.Kind] == 1 {
			to <- prometheus.MustNewConstMetric(troubled, prometheus.GaugeValue, 1, string(t.Kind), t.Function)
		}
	}
	for _, kind := range health.Kinds {
		to <- prometheus.MustNewConstMetric(troubles, prometheus.GaugeValue, counts[kind], string(kind))
	}
}
