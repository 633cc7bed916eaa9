package e2e

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestOnlyOperatorsSeeTerminationMessage(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	const marker = "postgres://app:marker@db"
	applyManifest(t, strings.Replace(functionManifest("Deployment", "leaky", "ReplicasMin", "1"), "          ports:",
		"          args: [fail, \""+marker+"\"]\n          terminationMessagePolicy: FallbackToLogsOnError\n          ports:", 1))
	t.Cleanup(func() { kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/leaky") })
	harness.CheckOutputIsRestricted(t, publicURL(), forwardOperatorPort(t), "leaky", marker)
}
