package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// A function's series appear with its first call. Since there may be many functions, their histograms have
// fewer buckets than the request histogram.
var (
	callsDesc = prometheus.NewDesc("slimfaas_edge_calls_total",
		"Completed calls to a function. kind is sync, async (one per attempt) or event. code is the status class, or "+
			"aborted if the response was incomplete.", []string{"function", "kind", "code"}, nil)
	callSecondsDesc = prometheus.NewDesc("slimfaas_edge_call_seconds",
		"Duration of calls to a function, in seconds. For a sync call, from the first request byte to the last response "+
			"byte, including any wait for a replica.",
		[]string{"function", "kind"}, nil)

	// These names and labels match SlimFaas for .NET. Its labels "controller" and "action" are omitted
	// because they are always empty, which Prometheus treats as absent.
	requestLabels = []string{"code", "method", "endpoint"}
	requestsDesc  = prometheus.NewDesc("http_requests_received_total",
		"HTTP requests served by this edge, by status class (aborted if the response was incomplete).", requestLabels, nil)
	requestSecondsDesc = prometheus.NewDesc("http_request_duration_seconds",
		"Duration of HTTP requests, in seconds, from the first request byte to the last response byte.", requestLabels, nil)
)

func collectCalls(ch chan<- prometheus.Metric, f *replica.Function) {
	for kind, calls := range f.Calls.ByKind {
		var total counters.ClassStats
		for _, stats := range calls.Stats() {
			// Export 2xx and 5xx from zero, or Prometheus would not see the first call as an increase.
			if stats.Count > 0 || stats.StatusClass == counters.Successful || stats.StatusClass == counters.ServerError {
				ch <- prometheus.MustNewConstMetric(callsDesc, prometheus.CounterValue, float64(stats.Count), f.Name(),
					kind.String(), stats.StatusClass.String())
			}
			total.Add(stats)
		}
		// Export every second bucket, which gives the upper bounds 1 ms, 4 ms, …, 70 min.
		collectHistogram(ch, callSecondsDesc, total, 2, f.Name(), kind.String())
	}
}

func collectRequests(ch chan<- prometheus.Metric, requests *counters.Requests) {
	for route := range requests.All {
		for _, stats := range route.Calls.Stats() {
			if stats.Count > 0 {
				labels := []string{stats.StatusClass.String(), route.Method, route.Endpoint}
				ch <- prometheus.MustNewConstMetric(requestsDesc, prometheus.CounterValue, float64(stats.Count), labels...)
				collectHistogram(ch, requestSecondsDesc, stats, 1, labels...)
			}
		}
	}
}

// collectHistogram sends a histogram made of one in every bucketStride buckets of stats, starting with the
// first.
func collectHistogram(
	ch chan<- prometheus.Metric, desc *prometheus.Desc, stats counters.ClassStats, bucketStride int, labels ...string,
) {
	buckets := map[float64]uint64{}
	for i := 0; i < counters.NumBuckets-1; i += bucketStride {
		buckets[counters.BucketBound(i)] = stats.CumulativeCounts[i]
	}
	ch <- prometheus.MustNewConstHistogram(desc, stats.Count, stats.TotalSeconds, buckets, labels...)
}
