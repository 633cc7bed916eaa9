package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestEveryEdgeExportsProblemsOfOtherEdges(t *testing.T) {
	harness.LimitedParallel(t)
	const edges = 3
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     edges,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "broken"}),
	})
	for edge := range edges {
		c.Eventually(time.Minute, "the failures at the first edge are exported", func() error {
			if _, _, err := c.Get(0, "/function/broken/?status=500"); err != nil {
				return err
			}
			_, metrics, err := c.Get(edge, "/metrics")
			if err == nil && !strings.Contains(string(metrics), `slimfaas_edge_trouble{function="broken",kind="failing"} 1`) {
				return fmt.Errorf("edge-%d does not export the problem", edge)
			}
			return err
		})
	}
}
