package web

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// endlessReplica has responses that never end, and counts those that are open.
type endlessReplica struct{ open atomic.Int32 }

func (e *endlessReplica) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/events":
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "data: first\n\n")
		http.NewResponseController(w).Flush()
		fallthrough
	case "/silent":
		e.open.Add(1)
		defer e.open.Add(-1)
		<-r.Context().Done()
	case "/long":
		io.WriteString(w, strings.Repeat("x", 20_000))
	default:
		io.WriteString(w, "the quick response")
	}
}

// TestActionsReportWhatHappened checks that the dashboard's messages agree with the API, also when its view is stale.
func TestActionsReportWhatHappened(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	replica := &endlessReplica{}
	server := httptest.NewServer(replica)
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  shop:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  mailer:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  feed:
    command: ["true"]
    debugUrl: %q
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function"), server.URL),
		Extra: `jobs:
  report:
    command: [sh, -c, 'printf "<%s>" "$@"; echo; test "$1" != wait || exec sleep 600', sh]
    annotations: {SlimFaas/Job: "true"}
`,
	})
	for _, part := range []struct {
		name, urlFragment string
		run               func(*testing.T, *cluster.Cluster, tab)
	}{
		{"runs", "#job=report", testCancellingRuns},
		{"scale", "#f=shop", testTemporaryScale},
		{"pause", "#f=shop", testPause},
		{"test request", "#f=feed", replica.testRequests},
		{"redrive", "#tab=calls&fn=mailer&state=Dead", testRedriveOfDeletedCall},
		{"preview", "#tab=data", testPreviewFollowsItsValue},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.run(t, c.With(t), browser{t, b.ctx}.openDashboard(dashboardURL(c, 0)+"/"+part.urlFragment))
		})
	}
}

// jsFetch returns an expression that sends a request as another client would, and is true if it succeeds.
func jsFetch(method, path string) string {
	return fmt.Sprintf("fetch(%s, {method: %q}).then((r) => r.ok)", jsString(path), method)
}

// jsSetPolling stops or resumes the polling of the page, which does not poll while it is hidden.
func jsSetPolling(isOn bool) string {
	return fmt.Sprintf("Object.defineProperty(document, 'hidden', {value: %t, configurable: true}), true", !isOn)
}

func (ta tab) typeInto(name, text string) {
	ta.t.Helper()
	ta.focusElement("[name=" + name + "]")
	ta.waitFor("the field is empty", "document.activeElement.value = '', true")
	ta.pressKeys(text)
}

func testCancellingRuns(t *testing.T, c *cluster.Cluster, page tab) {
	page.typeInto("arguments", `wait "a b" c'd e'`+kb.Enter)
	page.waitFor("quotes keep words together", jsLogContains("<wait><a b><cd e>"))
	page.waitFor("the pane names its run", `/^Logs of report-/.test(document.querySelector('.logs h2').innerText)`)
	page.waitFor("it is cancelled twice", jsClickButton("Cancel run")+" && "+jsClickButton("Cancel run"))
	page.waitFor("the run stays", `/Cancelled after [\d.]+m?s\s+Logs/.test(document.body.innerText)`)
	page.runActions("reloading", chromedp.Reload())
	page.waitFor("so does its output", jsPageContains("Cancelled after")+" && "+jsLogContains("<wait><a b>"))

	jobs := harness.JobClient{T: t, Cluster: c}
	for range 10 {
		jobs.WaitForRun("report", jobs.StartRun("report", "{}"), "Succeeded")
	}
	running := jobs.StartRun("report", `{"Args":["wait"]}`)
	queued := jobs.StartRun("report", "{}")
	page.waitFor("the queued run is on the first page", `/Queued\s+Cancel run/.test(document.body.innerText)`)
	page.waitFor("the view goes stale", jsSetPolling(false))
	page.waitFor("the first run ends", jsFetch("POST", "/job/report/"+running+"/cancel"))
	jobs.WaitForRun("report", queued, "Succeeded")
	page.waitFor("the finished run is cancelled",
		"[...document.querySelectorAll('button')].findLast((b) => b.innerText === 'Cancel run').click(), true")
	page.waitFor("that is refused", jsPageContains("Already finished"))
	jobs.WaitForRun("report", queued, "Succeeded")
}

