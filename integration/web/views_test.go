package web

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func jsLogContains(text string) string {
	return "document.querySelector('.log').innerText.includes(" + jsString(text) + ")"
}

// postAccepted sends a request that must get 202. header holds alternating names and values.
func postAccepted(t *testing.T, c *cluster.Cluster, path, body string, header ...string) {
	t.Helper()
	fields := http.Header{}
	for i := 0; i < len(header); i += 2 {
		fields.Set(header[i], header[i+1])
	}
	if status, response, err := c.Do(0, http.MethodPost, path, fields, []byte(body)); err != nil || status != 202 {
		t.Fatalf("POST %s = %d %s, %v, want 202", path, status, response, err)
	}
}

// TestViews checks the views of jobs, messages, logs and waiting calls.
func TestViews(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	demo := filepath.Join(cluster.Bin(), "demo-function")
	repaired := filepath.Join(t.TempDir(), "repaired")
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  billing:
    command: [sh, -c, "seq -f 'Invoice %%g sent' 200; exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeStream: orders}
  mailer:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  tidy:
    command: [%[1]q]
    annotations:
      SlimFaas/Schedules: {Schedule: 0 3 1 1 *, TimeZone: Asia/Tokyo, Since: "2020-01-01T00:00:00Z", Method: GET,
        Path: /hello/x}
  shipping:
    command: [%[1]q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": [600], "RateLimit": "100/1m"}}'
`, demo),
		Extra: fmt.Sprintf(`jobs:
  report:
    command: [sh, -c, "if test -e '%s'; then echo report sent; else echo login refused; exit 3; fi"]
    backoffLimit: 0
    annotations:
      SlimFaas/Job: "true"
      SlimFaas/Schedules: '[{"Schedule": "0 3 1 1 *", "TimeZone": "Europe/Paris"}]'
  cleanup:
    command: [%q, echo, done]
    annotations: {SlimFaas/Job: "true"}
`, repaired, demo),
	})
	for _, part := range []struct {
		name, urlFragment string
		run               func(*testing.T, *cluster.Cluster, tab)
	}{
		{"jobs", "#tab=jobs", func(t *testing.T, _ *cluster.Cluster, page tab) { testJobsTable(t, page, repaired) }},
		{"messages", "#", testRecentMessages},
		{"logs", "#f=billing", testLogView},
		{"postponed calls", "#f=mailer", testPostponedCalls},
		{"dead letter", "#f=billing", testDeadLetterResponse},
		{"ordering", "#f=shipping", testBlockedKey},
		{"scheduled call", "#f=tidy", testScheduledCall},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.run(t, c.With(t), browser{t, b.ctx}.openDashboard(dashboardURL(c, 0)+"/"+part.urlFragment))
		})
	}
}

func testScheduledCall(_ *testing.T, _ *cluster.Cluster, page tab) {
	page.waitFor("the next time and the last result are shown",
		jsPageContains("-01-01 03:00 Asia/Tokyo")+" && "+jsPageContains("Last: Succeeded, 200"))
	page.checkAccessibility("a scheduled call")
}

func testJobsTable(t *testing.T, page tab, repaired string) {
	page.waitFor("the schedule and the next run are shown",
		`/No recent run\s+0 3 1 1 \* Europe.Paris\s+in \d/.test(`+jsRow("report")+".innerText)")
	for range 3 {
		page.waitFor("a run is started", jsClickLabel("Run now: report"))
	}
	page.waitFor("the failures are flagged",
		`/Idle\s+failed 3 times in a row · Failed .* ago.*\s+[\d.]+m?s\s/.test(`+jsRow("report")+".innerText)")
	page.waitFor("runs by hand are no problem, as in Overview and doctor", jsPageContains("No problems detected."))
	page.waitFor("the job opens", jsOpenRow("report"))
	page.waitFor("the last run's log is shown", jsLogContains("login refused"))
	page.checkAccessibility("a failing job")

	if err := os.WriteFile(repaired, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	page.waitFor("a run is started", jsClickLabel("Run now: report"))
	page.waitFor("a success clears the flag",
		jsRowContains("report", "Succeeded")+" && !"+jsPageContains("in a row")+" && "+jsLogContains("report sent"))
	page.waitFor("an earlier run is selected", "document.querySelector('.lines .bad button').click(), true")
	page.waitFor("its log is shown", jsLogContains("login refused"))
}

func testRecentMessages(t *testing.T, c *cluster.Cluster, page tab) {
	for _, body := range []string{`{"id": 7}`, "\xff\x00", strings.Repeat("€", 400), xssPayload} {
		postAccepted(t, c, "/publish-stream/order", body)
	}
	page.waitFor("the typo is a note, not a problem",
		jsPageContains(`Did the publisher mean "orders"?`)+" && "+jsPageContains("No problems detected."))
	page.waitFor("the streams open", "document.querySelector('header .note a').click(), true")
	page.waitFor("the messages open", "document.querySelector('.stream summary').click(), true")
	for _, text := range []string{`{"id": 7}`, "binary, 2 B", "€…", xssPayload} {
		page.waitFor("a message is shown as text", jsPageContains(text))
	}
	postAccepted(t, c, "/publish-stream/order", "the newest")
	page.waitFor("a new message comes first", "document.querySelector('.stream li code').innerText === 'the newest'")
	page.waitFor("looking does not count as reading", jsPageContains("Nobody reads these messages."))
	page.checkAccessibility("recent messages")
}

func testLogView(t *testing.T, c *cluster.Cluster, page tab) {
	expectGet(t, c, "/function/billing/", http.StatusOK)
	page.waitFor("the last lines are shown", jsLogContains("Invoice 200 ")+" && !"+jsLogContains("Invoice 17 "))
	page.focusElement(".logs input")
	page.pressKeys("invoice 17")
	jsIsFiltered := jsLogContains("Invoice 17 ") + " && !" + jsLogContains("Invoice 200 ")
	page.waitFor("the filter finds older lines", jsIsFiltered)
	page.waitFor("the view is expanded", jsClickButton("Expand"))
	jsFillsWindow := "((log) => log.offsetHeight > 0.85 * innerHeight && log.offsetWidth > 0.9 * innerWidth)" +
		"(document.querySelector('.log'))"
	page.waitFor("it fills the window", jsFillsWindow+" && "+jsIsFiltered)
	page.waitFor("the logs are followed", jsClickButton("Follow"))
	page.waitFor("they are filtered too", jsFillsWindow+" && "+jsIsFiltered+" && "+jsLogContains("fn-billing-0 |"))
	page.checkAccessibility("expanded logs")
	page.focusElement(".log")
	page.pressKeys(kb.Escape)
	page.waitFor("Escape leads back to the function", jsFocusedText("Expand"))
}

func testPostponedCalls(t *testing.T, c *cluster.Cluster, page tab) {
	for range 12 {
		postAccepted(t, c, "/async-function/mailer/status/503", "")
	}
	page.waitFor("the backlog is charted", jsPlotText(functionPlots, "Backlog", "strong")+" === '12' && "+
		jsPlotText(functionPlots, "Calls", "strong")+" > 2")
	page.waitFor("the attempts open", jsClickButton("Recent attempts"))
	page.waitFor("none is shown as a failure", jsPageContains("postponed with status 503")+" && "+
		jsPlotText(functionPlots, "Errors", "strong")+" === '0' && document.querySelector('.bad') === null")
	page.checkAccessibility("postponed calls")
	page.waitFor("the metrics open", jsOpenTab("Metrics"))
	page.waitFor("the total backlog is charted", "document.querySelector('.large [data-plot=Backlog] path') !== null")
	page.checkAccessibility("the backlog")
}

func testDeadLetterResponse(t *testing.T, c *cluster.Cluster, page tab) {
	const response = "the code must be 200–599"
	postAccepted(t, c, "/async-function/billing/status/none", "{}")
	page.waitFor("the list has the response", jsPageContains(response))
	page.waitFor("the call opens", "document.querySelector('.async .id a').click(), true")
	page.waitFor("its details have it too", "document.querySelector('.call').innerText.includes("+jsString(response)+")")
	page.waitFor("it is in view", "document.querySelector('.call').scrollIntoView(), true")
	page.checkAccessibility("a dead letter")
}

func testBlockedKey(t *testing.T, c *cluster.Cluster, page tab) {
	for _, status := range []string{"500", "200"} {
		postAccepted(t, c, "/async-function/shipping/status/"+status, "", "SlimFaas-Ordering-Key", "order-42")
	}
	page.waitFor("the row counts the blocked call", jsRowContains("shipping", "1 waiting for an ordering key"))
	page.waitFor("the calls name the key", jsCallColumn("key", "order-42,order-42")+" && "+
		jsCallColumn("phase", "Retrying,Blocked")+" && "+jsPageContains("status 500"))
	page.waitFor("the rate limit is shown", `/Async rate limit\s+100.1m/.test(document.body.innerText)`)
	page.waitFor("the calls are in view", "document.querySelector('.async').scrollIntoView({block: 'center'}), true")
	page.checkAccessibility("a blocked key")
	page.waitFor("the blocked call opens", "[...document.querySelectorAll('.async tr')]"+
		".find((tr) => tr.innerText.includes('Blocked')).querySelector('a').click(), true")
	page.waitFor("it links to the call before it", "document.querySelector('.steps a').click(), true")
	page.waitFor("that call is shown", "document.querySelector('.steps').innerText.includes('/status/500')")
}
