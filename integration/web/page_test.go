package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

const (
	behind = time.Second     // how much later than the API the page may show something
	stale  = 3 * time.Second // until the page says that it hears nothing
	again  = 5 * time.Second // until it is live again
)

// tag would run a script if a page took text for HTML.
const tag = "<img src=x onerror=window.ran=1>"

// functions of the demo, which is a real program. Those with a tag in their settings fail, each in its own way.
func functions() string {
	demo := filepath.Join(cluster.Bin(), "demo-function")
	return fmt.Sprintf(`  sleeper:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "2"}
    environment: {START_DELAY_MS: "1500"}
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
    command: [%[1]q]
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
`, demo, tag, "./"+tag)
}

// jobs that print the tag, at their end and as an error.
func jobs() string {
	return fmt.Sprintf(`jobs:
  prints:
    command: [%[1]q, echo, %[2]q]
    annotations: {SlimFaas/Job: "true"}
  fails:
    command: [%[1]q, fail, %[2]q]
    annotations: {SlimFaas/Job: "true"}
`, filepath.Join(cluster.Bin(), "demo-function"), tag)
}

// row of a function, as JavaScript.
func row(function string) string {
	return fmt.Sprintf("document.querySelector('[data-name=%s]')?.closest('tr')", function)
}

// says is true when the row of a function has this text.
func says(function, text string) string {
	return fmt.Sprintf("(%s?.innerText ?? '').includes(%s)", row(function), quoted(text))
}

// has is true when the page has this text.
func has(text string) string {
	return fmt.Sprintf("document.body.innerText.includes(%s)", quoted(text))
}

// focused is true when the element with the focus has this text.
func focused(text string) string {
	return fmt.Sprintf("document.activeElement.innerText.trim().startsWith(%s)", quoted(text))
}

// operators is the address of an edge's internal listener, which has the page.
func operators(c *cluster.Cluster, edge int) string {
	return fmt.Sprintf("http://127.0.0.1:%d", c.Ports()[fmt.Sprint("edge-", edge)]["internal"])
}

// TestTheLivePage does what docs/dashboard.md says, in a browser, while the functions of a real stack wake, work, fail and sleep.
func TestTheLivePage(t *testing.T) {
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: functions(), Extra: jobs(), Env: []string{"EDGE_PUBLIC_ADDRESS="}})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *cluster.Cluster, browser)
	}{
		{"knows the past", knowsThePast}, // first: it counts all calls
		{"shows by itself what the API tells", showsItself},
		{"shows the work of all edges", showsAllEdges},
		{"opens in ten tabs", opensInTenTabs},
		{"has hands", hasHands},
		{"shows the data", showsTheData},
		{"follows logs in many tabs", followsInManyTabs},
		{"names the port of the functions", namesThePublicPort},
		{"shows text as text", showsText},
		{"deals with many at once", dealsWithMany},
		{"is used by keyboard alone", isUsedByKeyboard},
		{"has no fault that axe finds", hasNoFault},
		{"gets all its parts", getsAllItsParts},
		{"comes back by itself", comesBack},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, c.With(t), browser{t, b.ctx}) })
	}
}

// state of a function, as the edge answers it.
func state(c *cluster.Cluster, function string) (string, error) {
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
	return "", errors.Join(err, fmt.Errorf("GET / answers %d without %s", status, function))
}

// lag is how much later the page shows something than the API answers it.
func lag(p tab, what string, api func() error, page string) time.Duration {
	p.t.Helper()
	answered := make(chan time.Time, 1)
	go func() {
		if err := cluster.Poll(p.ctx, patience, api); err != nil {
			p.t.Errorf("%s: the API: %v", what, err)
		}
		answered <- time.Now()
	}()
	p.see(what, page)
	shown := time.Now()
	return max(0, shown.Sub(<-answered))
}

