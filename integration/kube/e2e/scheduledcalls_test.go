package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestScheduledCallReachesPrivateFunction(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	// With a start in the past, the schedule is due at once.
	applyManifest(t, functionManifest("Deployment", "nightly", "IdleTimeout", "1s", "DefaultVisibility", "Private",
		"Schedules", `[{"Schedule":"@yearly","Since":"2020-01-01T00:00:00Z","Method":"GET","Path":"/hello/x"}]`))
	t.Cleanup(func() { kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/nightly") })
	eventually(t, testkit.Deadline, "the call succeeds, and the function sleeps", func() error {
		output, err := tryKubectl(t.Context(), "", "exec", "-n", namespace, "deployment/slimfaas-edge", "--",
			"/edge", "explain", "nightly")
		if err != nil {
			return err
		}
		if desired, _ := replicaCounts(t, "deployment", "nightly"); desired > 0 || !strings.Contains(output, "Succeeded") {
			return fmt.Errorf("explain shows: %s", output)
		}
		return nil
	})
}
