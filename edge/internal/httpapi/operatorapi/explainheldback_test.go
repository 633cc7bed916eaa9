package operatorapi

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestBacklogEstimate(t *testing.T) {
	t.Parallel()
	const dayMs = 24 * 60 * 60 * 1000
	for want, d := range map[string]*wire.FunctionDemand{
		"of 3 will be done in 20s": {Queued: 1, Waiting: 2, RateLimited: 2},
		"of 3 will be done in 24s": {Waiting: 3, RateLimited: 3, NextTryInMs: 4000},
		// The key's holder is running, and an unrelated call is delayed.
		"of 3 will be done in 30s, or later if ordering keys hold it up": {
			Running: 1, Waiting: 4, Blocked: 3, NextTryInMs: dayMs,
		},
	} {
		d.RateLimit = "6/1m"
		if got := describeRateLimit("6/1m", d); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
