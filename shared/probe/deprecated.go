package probe

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Asker sends readiness probes. It is the former name of Prober.
//
// Deprecated: Use Prober.
type Asker = Prober

// Missing reports whether an error from Probe is a 404: the server responds, but does not serve the path
// (yet). It is the former name of IsNotFound.
//
// Deprecated: Use IsNotFound.
func Missing(err error) bool {
	return IsNotFound(err)
}

// Again returns how long to wait before the next probe of a path that has responded with 404 for the duration
// missingFor. It is the former name of NotFoundRetryDelay.
//
// Deprecated: Use NotFoundRetryDelay.
func Again(missingFor, minDelay time.Duration) time.Duration {
	return NotFoundRetryDelay(missingFor, minDelay)
}

// Ask probes the replica at host once, and returns nil if it is ready. It is the former name of Probe.
//
// Deprecated: Use Probe.
func (a Asker) Ask(ctx context.Context, host string, port int, health *function.Health) error {
	return a.Probe(ctx, host, port, health)
}
