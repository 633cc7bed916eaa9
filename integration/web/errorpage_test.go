package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestNavigationsGetErrorPages checks that a browser navigation gets an HTML error page and a script gets
// JSON. It uses localhost, where Chromium sends Sec-Fetch-Mode, and a plain HTTP host, where it does not.
func TestNavigationsGetErrorPages(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			panic(http.ErrAbortHandler)
		}
		_, _ = fmt.Fprint(w, "<!doctype html><title>app</title>")
	}))
	defer server.Close()
	stack := runSlimFaasUp(t, writeAppDir(t, map[string]string{
		"slimfaas.local.yaml": fmt.Sprintf(
			"functions:\n  app: {debugUrl: %q, annotations: {SlimFaas/Host: app.example.org}}\n", server.URL),
	}))
	stack.Get("/", "app")

	for _, host := range []string{"app.localhost", "app.example.org"} {
		baseURL := "http://" + host + ":" + portOf(t, stack.URL)
		page := b.openURL(baseURL + "/broken")
		page.waitFor("the error is a page", `document.contentType === "text/html" && document.title.startsWith("502 ")`)
		if status := navigationStatus(page); status != http.StatusBadGateway {
			t.Errorf("%s: got %d, want 502", host, status)
		}
		b.openURL(baseURL+"/").waitFor("a script gets JSON",
			`fetch("/broken", {headers: {Accept: "text/html"}}).then((r) => r.json()).then((p) => p.status === 502)`)
	}
}

func TestOpenLinkLeadsToTheOutputOfTheFailedRun(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	stack := runSlimFaasUp(t, writeAppDir(t, map[string]string{
		"slimfaas.local.yaml": "functions:\n  typo: {command: sh crash.sh}\n",
		"crash.sh":            "echo SyntaxError: missing bracket; for n in $(seq 25); do echo \"    at frame $n\"; done; exit 1",
	}))
	dashboard := regexp.MustCompile(`dashboard: (\S+)`)
	testkit.Eventually(t, waitTimeout, "up prints the dashboard",
		func() bool { return dashboard.MatchString(stack.Output()) })
	page := b.openURL(dashboard.FindStringSubmatch(stack.Output())[1])
	page.waitFor("the function keeps crashing", jsRowContains("typo", "Crashing"))
	page.waitFor("its link is followed in this tab",
		"((a) => (a.target = '', a.click(), true))(document.querySelector('a[aria-label=\"Open typo\"]'))")
	page.waitFor("the error page has no output",
		"document.title.startsWith('503 ') && !"+jsPageContains("SyntaxError"))
	page.saveForReview("error page from the dashboard")
	page.waitFor("its link is followed", jsClickLink("See the function's output in the dashboard"))
	page.waitFor("the dashboard shows the output", jsPageContains("SyntaxError: missing bracket"))
	page.saveForReview("dashboard with output")
}
