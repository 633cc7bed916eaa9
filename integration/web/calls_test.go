package web

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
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

// jsCallCount returns an expression that is true if billing has this many calls in a state.
func jsCallCount(state string, want int) string {
	return fmt.Sprintf(
		"fetch('/async-calls?function=billing&state=%s').then((r) => r.json()).then((l) => l.length === %d)", state, want)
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
		t.Errorf("POST %s = %d %s, %v, want 202", path, status, body, err)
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
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  billing:
    command: [node, %q]
    annotations: {SlimFaas/Function: "true", SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": [3600]}}'}
  mailer:
    command: [%q]
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(dir, "billing.js"), filepath.Join(cluster.Bin(), "demo-function")),
	})
	const key = "Slimfaas-Ordering-Key"
	charge := submitCall(t, c, "billing/charge", key, "booking-200")
	submitCall(t, c, "billing/issue", key, "booking-200")
	submitCall(t, c, "billing/refund", key, "booking-17")
	reminder := submitCall(t, c, "mailer/reminders/booking-200?language=en", "Slimfaas-Delay", "24h")

	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the headline has a link instead of the ID", fmt.Sprintf(
		"((h) => !!h.querySelector('a[href*=%[1]q]') && !h.textContent.includes(%[1]q))(document.querySelector('header'))",
		charge))
	page.waitFor("the tab opens", jsOpenTab("Calls"))
	page.waitFor("the pending calls are listed", jsCallColumn("phase", "Retrying,Blocked,Delayed"))
	page.emulateDisplay(390, 844, 1, "light")
	page.waitFor("a phone has the headline in one line, and the first call in its top third",
		"document.querySelector('header').offsetHeight < 30 && "+
			"document.querySelector('.call-list tbody').getBoundingClientRect().top + scrollY < innerHeight / 3")
	page.checkAccessibility("calls")
	page.waitFor("a state is chosen", jsClickLink("Dead letters 1"))
	page.waitFor("the dead letter is listed", jsCallColumn("path", "POST /refund"))
	page.waitFor("all states are chosen", jsClickLink("All pending"))
	page.waitFor("the pending calls are back", jsPageContains("/charge"))
	page.waitFor("a function is chosen",
		"((e) => (e.value = 'mailer', e.dispatchEvent(new Event('change'))))(document.querySelector('select'))")
	page.waitFor("only its call is listed", jsCallColumn("fn", "mailer"))
	page.waitFor("no action is offered that would leave out some of the listed states",
		"!"+jsPageContains("Retry all")+" && !"+jsPageContains("Cancel all"))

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
	page.waitFor("a finished call keeps its title",
		"location.hash = '#c="+charge+"', document.querySelector('.call h2')?.innerText === 'POST /charge'")
	page.saveForReview("a finished call")
	testActionsFollowFilter(t, c, page, func() { _ = os.Remove(filepath.Join(dir, "fixed")) })
	testFindsCallInBacklog(t, c, page)
}

// testActionsFollowFilter begins without pending calls of billing, and with two that have succeeded.
func testActionsFollowFilter(t *testing.T, c *cluster.Cluster, page tab, breakPayments func()) {
	page.waitFor("earlier dead letters are deleted", jsFetch("DELETE", "/dead-letters/billing"))
	page.waitFor("the page knows", "location.hash = '', "+jsRowContains("billing", "Ready")+" && !"+jsPageContains("dead letter"))
	page.waitFor("the tab opens", "location.hash = '#tab=calls&fn=billing', true")
	page.waitFor("it has the finished calls, because none is pending", jsCallColumn("phase", "Succeeded,Succeeded")+
		" && "+jsPageContains("stay for 10m")+" && "+jsPageContains("Stream deliveries are not listed."))
	page.waitFor("they have their paths", "["+jsCallColumn("path", "POST /issue,POST /charge")+", "+
		jsCallColumn("path", "POST /charge,POST /issue")+"].includes(true)")
	page.checkAccessibility("finished calls")

	breakPayments()
	const retrying = 30 // more than one page
	for range retrying {
		submitCall(t, c, "billing/charge", "Slimfaas-Keep-Result", "1h")
	}
	submitCall(t, c, "billing/issue", "Slimfaas-Delay", "24h")
	page.waitFor("the pending calls are back", jsPageContains("/charge"))
	page.waitFor("all have failed once", jsCallCount("Retrying", retrying))
	page.waitFor("a state is chosen", jsClickLink("Retrying"))
	page.waitFor("cancelling asks first", jsClickButton("Cancel all"))
	page.waitFor("it names the calls", jsPageContains("the retrying calls of billing on all pages (30 in all)"))
	charge := submitCall(t, c, "billing/charge", "Slimfaas-Keep-Result", "1h")
	page.waitFor("another call fails meanwhile", jsCallCount("Retrying", retrying+1))
	page.waitFor("it is confirmed", jsClickButton("Cancel calls"))
	page.waitFor("only they are cancelled", jsPageContains(fmt.Sprint(retrying, " calls cancelled.")))
	page.waitFor("another state is chosen", jsClickLink("Delayed"))
	page.waitFor("the delayed call is left", jsCallColumn("phase", "Delayed")+" && !"+jsPageContains("Retry all"))

	page.waitFor("the first state is chosen again", jsClickLink("Retrying"))
	page.waitFor("its call is retried", jsClickButton("Retry all now"))
	page.waitFor("that is confirmed", jsPageContains("Retry requested for 1 call."))

	testDeletesOnlyCountedDeadLetters(t, c, page)
	page.waitFor("the retrying call is back", jsClickLink("Retrying"))

	page.waitFor("the function is paused", "fetch('/pause/billing', {method: 'PUT'}).then((r) => r.ok)")
	page.waitFor("the list says so", jsCallColumn("next", "function is paused"))
	page.waitFor("a short ID is entered", jsFindCall(strings.ToUpper(charge[len(charge)-8:])))
	page.waitFor("its call opens, and says so too", jsPageContains(charge)+" && "+jsPageContains("is resumed"))
}