// showsItself: what the API tells is on the page a second later at most, without a reload. A busy machine may be late twice.
func showsItself(t *testing.T, c *cluster.Cluster, b browser) {
	p := b.page(operators(c, 0))
	is := func(function, want string) func() error {
		return func() error {
			got, err := state(c, function)
			if err == nil && got != want {
				err = fmt.Errorf("%s is %s, not yet %s", function, got, want)
			}
			return err
		}
	}
	queued := func(some bool) func() error {
		return func() error {
			_, body, err := c.Get(0, "/async-calls?function=busy&state=Queued")
			if err == nil && strings.Contains(string(body), `"Id"`) != some {
				err = fmt.Errorf("queued calls: %.100s", body)
			}
			return err
		}
	}
	post := func(path string, header http.Header) {
		if status, body, err := c.Do(0, http.MethodPost, path, header, nil); err != nil || status/100 != 2 {
			t.Fatalf("POST %s: %d %s, %v", path, status, body, err)
		}
	}
	figure := row("busy") + "?.querySelector('.queued').innerText.trim()"
	for _, step := range []struct {
		what string
		do   func()
		api  func() error
		page string
	}{
		{"a function sleeps", func() {}, is("sleeper", "Asleep"), says("sleeper", "Asleep")},
		{"it starts", func() { post("/wake-function/sleeper", nil) }, is("sleeper", "Starting"), says("sleeper", "Starting")},
		{"it is ready", func() {}, is("sleeper", "Ready"), says("sleeper", "Ready")},
		{"it sleeps again", func() {}, is("sleeper", "Asleep"), says("sleeper", "Asleep")},
		{"calls wait", func() {
			for range 10 {
				post("/async-function/busy/slow?ms=300", nil)
			}
		}, queued(true), figure + " !== ''"},
		{"they are done", func() {}, queued(false), figure + " === ''"},
		{"a call fails for good", func() { post("/async-function/busy/status/400", nil) }, func() error {
			_, body, err := c.Get(0, "/dead-letters/busy")
			if err == nil && !strings.Contains(string(body), `"Id"`) {
				err = fmt.Errorf("no dead letter: %s", body)
			}
			return err
		}, says("busy", "1 call failed for good")},
	} {
		step.do()
		late := lag(p, step.what, step.api, step.page)
		t.Logf("%s: shown %v after the API's answer", step.what, late.Round(time.Millisecond))
		if late > behind {
			t.Errorf("%s: the page shows it %v after the API", step.what, late)
		}
	}
}

// opensInTenTabs: a browser has six connections to an edge, and each tab gets what it needs.
func opensInTenTabs(t *testing.T, c *cluster.Cluster, b browser) {
	for range 10 {
		p := b.page(operators(c, 0))
		defer p.close()
		p.see("a further tab is live", says("sleeper", "sleeper")+" && document.querySelector('main.old') === null")
	}
}

// showsText: what others wrote is text on the page, and no script.
func showsText(t *testing.T, c *cluster.Cluster, b browser) {
	for _, request := range []struct {
		path   string
		header http.Header
	}{
		{"/wake-function/odd", nil},
		{"/wake-function/crashing", nil},
		{"/async-function/busy/status/400/" + url.PathEscape(tag), http.Header{"X-Odd": {tag}}},
		{"/async-function/odd/" + url.PathEscape(tag), http.Header{"Slimfaas-Max-Age": {"1"}}},
		{"/publish-event/" + url.PathEscape(tag), nil},
	} {
		if status, body, err := c.Do(0, http.MethodPost, request.path, request.header, []byte(tag)); err != nil || status/100 != 2 {
			t.Errorf("POST %s: %d %s, %v", request.path, status, body, err)
		}
	}
	for _, job := range []string{"prints", "fails"} {
		status, body, err := c.Do(0, http.MethodPost, "/job/"+job, http.Header{"Content-Type": {"application/json"}}, []byte("{}"))
		if err != nil || status != http.StatusAccepted {
			t.Errorf("a run of %s: %d %s, %v", job, status, body, err)
		}
	}
	p := b.page(operators(c, 0))
	p.see("the command that cannot run is told", says("odd", tag))
	p.see("the annotation with a mistake is told", says("misspelt", tag))
	p.see("the function that crashes is told", says("crashing", "Crashing"))
	for _, function := range []string{"odd", "misspelt", "crashing", "busy"} {
		p.see(function+" opens", fmt.Sprintf("location.hash = '#f=%s', document.querySelector('section') !== null", function))
		p.see("it tells of "+function, "document.querySelector('section').innerText.includes('What would change it')")
	}
	p.see("it tells which events busy hears", "document.querySelector('section').innerText.includes("+quoted("It hears "+tag)+")")
	p.see("a call opens", "document.querySelector('article .steps') !== null || (document.querySelector('.lines a')?.click(), false)")
	for _, part := range []string{"X-Odd: " + tag, "\n\n" + tag} {
		p.see("its header and its body are there", "document.querySelector('article pre').innerText.includes("+quoted(part)+")")
	}
	p.see("the jobs open", "document.querySelector('.jobs').open = true")
	for _, job := range []string{"prints", "fails"} {
		p.see("the job opens", pressed(job+":"))
		p.see("its run has ended", has("Succeeded")+" || "+has("Failed"))
		p.see("its output opens", pressed("Output"))
		p.see("the output is there", fmt.Sprintf("[...document.querySelectorAll('.jobs pre')].some((pre) => pre.innerText.includes(%s))", quoted(tag)))
	}
	p.see("the address leads to the job", "location.hash.includes('job=fails')")
	p.see("no text has become an element, and nothing ran", "document.querySelector('img') === null && window.ran === undefined")
}

