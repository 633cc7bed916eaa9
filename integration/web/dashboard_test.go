package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	maxDisplayLag       = time.Second     // how long the dashboard may lag behind the API
	maxStaleNoticeDelay = 3 * time.Second // until the dashboard reports a lost connection
	maxReconnectDelay   = 5 * time.Second // until it is live again after the edge returns
)

// xssPayload runs a script if the dashboard ever treats text as HTML.
const xssPayload = "<img src=x onerror=window.ran=1>"

// functionsManifest declares the test functions. Several have xssPayload in their settings, and most of those
// fail in a way that makes the dashboard display it.
func functionsManifest() string {
	demo := filepath.Join(cluster.Bin(), "demo-function")
	return fmt.Sprintf(`  sleeper:
    command: [sh, -c, %[4]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "2"}
  calm:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  counted:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  handled:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  busy:
    command: [sh, -c, %[4]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/NumberParallelRequest: "1", SlimFaas/SubscribeEvents: "Public:%[2]s"}
  odd:
    command: [%[3]q]
    annotations: {SlimFaas/Function: "true"}
  crashing:
    command: [%[1]q, fail, %[2]q]
    annotations: {SlimFaas/Function: "true"}
  misspelt:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: %[2]q}
`, demo, xssPayload, "./"+xssPayload, fmt.Sprintf("while [ -e %s ]; do sleep 0.1; done; exec '%s'", holdFile, demo))
}

// holdFile is in the directory of the manifest, where the functions run.
const holdFile = "hold-starts"

// holdStarts keeps "sleeper" and "busy" from finishing a start until release is called, so that a slow browser cannot
// miss it.
func holdStarts(t *testing.T, c *cluster.Cluster) (release func()) {
	t.Helper()
	path := filepath.Join(c.State, holdFile)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	release = func() { _ = os.Remove(path) }
	t.Cleanup(release)
	return release
}

// jobsManifest declares two jobs that print xssPayload, as output and as an error.
func jobsManifest() string {
	return fmt.Sprintf(`jobs:
  prints:
    command: [%[1]q, echo, %[2]q]
    annotations: {SlimFaas/Job: "true"}
  fails:
    command: [%[1]q, fail, %[2]q]
    annotations: {SlimFaas/Job: "true"}
`, filepath.Join(cluster.Bin(), "demo-function"), xssPayload)
}

// jsRow returns an expression for a function's table row.
func jsRow(function string) string {
	return fmt.Sprintf("document.querySelector('[data-name=%s]')?.closest('tr')", function)
}

// jsOpenRow returns an expression that clicks the name of a function or job. It fails until there is such a row.
func jsOpenRow(name string) string { return "(" + jsRow(name) + ").querySelector('a').click(), true" }

// jsRowContains returns an expression that is true if a function's row contains text.
func jsRowContains(function, text string) string {
	return fmt.Sprintf("(%s?.innerText ?? '').includes(%s)", jsRow(function), jsString(text))
}

// jsPageContains returns an expression that is true if the page contains text.
func jsPageContains(text string) string {
	return fmt.Sprintf("document.body.innerText.includes(%s)", jsString(text))
}

// jsFocusedText returns an expression that is true if the focused element's text starts with text.
func jsFocusedText(text string) string {
	return fmt.Sprintf("document.activeElement.innerText.trim().startsWith(%s)", jsString(text))
}

// dashboardURL returns the URL of an edge's internal port, which serves the dashboard.
func dashboardURL(c *cluster.Cluster, edge int) string {
	return fmt.Sprintf("http://127.0.0.1:%d", c.Ports()[fmt.Sprint("edge-", edge)]["internal"])
}

// TestDashboard checks the behavior in docs/operations/dashboard.md while the functions of a real stack wake, work,
// fail and sleep.
func TestDashboard(t *testing.T) {
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: functionsManifest() + problemsManifest(t),
		Extra:     jobsManifest(),
		Env:       []string{"EDGE_PUBLIC_ADDRESS="},
	})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *cluster.Cluster, browser)
	}{
		{"shows history", testHistoryPlots}, // must be first: it counts all calls
		{"updates live", testLiveUpdates},
		{"shows the work of all edges", testShowsAllEdges},
		{"opens in ten tabs", testTenTabs},
		{"controls functions", testFunctionControls},
		{"shows the data", testDataSummary},
		{"browses the data", testDataBrowser},
		{"shows data as text", testDataIsShownAsText},
		{"follows logs in many tabs", testLogsInManyTabs},
		{"names the port of the functions", testLinksUsePublicPort},
		{"escapes HTML", testEscapesHTML},
		{"deletes dead letters in bulk", testBulkDelete},
		{"explains problems in one click", testExplainsProblems},
		{"starts with the list", testListIsOnFirstScreen},
		{"is used by keyboard alone", testKeyboardNavigation},
		{"passes axe-core", testAccessibility},
		{"shows a failed start", testFailedStart},
		{"retries a failed script", testRetriesFailedScript},
		{"reconnects", testReconnects},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, c.With(t), browser{t, b.ctx}) })
	}
}