func testTemporaryScale(_ *testing.T, c *cluster.Cluster, page tab) {
	page.waitFor("it is woken", jsClickButton("Wake"))
	page.waitFor("the message goes once it is ready", jsRowContains("shop", "Ready")+" && !"+jsPageContains("Waking"))
	for _, count := range []string{"", "1.5"} {
		page.typeInto("replicas", count)
		page.waitFor("it is submitted", jsClickButton("Scale"))
		page.waitFor("it is refused", jsPageContains("Enter a whole number")+" && !"+jsPageContains("Manually scaled"))
	}
	page.pressKeys(kb.Escape)
	page.waitFor("Escape keeps the input", "document.querySelector('[name=replicas]').value === '1.5'")
	page.typeInto("replicas", "2")
	page.waitFor("it is scaled", jsClickButton("Scale"))
	harness.WaitForReadyReplicas(c, "shop", 2)
	page.waitFor("the override is ended", jsClickButton("Resume autoscaling"))
	harness.WaitForReplicas(c, "shop", harness.Exactly(1))
}

func testPause(t *testing.T, c *cluster.Cluster, page tab) {
	page.waitFor("it is paused", jsClickButton("Pause"))
	page.waitFor("it stops", jsRowContains("shop", "Paused"))
	postAccepted(t, c, "/async-function/shop/hello/x", "")
	page.waitFor("the headline has its backlog", jsPageContains("1 paused with 1 queued call."))
	page.checkAccessibility("a paused function")
	page.waitFor("it is resumed elsewhere", jsFetch("DELETE", "/pause/shop"))
	page.waitFor("the message goes", jsRowContains("shop", "Ready")+" && !"+jsPageContains("Paused shop."))
}

func (e *endlessReplica) testRequests(t *testing.T, _ *cluster.Cluster, page tab) {
	wantOpen := func(n int32) {
		t.Helper()
		testkit.Eventually(t, waitTimeout, fmt.Sprint(n, " requests are open"), func() bool { return e.open.Load() == n })
	}
	page.typeInto("path", "/events"+kb.Enter)
	page.waitFor("the first event is shown", jsPageContains("200 in")+" && "+jsPageContains("data: first"))
	wantOpen(1)
	page.waitFor("it is stopped", jsClickButton("Stop request"))
	wantOpen(0)

	page.typeInto("path", "/silent"+kb.Enter)
	wantOpen(1)
	page.typeInto("path", "/quick"+kb.Enter)
	wantOpen(0)
	page.waitFor("the later response stays", jsPageContains("the quick response")+" && !"+jsPageContains("failed:"))

	page.typeInto("path", "/long"+kb.Enter)
	page.waitFor("the cut is announced", jsPageContains("Showing the first 10,000 characters."))

	page.typeInto("path", "/events"+kb.Enter)
	wantOpen(1)
	page.waitFor("the panel closes", jsOpenRow("feed"))
	wantOpen(0)
}

func testRedriveOfDeletedCall(t *testing.T, c *cluster.Cluster, page tab) {
	postAccepted(t, c, "/async-function/mailer/status/400", "")
	page.waitFor("a short ID opens the call", "location.hash = 'c=' + document.querySelector('.call-id').innerText, true")
	page.waitFor("it can be redriven", "document.querySelector('.call button.primary').innerText === 'Redrive'")
	page.waitFor("the view goes stale", jsSetPolling(false))
	page.waitFor("it is deleted elsewhere", jsFetch("DELETE", "/dead-letters/mailer"))
	page.focusElement(".call button.primary")
	page.pressKeys(kb.Enter)
	page.waitFor("the message has the result", jsPageContains("Nothing to redrive."))
	page.waitFor("the view catches up", jsSetPolling(true))
	page.waitFor("the message has the focus", jsFocusedText("Nothing to redrive."))
}

func testPreviewFollowsItsValue(t *testing.T, c *cluster.Cluster, page tab) {
	storeData(t, c, "POST", "sets/colour", "", "green")
	page.waitFor("the value opens", jsClickLabel("View colour"))
	page.waitFor("it is shown", jsPageContains("green"))
	storeData(t, c, "POST", "sets/colour", "", "brown")
	page.waitFor("the new value of the same size is shown", jsPageContains("brown"))
	page.waitFor("the files open", jsClickButton("Files"))
	page.runActions("reloading", chromedp.Reload())
	page.waitFor("they stay open", jsPageContains("No files."))
}
