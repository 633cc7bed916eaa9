package command

import (
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// listSurface lists the edge's routes and metrics, for the generators of the reference pages.
func listSurface() []string {
	// The metrics are only described, never collected, so their collectors need no data sources.
	return slices.Concat(route.Surface(),
		telemetry.DescribeMetrics(telemetry.NewRegistry("edge"), &metrics.Collector{}, metrics.NewWakeHistogram(),
			metrics.HealthCollector(nil), metrics.NewWorkersGauge(nil), metrics.PortsCollector(nil),
			metrics.StallCollector(nil), telemetry.CertificateCollector{}))
}
