package command

import (
	"github.com/slimfaas/slimfaas/queue/internal/metrics"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// listSurface lists the metrics of a queue node, for the generator of their reference page.
func listSurface() []string {
	return telemetry.DescribeMetrics(telemetry.NewRegistry("queue"), metrics.Collector{}, telemetry.CertificateCollector{})
}
