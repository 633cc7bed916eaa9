package web

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// jsLogHasStartLine returns an expression that is true if the log view contains the start line of the
// replica's current process exactly once.
func jsLogHasStartLine(c *cluster.Cluster, replica string) string {
	return fmt.Sprintf(`document.querySelector('.log')?.innerText.match(/^%s \| listening .* pid %d,/gm)?.length === 1`,
		replica, c.PID(replica))
}

// testFunctionControls uses the buttons to wake, call, scale, restart and sleep a function, while one log
// view keeps following it.
func testFunctionControls(t *testing.T, c *cluster.Cluster, b browser) {
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=handled")
	page.waitFor("the logs are followed", jsClickButton("Follow"))
	page.waitFor("there is no replica to read", jsPageContains("handled has no running replicas"))

	page.waitFor("it is woken", jsClickButton("Wake"))
	page.waitFor("it is ready", jsRowContains("handled", "Ready"))
	page.waitFor("the first replica is in the log", jsLogHasStartLine(c, "fn-handled-0"))

	page.waitFor("it is called", "document.querySelector('[name=path]').value = '/hello/page', "+jsClickButton("Send"))
	page.waitFor("the response is shown", jsPageContains("200 in")+" && "+jsPageContains("Hello page"))

	page.waitFor("it is scaled", "document.querySelector('[name=replicas]').value = 2, "+jsClickButton("Scale"))
	page.waitFor("there are two",
		jsPageContains("Manually scaled to 2 replicas.")+" && "+jsPageContains("fn-handled-1 ready"))
	jsHasOldStartLines := jsLogHasStartLine(c, "fn-handled-0") + " && " + jsLogHasStartLine(c, "fn-handled-1")
	page.waitFor("both are in the log", jsHasOldStartLines)

	oldPIDs := map[int]bool{c.PID("fn-handled-0"): true, c.PID("fn-handled-1"): true}
	page.waitFor("it is restarted", jsClickButton("Restart"))
	page.waitFor("the restart has ended", jsPageContains("Restarted handled."))
	c.Eventually(waitTimeout, "two new replicas run", func() error {
		names := c.Names("fn-handled-")
		if len(names) != 2 || oldPIDs[c.PID(names[0])] || oldPIDs[c.PID(names[1])] {
			return fmt.Errorf("there are %v, and the old processes were %v", names, oldPIDs)
		}
		return nil
	})
	for _, replica := range c.Names("fn-handled-") {
		page.waitFor("the log shows the new processes after the old ones",
			jsLogHasStartLine(c, replica)+" && "+jsHasOldStartLines)
	}
	page.checkAccessibility("a function whose logs are followed")

	page.waitFor("it is sent to sleep", jsClickButton("Sleep now"))
	page.waitFor("it sleeps, and the manual scale is cleared",
		jsRowContains("handled", "Asleep")+" && !"+jsPageContains("Resume autoscaling"))
	page.waitFor("it is woken at once", jsClickButton("Wake"))
	page.waitFor("it stays awake for its idle time", jsRowContains("handled", "sleeps in"))
}

// testLogsInManyTabs follows logs in enough tabs to exhaust the browser's connections, and checks that the
// last tab still works.
func testLogsInManyTabs(t *testing.T, c *cluster.Cluster, b browser) {
	expectGet(t, c, "/function/handled/", 200)
	var tabs []tab
	for range 6 {
		page := b.openDashboard(dashboardURL(c, 0) + "/#f=handled")
		page.waitFor("the logs are followed", jsClickButton("Follow"))
		page.waitFor("lines come", jsPageContains("| listening on"))
		tabs = append(tabs, page)
	}
	tabs[0].waitFor("the first tab says why it has stopped", jsPageContains("3 other tabs are following logs"))
}

// testLinksUsePublicPort checks that the link uses the public port, and that it and the sample commands can be copied.
func testLinksUsePublicPort(t *testing.T, c *cluster.Cluster, b browser) {
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=handled")
	page.waitFor("there is a link", "document.querySelector('.controls a') !== null")
	link, err := evaluate[string](page, "document.querySelector('.controls a').href")
	if err != nil {
		t.Fatal(err)
	}
	if linkURL, err := url.Parse(link); err != nil || "http://127.0.0.1:"+linkURL.Port() != c.URL(0) {
		t.Fatalf("the link leads to %s, and the functions are at %s: %v", link, c.URL(0), err)
	}
	if !strings.HasPrefix(link, "http://handled.localhost:") {
		t.Errorf("the link leads to %s, want the function's host name", link)
	}
	page.waitFor("the row has the same link", jsRow("handled")+".querySelector('.url a').href === "+jsString(link))
	curl := "curl -i " + dashboardURL(c, 0) + "/function/handled/"
	for _, text := range []string{link, "slimfaas call handled /", curl} {
		page.focusElement(fmt.Sprintf("[aria-label=%q]", "Copy "+text))
		page.pressKeys(kb.Enter)
		page.waitFor("the button says that it has copied", jsFocusedText("Copied"))
		page.focusElement("[name=path]")
		paste := input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{"selectAll", "paste"}}
		if _, err := chromedp.Call(page.ctx, input.DispatchKeyEvent, paste); err != nil {
			t.Fatal(err)
		}
		page.waitFor("the text is pasted", "document.activeElement.value === "+jsString(text))
	}
	linkTab := b.openURL(dashboardURL(c, 0) + "/#f=handled") // this tab may leave for another origin
	linkTab.waitFor("the link is followed",
		"((a) => (a.target = '', a.click(), true))("+jsRow("handled")+".querySelector('.url a'))")
	linkTab.waitFor("the function responds", "document.body.innerText.trim() === 'Hello'")
}
