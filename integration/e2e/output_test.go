package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestOnlyOperatorsSeeOutputOfFailingReplicas(t *testing.T) {
	parallelAfterSharedCluster(t)
	const crash, check = "postgres://app:crash@db", "postgres://app:check@db"
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  crashing:
    command: [%[1]q, fail, %[2]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
  unhealthy:
    command: [%[1]q]
    health: {command: [%[1]q, fail, %[3]q]}
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
`, filepath.Join(cluster.Bin(), "demo-function"), crash, check),
	})
	operatorURL := fmt.Sprint("http://127.0.0.1:", c.Ports()["edge-0"]["internal"])
	harness.CheckOutputIsRestricted(t, c.URL(0), operatorURL, "crashing", crash)
	harness.CheckOutputIsRestricted(t, c.URL(0), operatorURL, "unhealthy", check)
}
