package metrics

import "github.com/prometheus/client_golang/prometheus"

// NewWorkersGauge returns a collector for the number of workers, the replicas that connect to this edge over
// WebSocket.
func NewWorkersGauge(countConnected func() int) prometheus.Collector {
	return prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "slimfaas_edge_workers", Help: "WebSocket workers connected to this edge."},
		func() float64 { return float64(countConnected()) })
}