// pressed is true when there was a button whose text begins like this.
func pressed(text string) string {
	return fmt.Sprintf("(() => { const b = [...document.querySelectorAll('button')].find((b) => b.innerText.trim().startsWith(%s)); b?.click(); return b !== undefined })()", quoted(text))
}

// dealsWithMany: the failed calls of all functions that match a filter are deleted together. The page says first how many there are.
func dealsWithMany(t *testing.T, c *cluster.Cluster, b browser) {
	for path, header := range map[string]http.Header{"busy/status/400": nil, "odd/": {"Slimfaas-Max-Age": {"1"}}} {
		if status, _, err := c.Do(0, http.MethodPost, "/async-function/"+path, header, nil); err != nil || status != http.StatusAccepted {
			t.Fatalf("an async call: %d, %v", status, err)
		}
	}
	c.Eventually(patience, "the calls have ended", func() error {
		_, body, err := c.Get(0, "/async-calls?function=odd")
		if err == nil && strings.Contains(string(body), `"Id"`) {
			err = fmt.Errorf("not ended: %.200s", body)
		}
		return err
	})
	p := b.page(operators(c, 0))
	p.see("both have failed", says("busy", "failed for good")+" && "+says("odd", "failed for good"))
	p.see("the page counts those that match", "(location.hash = '#view=attention') && "+has("of 2 functions failed for good."))
	p.see("there is a button for them", pressed("Delete these"))
	p.see("it asks first, and the focus is on Cancel", "document.querySelector('dialog').innerText.includes('of 2 functions') && "+focused("Cancel"))
	p.see("it is confirmed", "document.querySelector('dialog .sure').click(), true")
	p.see("none is left", "!"+has("failed for good"))
}

