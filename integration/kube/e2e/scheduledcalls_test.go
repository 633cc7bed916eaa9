package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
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
	eventually(t, 2*time.Minute, "the call succeeds, and the function sleeps", func() error {
		output := edgeExplainOutput(t, "nightly")
		if desired, _ := replicaCounts(t, "deployment", "nightly"); desired > 0 || !strings.Contains(output, "Succeeded") {
			return fmt.Errorf("explain shows: %s", output)
		}
		return nil
	})
}
