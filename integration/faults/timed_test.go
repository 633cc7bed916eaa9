package faults

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/integration/internal/testcalls"
)

// The run that enforces time limits skips the tests that call LimitedParallel, so a limit in one could never fail.
func TestNoTimeLimitIsSkipped(t *testing.T) {
	timed, err := testcalls.Find(".", "CheckDuration")
	harness.Must(t, err)
	skipped, err := testcalls.Find(".", "LimitedParallel")
	harness.Must(t, err)
	for _, name := range timed {
		if slices.Contains(skipped, name) {
			t.Errorf("%s checks a time limit, so it must call TimedParallel instead of LimitedParallel", name)
		}
	}
}