// isUsedByKeyboard: a function is found, opened and woken, and its failed calls are sent again and deleted, without a mouse.
func isUsedByKeyboard(t *testing.T, c *cluster.Cluster, b browser) {
	for range 2 {
		if status, _, err := c.Do(0, http.MethodPost, "/async-function/busy/status/400", nil, nil); err != nil || status != http.StatusAccepted {
			t.Fatalf("an async call: %d, %v", status, err)
		}
	}
	p := b.page(operators(c, 0))
	p.see("the functions are there", says("sleeper", "Asleep"))
	open := func(name string) {
		p.press("/")
		p.see("the search has the focus", "document.activeElement.type === 'search'")
		p.press(name)
		p.see("one function is left", "document.querySelectorAll('[data-name]').length === 1")
		p.press(kb.Enter)
		p.see("it has the focus", focused(name))
		p.press(kb.Enter)
		p.see("it is open", "document.querySelector('section') !== null")
	}
	reach := func(text string) {
		for range 40 {
			p.press(kb.Tab)
			if p.is(focused(text))() == nil {
				return
			}
		}
		t.Fatalf("the Tab key does not reach %q:\n%s", text, p.text())
	}
	open("sleeper")
	reach("Wake")
	p.press(kb.Enter)
	p.see("the function wakes", says("sleeper", "Starting")+" || "+says("sleeper", "Ready"))
	p.press(kb.Escape)
	p.see("the focus is back at the function", "document.querySelector('section') === null && "+focused("sleeper"))
	p.press(kb.Escape)
	p.see("all functions are there again", "document.querySelectorAll('[data-name]').length > 1")

	open("busy")
	reach("Send all again")
	p.press(kb.Enter)
	p.see("it asks first, and the focus is on Cancel", "document.querySelector('dialog')?.open === true && "+focused("Cancel"))
	p.press(kb.Tab + kb.Enter)
	p.see("the calls were sent again", has("queued again"))
	p.see("they have failed again", says("busy", "failed for good"))
	reach("Delete all")
	p.press(kb.Enter)
	p.see("it asks first", "document.querySelector('dialog')?.open === true && "+focused("Cancel"))
	p.press(kb.Tab + kb.Enter)
	p.see("no failed call is left", "!"+says("busy", "failed for good"))
}

// getsAllItsParts: a part of the page that could not be fetched is there once the edge answers again.
func getsAllItsParts(t *testing.T, c *cluster.Cluster, b browser) {
	proxy := proxyOf(t, operators(c, 0))
	var refused atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/jobs.js") && refused.CompareAndSwap(false, true) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.page(server.URL).see("the jobs are there", "document.querySelector('.jobs summary') !== null")
	if !refused.Load() {
		t.Error("every part was there at once")
	}
}

// proxyOf an edge. It answers 502 when the edge is away.
func proxyOf(t *testing.T, edge string) *httputil.ReverseProxy {
	t.Helper()
	to, err := url.Parse(edge)
	if err != nil {
		t.Fatal(err)
	}
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host
	}}
}

// comesBack: the page says that it is old when its edge dies, hangs, or is away behind a proxy, and is live again when the edge is.
func comesBack(t *testing.T, c *cluster.Cluster, b browser) {
	edge := operators(c, 0)
	proxy := httptest.NewServer(proxyOf(t, edge))
	t.Cleanup(proxy.Close)
	const old = "document.querySelector('main.old') !== null && document.querySelector('h1').innerText.includes('No word')"
	pages := map[string]tab{"directly": b.page(edge), "through a proxy": b.page(proxy.URL)}
	for how, p := range pages {
		p.see("it is live "+how, says("sleeper", "sleeper")+" && (window.same = true)")
	}
	for _, fault := range []struct {
		name       string
		begin, end func()
	}{
		{"it hangs", func() { c.Signal("edge-0", syscall.SIGSTOP) }, func() {
			pages["directly"].hasNoFault("a page that is old")
			c.Signal("edge-0", syscall.SIGCONT)
		}},
		{"it is killed", func() { c.Signal("edge-0", syscall.SIGKILL) }, func() {
			c.Eventually(patience, "the edge answers again", func() error {
				answer, err := cluster.Client.Get(edge + "/ready")
				if err != nil {
					return err
				}
				_ = answer.Body.Close()
				if answer.StatusCode != http.StatusOK {
					return errors.New(answer.Status)
				}
				return nil
			})
		}},
	} {
		began := time.Now()
		fault.begin()
		for how, p := range pages {
			p.see("the page says that the edge is away", old)
			t.Logf("%s: known %s after %v", fault.name, how, time.Since(began).Round(time.Millisecond))
			if late := time.Since(began); late > stale {
				t.Errorf("%s: known %s after %v", fault.name, how, late)
			}
		}
		fault.end()
		began = time.Now()
		for how, p := range pages {
			p.see("the page is live again, and the same", "document.querySelector('main:not(.old)') !== null && window.same")
			t.Logf("%s: live %s after %v", fault.name, how, time.Since(began).Round(time.Millisecond))
			if late := time.Since(began); late > again {
				t.Errorf("%s: live %s only after %v", fault.name, how, late)
			}
		}
	}
}
