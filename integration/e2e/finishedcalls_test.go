package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Only the edge that has delivered a call knows its path afterwards.
func TestEveryEdgeListsThePathOfAFinishedCall(t *testing.T) {
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "billing"}),
	})
	status, header, _, err := c.Send(0, http.MethodPut, "/async-function/billing/charge?token=s3cret", nil, nil)
	if err != nil || status != http.StatusAccepted {
		t.Fatalf("PUT /async-function/billing/charge = %d, %v, want 202", status, err)
	}
	callPath := "/async-calls/" + header.Get("SlimFaas-Element-Id")
	for edge := range 2 {
		for _, path := range []string{"/async-calls?state=Finished", callPath + "/details"} {
			c.Eventually(testkit.Deadline, "the finished call has its method and path", func() error {
				_, body, err := c.Do(edge, http.MethodGet, path, nil, nil)
				for _, want := range []string{`"State":"Succeeded"`, `"Method":"PUT"`, `"Path":"/charge"`} {
					if !strings.Contains(string(body), want) || strings.Contains(string(body), "s3cret") {
						return fmt.Errorf("GET %s at edge %d = %s, %w; want %s and no query", path, edge, body, err, want)
					}
				}
				return nil
			})
		}
	}
	// Its caller may read a call's status without being an operator.
	if _, body, err := c.Do(0, http.MethodGet, callPath, nil, nil); err != nil || strings.Contains(string(body), "/charge") {
		t.Errorf("GET %s = %s, %v, want no path", callPath, body, err)
	}
}
