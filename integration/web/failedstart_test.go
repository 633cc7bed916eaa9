package web

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// testFailedStart checks that a function that cannot start does not look healthy once it sleeps.
func testFailedStart(t *testing.T, c *cluster.Cluster, b browser) {
	if status, body, err := c.Do(0, http.MethodPost, "/wake-function/crashing", nil, nil); err != nil || status/100 != 2 {
		t.Fatalf("POST /wake-function/crashing = %d %s, %v, want 2xx", status, body, err)
	}
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=crashing")
	page.waitFor("it crashes", jsRowContains("crashing", "Crashing"))
	page.waitFor("it is sent to sleep", jsClickButton("Sleep now"))
	page.waitFor("its row has the cause",
		jsRowContains("crashing", "Asleep")+" && "+jsRowContains("crashing", "last start failed (Crashed)"))
	page.waitFor("the details are shown as text",
		jsPageContains("ago: exit status 1")+" && document.querySelector('img') === null")
}
