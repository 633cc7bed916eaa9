package web

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// billingScript fails /charge until the file "fixed" exists, and appends the paths that succeed to the file "steps".
const billingScript = `const fs = require("fs");
require("http").createServer(({ method, url }, response) => {
  if (url === "/refund") return response.writeHead(422).end('{"error": "no such payment"}');
  if (url === "/charge" && !fs.existsSync(__dirname + "/fixed")) {
    return response.writeHead(500).end('{"error": "invalid API key"}');
  }
  if (method === "POST") fs.appendFileSync(__dirname + "/steps", url);
  response.end();
}).listen(process.env.PORT, "127.0.0.1");`

// jsClickLink returns an expression that clicks the first link with this text. It is true if there was one.
func jsClickLink(text string) string {
	return "((a) => (a?.click(), a !== undefined))([...document.links].find((a) => a.innerText.trim() === " +
		jsString(text) + "))"
}

// jsCallColumn returns an expression that is true if a column of the table of calls has these comma-separated texts.
func jsCallColumn(column, want string) string {
	return fmt.Sprintf("[...document.querySelectorAll('.call-list td.%s')].map((td) => td.innerText.trim()).join() === %s",
		column, jsString(want))
}

func jsFindCall(id string) string {
	return "((e) => (e.value = " + jsString(id) + ", e.dispatchEvent(new Event('input'))))" +
		"(document.querySelector('.call-filters input'))"
}

// submitCall sends an async call with one header, and returns its ID.
func submitCall(t *testing.T, c *cluster.Cluster, path, header, value string) string {
	status, fields, body, err := c.Send(0, http.MethodPost, "/async-function/"+path, http.Header{header: {value}},
		[]byte(`{"amount": 4200}`))
	if err != nil || status != http.StatusAccepted {
		t.Errorf("POST %s: %d %s, %v", path, status, body, err)
	}
	return fields.Get("SlimFaas-Element-Id")
}

func TestCallsTab(t *testing.T) {
	testkit.SkipIfShort(t)
	if _, err := exec.LookPath("node"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("Node.js is not installed")
	}
	b := startBrowser(t)
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("billing.js", billingScript)
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: fmt.Sprintf(`  billing:
    command: [node, %q]
    annotations: {SlimFaas/Function: "true", SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": [3600]}}'}
  mailer:
    command: [%q]
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(dir, "billing.js"), filepath.Join(cluster.Bin(), "demo-function"))})
	const key = "Slimfaas-Ordering-Key"
	charge := submitCall(t, c, "billing/charge", key, "booking-200")
	submitCall(t, c, "billing/issue", key, "booking-200")
	submitCall(t, c, "billing/refund", key, "booking-17")
	reminder := submitCall(t, c, "mailer/reminders/booking-200?language=en", "Slimfaas-Delay", "24h")

	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the tab opens", jsOpenTab("Calls"))
	page.waitFor("the pending calls are listed", jsCallColumn("phase", "Retrying,Blocked,Delayed"))
	page.waitFor("the headline has a link instead of the ID", fmt.Sprintf(
		"((h) => !!h.querySelector('a[href*=%[1]q]') && !h.textContent.includes(%[1]q))(document.querySelector('header'))",
		charge))
	page.checkAccessibility("calls")
	page.waitFor("a state is chosen", jsClickLink("Dead letters 1"))
	page.waitFor("the dead letter is listed", jsCallColumn("path", "POST /refund"))
	page.waitFor("all states are chosen", jsClickLink("All pending"))
	page.waitFor("the pending calls are back", jsPageContains("/charge"))
	page.waitFor("a function is chosen",
		"((e) => (e.value = 'mailer', e.dispatchEvent(new Event('change'))))(document.querySelector('select'))")
	page.waitFor("only its call is listed", jsCallColumn("fn", "mailer"))
	page.waitFor("all calls are retried", jsClickButton("Retry all now"))
	page.waitFor("the delay stays", jsPageContains("No call waits for a retry."))

	page.waitFor("an ID is entered", jsFindCall(" "+charge))
	page.waitFor("the call is shown with those that share its key",
		jsCallColumn("path", "POST /charge,POST /issue")+" && "+jsPageContains("amount"))
	page.checkAccessibility("a call that is retried")
	page.waitFor("cancelling asks first", jsClickButton("Cancel call"))
	page.waitFor("it says what is skipped", jsPageContains("run without it"))

	write("fixed", "")
	page = b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the first click", jsClickLink("Show calls"))
	page.waitFor("the cause is shown", jsPageContains("invalid API key"))
	page.saveForReview("calls of a function")
	page.waitFor("the second click", jsClickButton("Retry now"))
	c.Eventually(waitTimeout, "both steps have run in order", func() error {
		if steps, _ := os.ReadFile(filepath.Join(dir, "steps")); string(steps) != "/charge/issue" {
			return fmt.Errorf("the steps are %q", steps)
		}
		return nil
	})
	for id, text := range map[string]string{charge: "Succeeded", reminder: "Delayed", "unknown": "No call has this ID"} {
		page.waitFor("a call has its own address", "location.hash = '#c="+id+"', "+jsPageContains(text))
	}
	testFindsCallInBacklog(t, c, page)
}

// testFindsCallInBacklog uses delayed calls, because a list has to scan all of those.
func testFindsCallInBacklog(t *testing.T, c *cluster.Cluster, page tab) {
	const callers = 100
	count := 200
	isFull := os.Getenv("SLIMFAAS_FULL") != ""
	if isFull {
		count = 100_000
	}
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range count / callers {
				submitCall(t, c, "mailer/hay", "Slimfaas-Delay", "24h")
			}
		})
	}
	wg.Wait()
	id := submitCall(t, c, "mailer/needle", "Slimfaas-Delay", "24h")
	page.waitFor("the tab opens", "location.hash = '#tab=calls', "+jsClickButton("Next page"))
	page.waitFor("the second page is shown", jsPageContains("First page")+" && !"+jsPageContains("/reminders"))
	if isFull {
		checkCostOfOpenTab(t, page)
	}
	start := time.Now()
	page.waitFor("an ID is entered", jsFindCall(id))
	page.waitFor("the call is found", jsPageContains("POST /needle"))
	t.Logf("found among %d calls in %v", count, time.Since(start))
	testkit.CheckDuration(t, "finding a call", time.Since(start), time.Second)
}

// checkCostOfOpenTab measures for how much of the time the tab has a request in progress. The queue cannot lose more of
// its rate to the tab's lists than that, even if each stopped it completely.
func checkCostOfOpenTab(t *testing.T, page tab) {
	const window = 20 * time.Second
	page.waitFor("the measurement starts", "performance.clearResourceTimings(), true")
	pause(window)
	busyMs, err := evaluate[float64](page, "performance.getEntriesByType('resource').reduce((n, r) => n + r.duration, 0)")
	share := busyMs / float64(window.Milliseconds())
	t.Logf("the open tab had a request in progress for %.2f %% of the time", 100*share)
	if err != nil || share == 0 || share >= 0.05 {
		t.Errorf("want more than 0 and less than 5 %%: %v", err)
	}
}
