package web

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// jsSubscriberCounts returns an expression that is true if a subscriber's row has these counts of lag, failed and
// expired messages.
func jsSubscriberCounts(function, counts string) string {
	return "[...document.querySelectorAll('.subscribers tbody tr')].some((row) => " +
		"[...row.cells].map((cell) => cell.textContent.trim()).join(' ') === " + jsString(function+" "+counts) + ")"
}

func TestDashboardShowsStreams(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	longName := strings.Repeat("long", 64)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  billing:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeStream: orders}
  stuck:
    command: [%[1]q]
    annotations:
      {SlimFaas/Function: "true", SlimFaas/SubscribeStream: "audit,Private:%[2]s", SlimFaas/StreamMaxLength: "2"}
    environment: {START_DELAY_MS: "3600000"}
`, filepath.Join(cluster.Bin(), "demo-function"), longName),
	})
	publish := func(path string) {
		t.Helper()
		status, body, err := c.Do(0, http.MethodPost, "/publish-stream/"+path, nil, []byte("{}"))
		if err != nil || status != http.StatusAccepted {
			t.Fatalf("publishing to %s: %d %s, %v", path, status, body, err)
		}
	}
	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the streams open", jsOpenTab("Streams"))
	page.waitFor("the subscribers are listed",
		jsSubscriberCounts("billing", "0 0 0")+" && "+jsSubscriberCounts("stuck", "0 0 0")+" && "+jsPageContains(longName))

	publish("orders/status/200")
	publish("orders/status/400")
	for range 5 {
		publish("audit")
	}
	page.waitFor("the failure is counted", jsSubscriberCounts("billing", "1 1 0"))
	page.waitFor("the lag and the expired messages are counted", jsSubscriberCounts("stuck", "2 0 3"))
	page.waitFor("the retention is shown", jsPageContains("Keeps up to 2 messages for 7d."))
	page.checkAccessibility("the streams")
	page.waitFor("the overview opens", jsOpenTab("Overview"))
	page.waitFor("the loss is a problem",
		"document.querySelector('header').textContent.includes('stuck missed messages of the stream audit.')")
	page.waitFor("the streams open again", jsOpenTab("Streams"))

	page.waitFor("a subscriber opens",
		"[...document.querySelectorAll('.subscribers a')].find((a) => a.textContent === 'billing').click(), true")
	page.waitFor("its dead letter names the stream",
		`/POST .status.400\s+from stream orders[^]*status 400/.test(document.querySelector('.async').innerText)`)
	page.waitFor("the dead letter opens", "document.querySelector('.async .id a').click(), true")
	page.waitFor("its details name the stream", jsPageContains("Read from stream orders"))
}
