package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// A function has series of its calls from the first one on. There may be many functions, so its durations have fewer buckets than those of all
// functions together.
var (
	calls = prometheus.NewDesc("slimfaas_edge_calls_total",
		"Calls of a function that have ended, by class of status (aborted: there was no whole answer) and kind: sync, async (tries), event.", []string{"function", "kind", "code"}, nil)
	callSeconds = prometheus.NewDesc("slimfaas_edge_call_seconds",
		"How long they took; a sync call from its first byte to the last one of the answer, with the wait for a replica.", []string{"function", "kind"}, nil)

	// The names and labels of the original. It has two more labels, controller and action, which are always empty, as labels that are not
	// there are for Prometheus.
	requestLabels  = []string{"code", "method", "endpoint"}
	received       = prometheus.NewDesc("http_requests_received_total", "Requests that were answered, by class of status (aborted: there was no whole answer).", requestLabels, nil)
	requestSeconds = prometheus.NewDesc("http_request_duration_seconds", "How long they took, from the first byte to the last one of the answer.", requestLabels, nil)
)

func collectCalls(to chan<- prometheus.Metric, f *replica.Function) {
	for kind, all := range f.Calls.Called {
		var together counters.Figures
		for _, figures := range all.Figures() {
			// Successes and faults begin at 0, or Prometheus would not see the first one as an increase.
			if figures.Count > 0 || figures.Class == counters.Successful || figures.Class == counters.ServerError {
				to <- prometheus.MustNewConstMetric(calls, prometheus.CounterValue, float64(figures.Count), f.Name(), kind.String(), figures.Class.String())
			}
			together.Add(figures)
		}
		histogram(to, callSeconds, together, 2, f.Name(), kind.String()) // up to 1 ms, 4 ms … 70 min
	}
}

func collectRequests(to chan<- prometheus.Metric, requests *counters.Requests) {
	for line := range requests.All {
		for _, figures := range line.Calls.Figures() {
			if figures.Count > 0 {
				labels := []string{figures.Class.String(), line.Method, line.Endpoint}
				to <- prometheus.MustNewConstMetric(received, prometheus.CounterValue, float64(figures.Count), labels...)
				histogram(to, requestSeconds, figures, 1, labels...)
			}
		}
	}
}

// histogram with every step-th bucket of the figures, from the first one on.
func histogram(to chan<- prometheus.Metric, desc *prometheus.Desc, f counters.Figures, step int, labels ...string) {
	buckets := map[float64]uint64{}
	for i := 0; i < counters.Buckets-1; i += step {
		buckets[counters.Bound(i)] = f.Within[i]
	}
	to <- prometheus.MustNewConstHistogram(desc, f.Count, f.Seconds, buckets, labels...)
}
