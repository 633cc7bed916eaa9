package decide

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// HasStartTimedOut reports whether f has had its time to become ready, given the decision d. The idle timeout stops an
// unready function after that time too, but counts it from the last call. That is a moment before a wake, and may be
// long before the replacement of a replica.
func (f *Function) HasStartTimedOut(now time.Time, d *Decision) bool {
	if f.ReadyReplicas > 0 || len(f.ReadyFor) > 0 || f.ExternallyManaged {
		return false
	}
	hadMostOfItsTime := f.isStartOverdue(now.Add(f.effectiveStartTimeout() / 2))
	return f.isStartOverdue(now) || (d.Code == function.CodeIdleTimeout && hadMostOfItsTime)
}
