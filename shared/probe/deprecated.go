package probe

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Asker is the former name of Prober.
//
// Deprecated: Use Prober.
type Asker = Prober

// Missing is the former name of IsNotFound.
//
// Deprecated: Use IsNotFound.
func Missing(err error) bool {
	return IsNotFound(err)
}

// Again is the former name of NotFoundRetryDelay.
//
// Deprecated: Use NotFoundRetryDelay.
func Again(missingFor, minDelay time.Duration) time.Duration {
	return NotFoundRetryDelay(missingFor, minDelay)
}

// Ask is the former name of Probe.
//
// Deprecated: Use Probe.
func (a Asker) Ask(ctx context.Context, host string, port int, health *function.Health) error {
	return a.Probe(ctx, host, port, health)
}
