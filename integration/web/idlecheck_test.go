package web

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDashboardShowsABusyFunctionAndForcesItToSleep(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  indexer:
    command: [%q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"
      SlimFaas/IdleCheck: '{"path": "/hello/x", "contains": "idle", "headers": {"X-Key": "s3cret"}}'
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	expectGet(t, c, "/function/indexer/hello/x", 200)
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=indexer")
	page.waitFor("the row says why it is awake", jsRowContains("indexer", "it is busy"))
	page.waitFor("the check is shown without its header",
		jsPageContains("GET /hello/x returns 2xx with idle")+" && !"+jsPageContains("s3cret"))
	page.waitFor("it is forced to sleep", jsClickButton("Force sleep"))
	page.waitFor("it sleeps", jsRowContains("indexer", "Asleep"))
}
