package web

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// testShowsAllEdges checks that each edge's dashboard counts the calls in flight on both edges.
func testShowsAllEdges(t *testing.T, c *cluster.Cluster, b browser) {
	pages := []tab{b.openDashboard(dashboardURL(c, 0)), b.openDashboard(dashboardURL(c, 1))}
	jsShowsInFlight := func(calls string) string {
		return fmt.Sprintf("(%s?.querySelector('.flight').innerText ?? '-') === %s", jsRow("calm"), jsString(calls))
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows no call", i), jsShowsInFlight(""))
	}
	results := make(chan error, 5)
	for i := range cap(results) { // three through one edge, and two through the other
		go func() {
			status, body, err := c.Get(i%2, "/function/calm/slow?ms=6000")
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("%d %s", status, body)
			}
			results <- err
		}()
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows the calls of both", i), jsShowsInFlight("5"))
	}
	for range cap(results) {
		if err := <-results; err != nil {
			t.Errorf("a call: %v", err)
		}
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows that they have ended", i), jsShowsInFlight(""))
	}
}
