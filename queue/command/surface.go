package command

import (
	"github.com/slimfaas/slimfaas/queue/internal/metrics"
	"github.com/slimfaas/slimfaas/shared/obs"
)

// listSurface lists the metrics of a queue node, for the generator of their reference page.
func listSurface() []string {
	return obs.DescribeMetrics(obs.NewRegistry("queue"), metrics.Collector{}, obs.CertificateCollector{})
}
