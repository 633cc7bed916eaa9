package integration

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// mustCPUTime is like testkit.CPUTime but fails the test if a process cannot be read.
func mustCPUTime(t *testing.T, pids []int) time.Duration {
	t.Helper()
	used, err := testkit.CPUTime(pids...)
	must(t, err)
	return used
}
