package web

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// longFunctionName has no place at which a line could break.
var longFunctionName = strings.Repeat("w", 59)

// TestPanels checks that the dashboard's panels stay current, and tolerate a hasty operator.
func TestPanels(t *testing.T) {
	testkit.SkipIfShort(t) // its many browser scenarios take minutes
	b := startBrowser(t)
	demo := filepath.Join(cluster.Bin(), "demo-function")
	repaired := filepath.Join(t.TempDir(), "repaired")
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"EDGE_TRUSTED_PROXIES=127.0.0.9/32"},
		Functions: fmt.Sprintf(`  shop:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeEvents: "Public:news", SlimFaas/ReplicasMin: "1"}
  wiki:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/Host: wiki.example.org}
  db:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private, SlimFaas/SubscribeStream: orders}
  flaky:
    command: [sh, -c, "seq -f 'Step %%g' 100; test -e '%[2]s' && exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true"}
  %[3]s:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
`, demo, repaired, longFunctionName),
		Extra: demoJobs(t, demo) + fmt.Sprintf(`  backup:
    command: [%q, echo, saved]
    annotations: {SlimFaas/Job: "true", SlimFaas/DependsOn: db}
`, demo),
	})
	for _, part := range []struct {
		name, urlFragment string
		run               func(*testing.T, *cluster.Cluster, tab)
	}{
		{"links", "#", testLinksAreThoseOfList},
		{"demo job", "#job=fibonacci", testRunsOfDemoJob},
		{"double clicks", "#f=wiki", testDoubleClicks},
		{"paused dependency", "#job=backup", testPausedDependency},
		{"path of a test request", "#f=shop", testRequestStaysInFunction},
		{"fast deliveries", "#f=shop", testFastDeliveries},
		{"slow pause", "#f=wiki", testPauseWaitsForReplica},
		{"phone", "#f=" + longFunctionName, testPhone},
		{"stream delivery", "#tab=calls&fn=db", testDeadDelivery},
		{"pages", "#tab=calls&fn=wiki&state=Delayed", testPages},
		{"value that is gone", "#tab=data", testDeletingMissingValue},
		{"recovery", "#f=flaky", func(t *testing.T, _ *cluster.Cluster, page tab) { testLogAfterRecovery(t, page, repaired) }},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.run(t, c.With(t), browser{t, b.ctx}.openDashboard(dashboardURL(c, 0)+"/"+part.urlFragment))
		})
	}
}