// functionState returns a function's state according to the API.
func functionState(c *cluster.Cluster, function string) (string, error) {
	status, body, err := c.Get(0, "/")
	var home struct {
		Functions []struct{ Name, State string }
	}
	if err == nil && status == http.StatusOK {
		err = json.Unmarshal(body, &home)
	}
	for _, f := range home.Functions {
		if f.Name == function {
			return f.State, err
		}
	}
	return "", errors.Join(err, fmt.Errorf("GET / returned %d without %s", status, function))
}

// measureDisplayLag returns how far the page lags behind the API: the time from the API check succeeding
// until the JavaScript expression is true in the tab.
func measureDisplayLag(p tab, what string, api func() error, page string) time.Duration {
	p.t.Helper()
	apiTime := make(chan time.Time, 1)
	go func() {
		if err := cluster.Await(p.ctx, waitTimeout, api); err != nil {
			p.t.Errorf("%s: the API: %v", what, err)
		}
		apiTime <- time.Now()
	}()
	p.waitFor(what, page)
	shownAt := time.Now()
	return max(0, shownAt.Sub(<-apiTime))
}

// testLiveUpdates checks that the dashboard shows each change within a second of the API, without a reload.
func testLiveUpdates(t *testing.T, c *cluster.Cluster, b browser) {
	p := b.openDashboard(dashboardURL(c, 0))
	hasState := func(function, want string) func() error {
		return func() error {
			got, err := functionState(c, function)
			if err == nil && got != want {
				err = fmt.Errorf("%s is %s, not yet %s", function, got, want)
			}
			return err
		}
	}
	hasQueuedCalls := func(wantQueued bool) func() error {
		return func() error {
			_, body, err := c.Get(0, "/async-calls?function=busy&state=Queued")
			if err == nil && strings.Contains(string(body), `"Id"`) != wantQueued {
				err = fmt.Errorf("queued calls: %.100s", body)
			}
			return err
		}
	}
	post := func(path string, header http.Header) {
		if status, body, err := c.Do(0, http.MethodPost, path, header, nil); err != nil || status/100 != 2 {
			t.Fatalf("POST %s = %d %s, %v, want 2xx", path, status, body, err)
		}
	}
	releaseStart := holdStarts(t, c)
	streamCtx, closeStream := context.WithCancel(t.Context())
	defer closeStream()
	finishStartAndKeepAwake := func() {
		releaseStart()
		request, err := http.NewRequestWithContext(streamCtx, http.MethodGet, c.URL(0)+"/function/sleeper/stream", nil)
		if err != nil {
			t.Fatal(err)
		}
		stream, err := cluster.Client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = stream.Body.Close() })
	}
	jsQueuedCell := jsRow("busy") + "?.querySelector('.queued').innerText.trim()"
	for _, step := range []struct {
		description string
		action      func()
		apiCheck    func() error
		jsPageCheck string
	}{
		{"a function sleeps", func() {}, hasState("sleeper", "Asleep"), jsRowContains("sleeper", "Asleep")},
		{"it starts", func() { post("/wake-function/sleeper", nil) }, hasState("sleeper", "Starting"),
			jsRowContains("sleeper", "Starting")},
		{"it is ready", finishStartAndKeepAwake, hasState("sleeper", "Ready"), jsRowContains("sleeper", "Ready")},
		{"it sleeps again", closeStream, hasState("sleeper", "Asleep"), jsRowContains("sleeper", "Asleep")},
		{"calls wait", func() {
			releaseStart = holdStarts(t, c)
			for range 10 {
				post("/async-function/busy/slow?ms=300", nil)
			}
		}, hasQueuedCalls(true), jsQueuedCell + " !== ''"},
		{"they are done", func() { releaseStart() }, hasQueuedCalls(false), jsQueuedCell + " === ''"},
		{"a call fails permanently", func() { post("/async-function/busy/status/400", nil) }, func() error {
			_, body, err := c.Get(0, "/dead-letters/busy")
			if err == nil && !strings.Contains(string(body), `"Id"`) {
				err = fmt.Errorf("no dead letter: %s", body)
			}
			return err
		}, jsRowContains("busy", "1 dead letter")},
	} {
		step.action()
		delay := measureDisplayLag(p, step.description, step.apiCheck, step.jsPageCheck)
		testkit.CheckDuration(t, step.description+": shown after the API", delay, maxDisplayLag)
	}
}

