package web

import (
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDashboardShowsPortsAndConnections(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	port := cluster.ReservePortRange(t, 1)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{fmt.Sprint("EDGE_LISTEN_PORTS=", port)},
		Functions: fmt.Sprintf(`  db:
    command: [%q]
    annotations: {SlimFaas/Function: "true", SlimFaas/Listen: "%d/tcp", SlimFaas/TcpAllowFrom: 10.0.0.0/8}
`, filepath.Join(cluster.Bin(), "demo-function"), port),
	})
	c.Eventually(30*time.Second, "the port is open", func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err
	})
	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the list shows the connection", jsRowContains("db", "1 open TCP connection"))
	page.waitFor("the list has the port instead of a link",
		fmt.Sprintf("%s.querySelector('.url').innerText.trim() === '%d/tcp (exposed)'", jsRow("db"), port))
	page.waitFor("db opens", jsOpenRow("db"))
	page.waitFor("the configuration has the port", jsPageContains(fmt.Sprintf("%d/tcp (exposed to 10.0.0.0/8)", port)))
	page.waitFor("no HTTP call is offered", "!document.body.innerText.includes('slimfaas call')")
	page.waitFor("nothing is about async calls", "!/async|backlog/i.test(document.querySelector('section').innerText)")
	page.checkAccessibility("a TCP function")
}

// Only a container can be unreachable, so the test lets the rows in the page inherit that field.
func TestDashboardOffersNoCallToUnreachableFunction(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  db:
    command: [%q]
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("db opens", jsOpenRow("db"))
	page.waitFor("the form is offered", jsPageContains("Send async"))
	page.waitFor("db becomes unreachable, and a call changes its row", `{
		Object.defineProperty(Object.prototype, "Unreachable", { value: "no network" });
		[...document.querySelectorAll("button")].find((b) => b.innerText === "Send").click();
		true
	}`)
	page.waitFor("no call is offered",
		jsPageContains("slimfaas explain db")+" && !/Send async|slimfaas call/.test(document.body.innerText)")
}