func testDeletesOnlyCountedDeadLetters(t *testing.T, c *cluster.Cluster, page tab) {
	fail := func(count int) {
		for range count {
			submitCall(t, c, "billing/refund", "Accept", "*/*")
		}
	}
	fail(3)
	page.waitFor("the dead letters are chosen", jsClickLink("Dead letters 3"))
	page.waitFor("deleting asks first", jsClickButton("Delete all"))
	page.waitFor("it counts them", jsPageContains("Delete 3 dead letters of billing?"))
	fail(2)
	page.waitFor("more calls fail meanwhile", jsCallCount("Dead", 5))
	page.waitFor("it is confirmed", "document.querySelector('dialog .sure').click(), true")
	page.waitFor("only those counted are deleted", jsPageContains("3 dead letters deleted."))
	page.waitFor("the others are left", jsCallCount("Dead", 2))
}

// testFindsCallInBacklog uses delayed calls, because a list has to scan all of those, and as many finished ones.
func testFindsCallInBacklog(t *testing.T, c *cluster.Cluster, page tab) {
	const callers = 100
	count := 200
	isFull := os.Getenv("SLIMFAAS_FULL") != ""
	if isFull {
		count = 100_000
	}
	submitHay := func() {
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				for range count / callers {
					submitCall(t, c, "mailer/hay", "Slimfaas-Delay", "24h")
				}
			})
		}
		wg.Wait()
	}
	submitHay()
	status, body, err := c.Do(0, http.MethodDelete, "/async-calls?function=mailer", nil, nil)
	if err != nil || status != http.StatusOK {
		t.Fatalf("cancelling the first half: %d %s, %v", status, body, err)
	}
	first := submitCall(t, c, "mailer/first", "Slimfaas-Delay", "24h")
	submitHay()
	id := submitCall(t, c, "mailer/needle", "Slimfaas-Delay", "24h")
	const jsIsFirstPage = "(document.querySelector('.pager button').ariaDisabled === 'true')"
	// The few finished calls of billing are the oldest, so their list has to scan all the others.
	for _, filter := range []string{"state=Finished&fn=billing", "state=Finished", "state=Pending"} {
		page.waitFor("the tab opens", "location.hash = '#tab=calls&"+filter+"', true")
		page.waitFor("it has the first page", jsIsFirstPage+" && "+jsClickButton("Next page"))
		page.waitFor("the second page is shown", "!"+jsIsFirstPage+" && !"+jsPageContains("/first"))
		if isFull {
			checkCostOfOpenTab(t, page)
		}
	}
	for search, path := range map[string]string{id: "POST /needle", first[len(first)-8:]: "POST /first"} {
		page.waitFor("the tab opens", "location.hash = '#tab=calls', document.querySelector('.call-filters') !== null")
		start := time.Now()
		page.waitFor("an ID is entered", jsFindCall(search))
		page.waitFor("the call is found", "document.querySelector('.call h2')?.innerText === "+jsString(path))
		t.Logf("found %s among %d pending and as many finished calls in %v", search, count, time.Since(start))
		testkit.CheckDuration(t, "finding a call", time.Since(start), time.Second)
	}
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