// testTenTabs checks that ten tabs stay live, although a browser opens only six connections per host.
func testTenTabs(t *testing.T, c *cluster.Cluster, b browser) {
	for range 10 {
		p := b.openDashboard(dashboardURL(c, 0))
		defer p.close()
		p.waitFor("a further tab is live",
			jsRowContains("sleeper", "sleeper")+" && document.querySelector('main.old') === null")
	}
}

// testEscapesHTML checks that text from settings, requests and job output is never interpreted as HTML.
func testEscapesHTML(t *testing.T, c *cluster.Cluster, b browser) {
	for _, request := range []struct {
		path   string
		header http.Header
	}{
		{"/wake-function/odd", nil},
		{"/wake-function/crashing", nil},
		{"/async-function/busy/status/400/" + url.PathEscape(xssPayload), http.Header{"X-Odd": {xssPayload}}},
		{"/async-function/odd/" + url.PathEscape(xssPayload), http.Header{"Slimfaas-Max-Age": {"1"}}},
		{"/publish-event/" + url.PathEscape(xssPayload), nil},
	} {
		if status, body, err := c.Do(0, http.MethodPost, request.path, request.header, []byte(xssPayload)); err != nil ||
			status/100 != 2 {
			t.Errorf("POST %s = %d %s, %v, want 2xx", request.path, status, body, err)
		}
	}
	for _, job := range []string{"prints", "fails"} {
		status, body, err := c.Do(0, http.MethodPost, "/job/"+job, http.Header{"Content-Type": {"application/json"}},
			[]byte("{}"))
		if err != nil || status != http.StatusAccepted {
			t.Errorf("a run of %s: %d %s, %v", job, status, body, err)
		}
	}
	p := b.openDashboard(dashboardURL(c, 0))
	p.waitFor("the invalid command is shown", jsRowContains("odd", xssPayload))
	p.waitFor("the invalid annotation is shown", jsRowContains("misspelt", xssPayload))
	p.waitFor("the crash is shown", jsRowContains("crashing", "Crashing"))
	for _, function := range []string{"odd", "misspelt", "crashing", "busy"} {
		p.waitFor(function+" opens",
			fmt.Sprintf("location.hash = '#f=%s', document.querySelector('section') !== null", function))
		p.waitFor("the details explain "+function,
			"document.querySelector('section').innerText.includes('Next: ')")
	}
	p.waitFor("the subscriptions of busy are shown",
		"document.querySelector('section').innerText.includes("+jsString("Subscribed to "+xssPayload)+")")
	p.waitFor("a call opens",
		"document.querySelector('article .steps') !== null || (document.querySelector('.async .id a')?.click(), false)")
	for i, part := range []string{"\n\n" + xssPayload, "X-Odd: " + xssPayload} {
		p.waitFor("its body comes first, and then its header",
			fmt.Sprintf("document.querySelectorAll('article pre')[%d].innerText.includes(%s)", i, jsString(part)))
	}
	p.waitFor("the jobs open", jsOpenTab("Jobs"))
	for _, job := range []string{"prints", "fails"} {
		p.waitFor("the job opens", jsOpenRow(job))
		p.waitFor("its run has ended", jsRowContains(job, "Succeeded")+" || "+jsRowContains(job, "Failed"))
		p.waitFor("the output is there", fmt.Sprintf(
			"document.querySelector('section[aria-label=%s] pre').innerText.includes(%s)", job, jsString(xssPayload)))
	}
	p.waitFor("the address leads to the job", "location.hash.includes('job=fails')")
	p.waitFor("no text has become an element, and nothing ran",
		"document.querySelector('img') === null && window.ran === undefined")
}