// demoJobs returns the last section of the manifest that `make run` starts, with program as the demo function.
func demoJobs(t *testing.T, program string) string {
	t.Helper()
	manifest, err := os.ReadFile("../../deploy/local/slimfaas.local.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, jobs, _ := strings.Cut(string(manifest), "\njobs:")
	return "jobs:" + strings.NewReplacer("./bin/demo-function", program, "../..", ".").Replace(jobs)
}

// doubleClick clicks twice on the last button with a label. The second click comes once jsBetween is true.
func (ta tab) doubleClick(label, jsBetween string) {
	ta.t.Helper()
	jsButton := "[...document.querySelectorAll('button')].findLast((b) => b.innerText.trim() === " + jsString(label) + ")"
	for count := int64(1); count <= 2; count++ {
		if count == 1 {
			ta.waitFor(label+" is there", "Boolean(window.button = "+jsButton+")")
		} else {
			ta.waitFor("the first click on "+label+" has its effect", jsBetween)
		}
		// The layout may have changed, and the second click must not miss by luck.
		at, err := evaluate[[2]float64](ta,
			"button.scrollIntoView({block: 'center'}), ((r) => [r.x + 5, r.y + 5])(button.getBoundingClientRect())")
		if err != nil {
			ta.t.Fatal(err)
		}
		for _, event := range []input.DispatchMouseEventParams{{Type: "mousePressed"}, {Type: "mouseReleased"}} {
			event.X, event.Y, event.Button, event.ClickCount = at[0], at[1], "left", count
			if _, err := chromedp.Call(ta.ctx, input.DispatchMouseEvent, event); err != nil {
				ta.t.Fatal(err)
			}
		}
	}
}

// jsCountRequests counts the page's requests that change something, in window.sent.
const jsCountRequests = `((fetch) => {
  window.sent = 0;
  window.fetch = (url, options) => (sent += /POST|PUT|DELETE/.test(options?.method), fetch(url, options));
  return true;
})(fetch)`

func (ta tab) expectRequests(want int) {
	ta.t.Helper()
	if got, err := evaluate[int](ta, "sent"); err != nil || got != want {
		ta.t.Errorf("the page has sent %d requests (%v), want %d", got, err, want)
	}
}

func testLinksAreThoseOfList(t *testing.T, c *cluster.Cluster, page tab) {
	_, overview, err := c.Get(0, "/?troubles")
	if want := `"Address":{"Host":"wiki.example.org"}`; err != nil || !strings.Contains(string(overview), want) {
		t.Errorf("GET / = %s, %v, want %s", overview, err, want)
	}
	for function, link := range map[string]string{
		"wiki": "http://wiki.example.org/", "db": dashboardURL(c, 0) + "/function/db/",
	} {
		page.waitFor(function+" has its link", jsRow(function)+".querySelector('.url a').href === "+jsString(link))
	}
}

func testRunsOfDemoJob(_ *testing.T, _ *cluster.Cluster, page tab) {
	page.waitFor("requests are counted", jsCountRequests)
	page.doubleClick("Run now", "true")
	page.expectRequests(1)
	page.waitFor("the run ends", jsRowContains("fibonacci", "Succeeded")+" && "+jsLogContains("fibonacci 10 is 55"))
	page.waitFor("it is selected", jsClickButton("Logs"))
	page.typeInto("arguments", "20"+kb.Enter)
	page.waitFor("the new run's output is shown", jsLogContains("fibonacci 20 is 6765"))
}

func testDoubleClicks(t *testing.T, c *cluster.Cluster, page tab) {
	page.waitFor("requests are counted", jsCountRequests)
	page.doubleClick("Scale", "button.innerText === 'Resume autoscaling'")
	page.expectRequests(1)
	page.waitFor("the override is ended", jsClickButton("Resume autoscaling"))
	postAccepted(t, c, "/async-function/wiki/status/400", "")
	page.doubleClick("Redrive", "true")
	page.expectRequests(3)
	page.waitFor("the message is that of the first click", jsPageContains("Call redriven."))

	page.typeInto("replicas", "99999999999"+kb.Enter)
	page.waitFor("Enter submits, and the range is named", jsPageContains("Replicas is 99999999999, but must be from 0"))
}

func testPausedDependency(_ *testing.T, _ *cluster.Cluster, page tab) {
	page.waitFor("the dependency is paused", jsFetch("PUT", "/pause/db"))
	page.waitFor("the edge knows", "fetch('/explain/db').then((r) => r.json()).then((e) => e.Pause.Stopped)")
	page.waitFor("a run is started", jsClickLabel("Run now: backup"))
	page.waitFor("the row says why it waits", jsRowContains("backup", "waiting for the function db; db is paused"))
	page.checkAccessibility("a run that waits")
	page.focusElement(".lines button")
	page.pressKeys(kb.Enter)
	page.waitFor("the message names the run of the list, and has the focus",
		"document.activeElement.innerText === `Asked to cancel ${document.querySelector('.lines code').innerText}.`")
	page.waitFor("the streams open", jsOpenTab("Streams"))
	page.waitFor("the subscriber is marked", jsSubscriberCounts("db (paused)", "0 0 0"))
	page.waitFor("the overview opens", "location.hash = '#view=asleep', true")
	page.waitFor("a paused function is not asleep", jsRowContains("flaky", "Asleep")+" && !"+jsRow("db"))
	page.waitFor("the dependency is resumed", jsFetch("DELETE", "/pause/db"))
}

func testRequestStaysInFunction(_ *testing.T, _ *cluster.Cluster, page tab) {
	page.waitFor("requests are counted", jsCountRequests)
	page.waitFor("the method is chosen", "document.querySelector('[name=method]').value = 'PUT', true")
	for i, path := range []string{"/../../pause/wiki", "/%2e%2E/wiki/", `/..\..\pause\wiki`} {
		page.typeInto("path", path+kb.Enter)
		page.waitFor(path+" is refused", jsPageContains(`Not sent: ".." leads out of shop.`))
		page.typeInto("path", "/a/../status/201"+kb.Enter)
		page.waitFor("a path that stays inside is sent", jsPageContains("201 in"))
		page.expectRequests(i + 1)
	}
}

func testFastDeliveries(t *testing.T, c *cluster.Cluster, page tab) {
	page.waitFor("the attempts open", jsClickButton("Recent attempts"))
	page.waitFor("nothing was delivered yet", jsPageContains("No recent attempts.")+" && "+jsPageContains("No recent events."))
	if status, body, err := c.Do(0, http.MethodPost, "/publish-event/news", nil, nil); err != nil || status/100 != 2 {
		t.Fatalf("publishing an event = %d %s, %v, want 2xx", status, body, err)
	}
	page.waitFor("the event is shown", jsPageContains("news sent to fn-shop-0"))
	postAccepted(t, c, "/async-function/shop/hello/fast", "")
	page.waitFor("the attempt is shown", jsPageContains("Attempt 1 on fn-shop-0"))
}

func testPauseWaitsForReplica(t *testing.T, c *cluster.Cluster, page tab) {
	expectGet(t, c, "/function/wiki/hello/x", http.StatusOK)
	resume := c.Pause("fn-wiki-0") // a frozen process cannot act on SIGTERM
	page.waitFor("it is paused", jsClickButton("Pause"))
	page.waitFor("the replica is about to stop", jsPageContains("Pausing wiki.")+" && !"+jsPageContains("Paused wiki."))
	resume()
	page.waitFor("it has stopped", jsPageContains("Paused wiki."))
	if names := c.Names("fn-wiki-"); len(names) > 0 {
		t.Errorf("running replicas = %v, want none", names)
	}
	page.waitFor("the logs are followed", jsClickButton("Follow"))
	page.waitFor("they have the stopped replica's output", jsPageContains("Stop following")+" && "+jsLogContains("listening on"))
	page.waitFor("it is resumed", jsClickButton("Resume"))
	page.waitFor("that is confirmed", jsPageContains("Resumed wiki."))
}

func testPhone(t *testing.T, c *cluster.Cluster, page tab) {
	page.emulateDisplay(360, 740, 1, "light")
	page.waitFor("the list has the replica count",
		"getComputedStyle("+jsRow("shop")+".querySelector('.state'), '::after').content.includes('×1')")
	postAccepted(t, c, "/async-function/"+longFunctionName+"/status/400", "")
	page.waitFor("deleting asks first", jsClickButton("Delete all"))
	page.waitFor("the whole dialog is on the screen", "((d) => d.scrollWidth <= d.clientWidth && "+
		"d.querySelector('.sure').getBoundingClientRect().right <= innerWidth)(document.querySelector('dialog'))")
}

func testDeadDelivery(t *testing.T, c *cluster.Cluster, page tab) {
	page.waitFor("without calls, the tab opens on the finished ones", jsPageContains("No call has finished recently."))
	postAccepted(t, c, "/publish-stream/orders/status/400", "")
	page.waitFor("a dead letter takes precedence", jsCallColumn("phase", "Dead"))
	page.runActions("reloading", chromedp.Reload())
	page.waitFor("the tab opens on it", jsCallColumn("phase", "Dead"))
	page.waitFor("it opens", "document.querySelector('.call-id').click(), true")
	page.waitFor("it is deleted", jsPageContains("Read from stream")+" && "+jsFetch("DELETE", "/dead-letters/db"))
	page.waitFor("the page says what became of it", jsPageContains("This delivery has ended."))
}

func testPages(t *testing.T, c *cluster.Cluster, page tab) {
	for range 25 {
		submitCall(t, c, "wiki/first", "Slimfaas-Delay", "24h")
	}
	submitCall(t, c, "wiki/last", "Slimfaas-Delay", "25h")
	page.focusElement(".pager button:last-child")
	page.pressKeys(kb.Enter)
	page.waitFor("the last page keeps the focus", jsCallColumn("path", "POST /last")+" && "+jsFocusedText("Next page"))
	page.checkAccessibility("the last page")
	page.waitFor("the call opens", "document.querySelector('.call-id').click(), true")
	page.waitFor("the operator goes back", jsPageContains("All calls")+" && (history.back(), true)")
	page.waitFor("it is the same page", jsCallColumn("path", "POST /last"))
}

func testDeletingMissingValue(t *testing.T, c *cluster.Cluster, page tab) {
	for _, table := range []struct{ name, title, method string }{{"sets", "Values", "POST"}, {"files", "Files", "PUT"}} {
		page.waitFor(table.title+" are listed", jsClickButton(table.title))
		for _, isGone := range []bool{true, false} {
			storeData(t, c, table.method, table.name+"/cart", "", "x")
			page.waitFor("deleting asks first", jsClickLabel("Delete cart"))
			want := "Deleted "
			if isGone {
				want = "cart was already gone."
				page.waitFor("it is deleted elsewhere", jsFetch("DELETE", "/data/"+table.name+"/cart"))
			}
			page.waitFor("it is confirmed", "document.querySelector('dialog .sure').click(), true")
			page.waitFor("the message is true", jsPageContains(want)+" && "+jsListedIDs+" === ''")
		}
	}
}

func testLogAfterRecovery(t *testing.T, page tab, repaired string) {
	page.waitFor("it is woken", jsClickButton("Wake"))
	page.waitFor("it crashes", jsPageContains("flaky is crashing")+" && "+jsLogShows("Step 100"))
	page.waitFor("no row calls that activity", `import('/front/status.js').then(({describeReason}) =>
		describeReason({State: 'Crashing', Idle: true, Why: 'recently active'}) === '')`)
	if err := os.WriteFile(repaired, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	page.waitFor("the box shrinks, and shows the last line", jsRowContains("flaky", "Ready")+
		" && !document.querySelector('.crashed') && "+jsLogShows("listening on"))
}
