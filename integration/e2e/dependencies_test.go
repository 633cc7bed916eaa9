package e2e

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// A database with a shorter idle timeout than its application still sleeps only after the application. Also,
// a function that takes longer to start than its idle timeout is not stopped while it starts.
//
// A new scaler leader stops nothing in its first seconds, so the application's timeout is longer than that.
func TestDependencyStopsAfterItsDependent(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "shop", Annotations: map[string]string{"DependsOn": "database", "TimeoutSecondBeforeSetReplicasMin": "10"}},
		{Name: "database", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}},
		{
			Name: "late", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"},
			Env: map[string]string{"START_DELAY_MS": "4000"},
		},
	}, func(c *cluster.Cluster, _ harness.Records) {
		if status, body, err := c.Get(0, "/function/shop/x"); err != nil || status != 200 {
			t.Fatalf("the first call: %d %s, %v", status, body, err)
		}
		start := time.Now()
		c.Eventually(30*time.Second, "both sleep", func() error {
			databaseReplicas := c.Replicas("database") // read first, so that a stop between the two reads is harmless
			shopReplicas := c.Replicas("shop")
			if shopReplicas > 0 && databaseReplicas == 0 {
				t.Fatalf("the database was stopped %v after the last call, and the shop has not", time.Since(start))
			}
			if shopReplicas+databaseReplicas > 0 {
				return fmt.Errorf("%d of the shop, %d of the database", shopReplicas, databaseReplicas)
			}
			return nil
		})
		c.Eventually(20*time.Second, "a caller that keeps retrying succeeds", func() error {
			status, body, err := c.Do(0, "GET", "/function/late/x", http.Header{"Prefer": {"wait=0"}}, nil)
			if status != 200 || err != nil {
				return fmt.Errorf("%d %s, %w", status, body, err)
			}
			return nil
		})
	})
}
