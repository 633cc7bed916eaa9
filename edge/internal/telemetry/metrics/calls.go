package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// Since there may be many functions, most of their series appear only with the first call, and their histograms have
// fewer buckets than the request histogram.
var (
	callsDesc = prometheus.NewDesc("slimfaas_edge_calls_total",
		"Completed calls to a function. kind is sync, async (one per attempt) or event. code is the status class, or "+
			"aborted if the response was incomplete. An event stream that its caller leaves keeps its status class.",
		[]string{"function", "kind", "code"}, nil)
	callSecondsDesc = prometheus.NewDesc("slimfaas_edge_call_seconds",
		"Duration of calls to a function, in seconds. For a sync call, from the first request byte to the last response "+
			"byte, including any wait for a replica. An event stream or an upgraded connection counts only until its "+
			"response headers.",
		[]string{"function", "kind"}, nil)

	// These names and labels match SlimFaas for .NET. Its labels "controller" and "action" are omitted
	// because they are always empty, which Prometheus treats as absent.
	requestLabels = []string{"code", "method", "endpoint"}
	requestsDesc  = prometheus.NewDesc("http_requests_received_total",
		"HTTP requests served by this edge, by status class (aborted if the response was incomplete). An event stream "+
			"that its caller leaves keeps its status class.", requestLabels, nil)
	requestSecondsDesc = prometheus.NewDesc("http_request_duration_seconds",
		"Duration of HTTP requests, in seconds, from the first request byte to the last response byte. An event stream "+
			"or an upgraded connection counts only until its response headers.", requestLabels, nil)
)

// collectCalls sends the call series of a function. Prometheus sees no increase in a counter's first value, so some
// counters are exported from zero: 5xx before the first call of a kind, and also 2xx and aborted after it.
func collectCalls(ch chan<- prometheus.Metric, f *replica.Function) {
	sendCount := func(kind counters.Kind, class counters.StatusClass, count uint64) {
		ch <- prometheus.MustNewConstMetric(callsDesc, prometheus.CounterValue, float64(count), f.Name(),
			kind.String(), class.String())
	}
	unusedKinds := []counters.Kind{counters.Sync, counters.Async}
	if len(f.Spec().SubscribeEvents) > 0 {
		unusedKinds = append(unusedKinds, counters.Event)
	}
	for kind, calls := range f.Calls.ByKind {
		unusedKinds = slices.DeleteFunc(unusedKinds, func(k counters.Kind) bool { return k == kind })
		var total counters.ClassStats
		for _, stats := range calls.Stats() {
			if stats.Count > 0 || slices.Contains(classesFromZero, stats.StatusClass) {
				sendCount(kind, stats.StatusClass, stats.Count)
			}
			total.Add(stats)
		}
		// Export every second bucket, which gives the upper bounds 1 ms, 4 ms, …, 70 min.
		collectHistogram(ch, callSecondsDesc, total, 2, f.Name(), kind.String())
	}
	for _, kind := range unusedKinds {
		sendCount(kind, counters.ServerError, 0)
	}
}

var classesFromZero = []counters.StatusClass{counters.Successful, counters.ServerError, counters.Aborted}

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
