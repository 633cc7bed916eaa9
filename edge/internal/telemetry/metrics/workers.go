package metrics

import "github.com/prometheus/client_golang/prometheus"

// Workers shows how many workers are connected.
func Workers(connected func() int) prometheus.Collector {
	return prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "slimfaas_edge_workers", Help: "Connections of workers that this edge holds."},
		func() float64 { return float64(connected()) })
}
