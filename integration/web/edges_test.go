package web

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testShowsAllEdges checks that each edge's dashboard counts the calls in flight on both edges.
func testShowsAllEdges(t *testing.T, c *cluster.Cluster, b browser) {
	pages := []tab{b.openDashboard(dashboardURL(c, 0)), b.openDashboard(dashboardURL(c, 1))}
	jsShowsInFlight := func(calls string) string {
		return fmt.Sprintf("(%s?.querySelector('.flight').innerText ?? '-') === %s", jsRow("calm"), jsString(calls))
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows no call", i), jsShowsInFlight(""))
	}
	results := make(chan error, 5)
	for i := range cap(results) { // three through one edge, and two through the other
		go func() {
			status, body, err := c.Get(i%2, "/function/calm/slow?ms=6000")
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("%d %s", status, body)
			}
			results <- err
		}()
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows the calls of both", i), jsShowsInFlight("5"))
	}
	for range cap(results) {
		if err := <-results; err != nil {
			t.Errorf("a call: %v", err)
		}
	}
	for i, page := range pages {
		page.waitFor(fmt.Sprintf("edge %d shows that they have ended", i), jsShowsInFlight(""))
	}
}

func TestDashboardNamesTheCallersOfAnotherEdge(t *testing.T) {
	testkit.SkipIfShort(t) // it starts a browser and a stack with two edges
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  2,
		Functions: fmt.Sprintf("  cal:\n    command: [%q]\n    annotations: {SlimFaas/Function: \"true\"}\n",
			filepath.Join(cluster.Bin(), "demo-function")),
	})
	send := func(method, url, userAgent string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("User-Agent", userAgent)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
	}
	jsShows := func(label, text string) string {
		return fmt.Sprintf("[...document.querySelectorAll('.card p')].some((p) => "+
			"p.innerText.startsWith(%s) && p.innerText.includes(%s))", jsString(label), jsString(text))
	}
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=cal")
	// The click is repeated, because a wake that is still under way ends the sleep.
	jsSleeps := jsRowContains("cal", "Asleep") + " || (" + jsClickButton("Sleep now") + " && false)"
	const markup = "<img src=x id=injected>`x`"
	otherEdge := dashboardURL(c, 1)
	for _, step := range []struct{ method, target, want string }{
		{"GET", "/function/cal/hello/me?token=s3cret", `GET /hello/me from 127.0.0.1, user agent "` + markup + `"`},
		{"POST", "/async-function/cal/hello/me", "a queued call"},
		{"POST", "/wake-function/cal", "an operator's wake request from 127.0.0.1"},
	} {
		page.waitFor("it sleeps", jsSleeps)
		send(step.method, otherEdge+step.target, markup)
		page.waitFor(step.want+" is named", jsShows("Last wake", step.want)+" && "+jsRowContains("cal", "Ready")+
			" && !document.getElementById('injected') && !"+jsPageContains("s3cret"))
	}
	page.waitFor("the last call is named", jsShows("Last call", "wake request")+" || "+jsShows("Last call", "queued"))
}
