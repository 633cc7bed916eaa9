package command

import (
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/metrics"
	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/shared/obs"
)

// publicInterface lists the parts of a queue node's public interface, such as routes and metrics, other than
// its settings and subcommand names.
func publicInterface() []string {
	return slices.Concat(operate.Surface(), httpapi.Surface(), obs.Surface(obs.Registry("queue"), metrics.Collector{}))
}
