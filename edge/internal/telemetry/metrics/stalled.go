package metrics

import "github.com/prometheus/client_golang/prometheus"

var (
	stalledBytesDesc = newDesc("slimfaas_edge_stalled_bytes",
		"Bytes that stalled HTTP/2 streams count as against EDGE_MAX_STALLED_BYTES.")
	evictedStreamsDesc = newDesc("slimfaas_edge_stalled_streams_evicted_total",
		"Stalled HTTP/2 streams that were refused or reset to stay within EDGE_MAX_STALLED_BYTES.")
)

// StallCollector exports the state of the budget for stalled HTTP/2 streams.
type StallCollector func() (stalledBytes int64, evicted uint64)

// Describe implements prometheus.Collector.
func (StallCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- stalledBytesDesc
	ch <- evictedStreamsDesc
}

// Collect implements prometheus.Collector.
func (readStats StallCollector) Collect(ch chan<- prometheus.Metric) {
	stalledBytes, evicted := readStats()
	ch <- prometheus.MustNewConstMetric(stalledBytesDesc, prometheus.GaugeValue, float64(stalledBytes))
	ch <- prometheus.MustNewConstMetric(evictedStreamsDesc, prometheus.CounterValue, float64(evicted))
}