// jsClickButton returns an expression that clicks the first button whose label starts with text. It is true
// if there was one.
func jsClickButton(text string) string {
	return fmt.Sprintf("(() => { const b = [...document.querySelectorAll('button')].find((b) => "+
		"b.innerText.trim().startsWith(%s)); b?.click(); return b !== undefined })()", jsString(text))
}

// jsOpenTab returns an expression that clicks the link to a section of the dashboard. It is true if there was one.
func jsOpenTab(title string) string {
	return fmt.Sprintf("((a) => (a?.click(), a !== undefined))([...document.querySelectorAll('.tabs a')].find((a) => "+
		"a.innerText === %s))", jsString(title))
}

// testBulkDelete deletes the dead letters of all functions that match a filter, after a confirmation that
// shows their number.
func testBulkDelete(t *testing.T, c *cluster.Cluster, b browser) {
	for path, header := range map[string]http.Header{"busy/status/400": nil, "odd/": {"Slimfaas-Max-Age": {"1"}}} {
		if status, _, err := c.Do(0, http.MethodPost, "/async-function/"+path, header, nil); err != nil ||
			status != http.StatusAccepted {
			t.Fatalf("an async call: %d, %v", status, err)
		}
	}
	c.Eventually(waitTimeout, "the calls have ended", func() error {
		_, body, err := c.Get(0, "/async-calls?function=odd")
		if err == nil && strings.Contains(string(body), `"Id"`) {
			err = fmt.Errorf("not ended: %.200s", body)
		}
		return err
	})
	p := b.openDashboard(dashboardURL(c, 0))
	p.waitFor("both have failed", jsRowContains("busy", "dead letter")+" && "+jsRowContains("odd", "dead letter"))
	p.waitFor("the page counts those that match",
		"(location.hash = '#view=attention') && "+jsPageContains("dead letters in 2 functions."))
	p.waitFor("there is a button for them", jsClickButton("Delete these"))
	p.waitFor("it asks first, and the focus is on Cancel",
		"document.querySelector('dialog').innerText.includes('in 2 functions') && "+jsFocusedText("Cancel"))
	p.waitFor("it is confirmed", "document.querySelector('dialog .sure').click(), true")
	p.waitFor("none is left", "!"+jsRowContains("busy", "dead letter")+" && !"+jsRowContains("odd", "dead letter"))
}

// testKeyboardNavigation finds, opens and wakes a function, then redrives and deletes dead letters, without a
// mouse.
func testKeyboardNavigation(t *testing.T, c *cluster.Cluster, b browser) {
	for range 2 {
		if status, _, err := c.Do(0, http.MethodPost, "/async-function/busy/status/400", nil, nil); err != nil ||
			status != http.StatusAccepted {
			t.Fatalf("an async call: %d, %v", status, err)
		}
	}
	p := b.openDashboard(dashboardURL(c, 0))
	p.waitFor("the functions are there", jsRowContains("sleeper", "Asleep"))
	open := func(name string) {
		p.pressKeys("/")
		p.waitFor("the search has the focus", "document.activeElement.type === 'search'")
		p.pressKeys(name)
		p.waitFor("one function is left", "document.querySelectorAll('[data-name]').length === 1")
		p.pressKeys(kb.Enter)
		p.waitFor("it has the focus", jsFocusedText(name))
		p.pressKeys(kb.Enter)
		p.waitFor("it is open", "document.querySelector('section') !== null")
	}
	tabTo := func(text string) {
		for range 40 {
			p.pressKeys(kb.Tab)
			if p.jsCheck(jsFocusedText(text))() == nil {
				return
			}
		}
		t.Fatalf("the Tab key does not reach %q:\n%s", text, p.visibleText())
	}
	open("sleeper")
	tabTo("Wake")
	releaseStart := holdStarts(t, c)
	p.pressKeys(kb.Enter)
	p.waitFor("the function wakes", jsRowContains("sleeper", "Starting"))
	releaseStart()
	p.pressKeys(kb.Escape)
	p.waitFor("the focus is back at the function",
		"document.querySelector('section') === null && "+jsFocusedText("sleeper"))
	p.pressKeys(kb.Escape)
	p.waitFor("all functions are there again", "document.querySelectorAll('[data-name]').length > 1")

	open("busy")
	tabTo("Redrive all")
	p.pressKeys(kb.Enter)
	p.waitFor("it asks first, and the focus is on Cancel",
		"document.querySelector('dialog')?.open === true && "+jsFocusedText("Cancel"))
	p.pressKeys(kb.Tab + kb.Enter)
	p.waitFor("the calls were sent again", jsPageContains(" redriven."))
	p.waitFor("they have failed again", jsRowContains("busy", "dead letter"))
	tabTo("Delete all")
	p.pressKeys(kb.Enter)
	p.waitFor("it asks first", "document.querySelector('dialog')?.open === true && "+jsFocusedText("Cancel"))
	p.pressKeys(kb.Tab + kb.Enter)
	p.waitFor("no failed call is left", "!"+jsRowContains("busy", "dead letter"))
}

