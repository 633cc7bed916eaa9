package metrics

import "github.com/prometheus/client_golang/prometheus"

// Workers returns a collector for the number of connected workers.
func Workers(connected func() int) prometheus.Collector {
	return prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "slimfaas_edge_workers", Help: "Connections of workers that this edge holds."},
		func() float64 { return float64(connected()) })
}
