//go:build compose

package compose

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testRestrictedOutput uses a health check, because Docker's status of a crashed container quotes no output.
func testRestrictedOutput(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	const marker = "postgres://app:marker@db"
	s.createFunction(t, "leaky", func(c *containerSpec) {
		c.Labels["SlimFaas/ReplicasMin"] = "1"
		c.Healthcheck = &healthCheck{Test: []string{"CMD", "/demo-function", "fail", marker}, Interval: time.Second}
	})
	waitUntilDiscovered(t, "leaky")
	harness.CheckOutputIsRestricted(t, edgeURL, operatorURL, "leaky", marker)
}