// testRetriesFailedScript checks that the dashboard recovers when one of its scripts fails to load.
func testRetriesFailedScript(t *testing.T, c *cluster.Cluster, b browser) {
	proxy := newEdgeProxy(t, dashboardURL(c, 0))
	var hasRefusedOnce atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/jobs.js") && hasRefusedOnce.CompareAndSwap(false, true) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.openDashboard(server.URL+"/#tab=jobs").waitFor("the jobs are there", "document.querySelector('.jobs') !== null")
	if !hasRefusedOnce.Load() {
		t.Error("the script was never requested")
	}
}

// newEdgeProxy returns a reverse proxy to an edge. It responds with 502 while the edge is down.
func newEdgeProxy(t *testing.T, edge string) *httputil.ReverseProxy {
	t.Helper()
	edgeURL, err := url.Parse(edge)
	if err != nil {
		t.Fatal(err)
	}
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(edgeURL)
		r.Out.Host = r.In.Host
	}}
}

// testReconnects checks that the dashboard marks itself stale when its edge hangs or dies, directly and
// behind a proxy, and recovers without a reload.
func testReconnects(t *testing.T, c *cluster.Cluster, b browser) {
	edge := dashboardURL(c, 0)
	proxy := httptest.NewServer(newEdgeProxy(t, edge))
	t.Cleanup(proxy.Close)
	// A killed edge is back within a second, so polling could miss the notice. The page records when it appeared.
	const jsRecordNotice = `(window.noticeAt = 0, new MutationObserver((_, observer) => {
		if (!document.querySelector('main.old') || !document.querySelector('h1').innerText.includes('Disconnected')) return;
		window.noticeAt = Date.now();
		observer.disconnect();
	}).observe(document.body, {subtree: true, childList: true, attributes: true, characterData: true}), true)`
	pages := map[string]tab{
		"directly": b.openDashboard(edge + "/#tab=jobs"), "through a proxy": b.openDashboard(proxy.URL + "/#tab=jobs"),
	}
	for route, p := range pages {
		// The page reloads if it fails to fetch a script. The jobs appear only when it has them all.
		p.waitFor("all scripts are loaded "+route, "document.querySelector('.jobs') !== null && (location.hash = '', true)")
		p.waitFor("it is live "+route, jsRowContains("sleeper", "sleeper")+" && (window.same = true)")
	}
	for _, fault := range []struct {
		name         string
		inject, undo func()
	}{
		{"it hangs", func() { c.Signal("edge-0", syscall.SIGSTOP) }, func() {
			pages["directly"].checkAccessibility("a stale dashboard")
			c.Signal("edge-0", syscall.SIGCONT)
		}},
		{"it is killed", func() { c.Signal("edge-0", syscall.SIGKILL) }, func() {
			c.Eventually(waitTimeout, "the edge is ready again", func() error {
				resp, err := cluster.Client.Get(edge + "/ready")
				if err != nil {
					return err
				}
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					return errors.New(resp.Status)
				}
				return nil
			})
		}},
	} {
		for _, p := range pages {
			p.waitFor("the live page is observed", "document.querySelector('main:not(.old)') !== null && "+jsRecordNotice)
		}
		startedAt := time.Now()
		fault.inject()
		for route, p := range pages {
			p.waitFor("the dashboard reports the lost connection", "window.noticeAt > 0")
			noticeAt, err := evaluate[int64](p, "window.noticeAt")
			if err != nil {
				t.Fatal(err)
			}
			delay := time.UnixMilli(noticeAt).Sub(startedAt)
			testkit.CheckDuration(t, fault.name+": known "+route, delay, maxStaleNoticeDelay)
		}
		fault.undo()
		startedAt = time.Now()
		for route, p := range pages {
			p.waitFor("the page is live again, and the same", "document.querySelector('main:not(.old)') !== null && window.same")
			testkit.CheckDuration(t, fault.name+": live "+route, time.Since(startedAt), maxReconnectDelay)
		}
	}
}
