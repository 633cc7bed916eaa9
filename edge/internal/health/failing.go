package health

import (
	"slices"
	"time"
)

// MayBeFailing reports whether c has a failure that is recent enough to raise the issue CallsFailing. Whether it does
// depends on the calls at the other edges.
func (c RecentCalls) MayBeFailing(now time.Time) bool {
	return c.FailedInWindow > 0 || slices.ContainsFunc(c.Latest, func(call Call) bool {
		return call.Failed && !isOlderThan(call.FinishedAt, failureExpiry, now)
	})
}
