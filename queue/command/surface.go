package command

import (
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/metrics"
	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/queue/internal/streamapi"
	"github.com/slimfaas/slimfaas/shared/obs"
)

// publicInterface lists what users of a queue node can rely on, one item per string: the JSON output of the
// operator subcommands, the HTTP routes and the metrics. Each package's Surface function contributes its own
// items. The node's settings are not included.
func publicInterface() []string {
	return slices.Concat(operate.Surface(), httpapi.Surface(), streamapi.Surface(),
		obs.DescribeMetrics(obs.NewRegistry("queue"), metrics.Collector{}))
}
