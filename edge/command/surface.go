package command

import (
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/eventapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/operatorapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/streamapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/shared/obs"
)

// listSurface lists the edge's public interface: its routes, JSON fields and metrics. Package surface
// compares this list between releases to detect incompatible changes.
func listSurface() []string {
	bodies := httpapi.Surface(asyncapi.JSON, eventapi.JSON, jobapi.JSON, operatorapi.JSON, statusapi.JSON, streamapi.JSON)
	// The metrics are only described, never collected, so their collectors need no data sources.
	return slices.Concat(route.Surface(), bodies, dashboard.Surface(),
		obs.DescribeMetrics(obs.NewRegistry("edge"), &metrics.Collector{}, metrics.NewWakeHistogram(),
			metrics.HealthCollector(nil), metrics.NewWorkersGauge(nil), metrics.PortsCollector(nil),
			metrics.StallCollector(nil)))
}
