package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestNavigationsGetErrorPages opens errors of the edge at localhost, where Chromium sends
// Sec-Fetch-Mode, and under a plain HTTP name, where it does not.
func TestNavigationsGetErrorPages(t *testing.T) {
	b := startBrowser(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			panic(http.ErrAbortHandler)
		}
		_, _ = fmt.Fprint(w, "<!doctype html><title>app</title>")
	}))
	defer server.Close()
	u := startUp(t, writeFolder(t, map[string]string{
		"slimfaas.local.yaml": fmt.Sprintf("functions:\n  app: {debugUrl: %q, annotations: {SlimFaas/Host: app.example.org}}\n", server.URL),
	}))
	u.Get("/", "app")

	for _, host := range []string{"app.localhost", "app.example.org"} {
		base := "http://" + host + ":" + portOf(t, u.URL)
		page := b.open(base + "/broken")
		page.see("the error is a page", `document.contentType === "text/html" && document.title.startsWith("502 ")`)
		if status := navigationStatus(page); status != http.StatusBadGateway {
			t.Errorf("%s: got %d, want 502", host, status)
		}
		b.open(base+"/").see("a script gets JSON",
			`fetch("/broken", {headers: {Accept: "text/html"}}).then((r) => r.json()).then((p) => p.status === 502)`)
	}
}
