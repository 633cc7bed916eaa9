package web

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// jsReloads counts the reloads of a tab that it has seen, and is true from the fifth on.
const jsReloads = `(window.isCounted ||= ++sessionStorage.loads || (sessionStorage.loads = 1), sessionStorage.loads > 5)`

// TestWaitingPageLeadsDeveloperToOutput needs a real browser, whose reloads have other headers than its first load.
func TestWaitingPageLeadsDeveloperToOutput(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("Node.js is not installed")
	}
	const server = `require("http").createServer((_, r) => r.end("fixed")).listen(process.env.PORT, "127.0.0.1");`
	const output = "consol is not defined"
	b := startBrowser(t)
	ownPort := portOf(t, "http://"+testkit.FreeAddresses(t, 1)[0])
	dir := writeAppDir(t, map[string]string{
		"app.js": "consol.log();" + server,
		"slimfaas.local.yaml": fmt.Sprintf(`functions:
  app:
    command: [node, app.js]
    annotations:
      SlimFaas/WaitingPage: "true"
      SlimFaas/Host: tunnel.example.org
      SlimFaas/Listen: %q
      SlimFaas/Configuration: '{"DefaultSync": {"HttpTimeout": 1}}' # for how long a script's request is held
`, ownPort),
	})
	port := portOf(t, runSlimFaasUp(t, dir).URL)
	own := "http://app.localhost:" + port + "/"

	page := b.openURL(own)
	linksOnly := jsPageContains("output in the dashboard") + " && !" + jsPageContains(output)
	page.waitFor("the failure is shown", jsPageContains("failed to start")+" && "+linksOnly)
	page.waitFor("it is still shown after five reloads", jsReloads+" && "+linksOnly)
	page.waitFor("the developer is not sent to an administrator", "!"+jsPageContains("administrator"))
	page.saveForReview("waiting page")
	onPort := b.openURL("http://127.0.0.1:" + ownPort + "/")
	onPort.waitFor("a reload on the function's port shows it", "document.referrer !== '' && "+linksOnly)
	link, err := evaluate[string](onPort, "document.querySelector('a').href")
	if err != nil {
		t.Fatal(err)
	}
	onPort.close()
	dashboard := b.openURL(link)
	dashboard.waitFor("the dashboard shows the typo", jsPageContains(output))
	dashboard.close()

	otherSite := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprint(w, "<!doctype html><title>other</title>")
	}))
	defer otherSite.Close()
	other := b.openURL(otherSite.URL)
	for _, target := range []string{own, "http://127.0.0.1:" + port + "/", "http://127.0.0.1:" + ownPort + "/"} {
		text, err := evaluate[string](other, "fetch("+jsString(target)+", {headers: {Accept: 'text/html'}})"+
			".then((r) => r.text(), () => 'refused')")
		if err != nil || strings.Contains(text, output) {
			t.Errorf("another origin gets from %s: %s, %v", target, text, err)
		}
	}
	other.close()

	// Chromium marks a navigation as same-origin only on localhost and over TLS, so these are what a tunnel passes on.
	for host, address := range map[string]string{
		"app.localhost": port, "tunnel.example.org": port, "evil.example": ownPort,
	} {
		for _, dest := range []string{"document", "iframe"} {
			body := getAsNavigation(t, "http://127.0.0.1:"+address+"/", host, dest)
			if strings.Contains(body, output) {
				t.Errorf("a same-origin %s under %s gets: %s", dest, host, body)
			}
		}
	}
	for address, text := range map[string]string{
		"tunnel.example.org:" + port: "reloads automatically", "evil.example:" + ownPort: "evil.example",
	} {
		visitor := b.openURL("http://" + address + "/")
		visitor.waitFor("the page is loaded", "location.reload(), true")
		visitor.waitFor("its reload has no output", "performance.getEntriesByType('navigation')[0].type === 'reload' && "+
			jsPageContains(text)+" && !"+jsPageContains(output))
		visitor.close()
	}

	if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte(server), 0o600); err != nil {
		t.Fatal(err)
	}
	page.waitFor("the page recovers", "document.body.innerText.trim() === 'fixed'")
}

// getAsNavigation returns the response to the request of a same-origin navigation in a window or a frame.
func getAsNavigation(t *testing.T, url, host, dest string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	request.Header = http.Header{
		"User-Agent": {"Mozilla/5.0"}, "Accept": {"text/html"},
		"Sec-Fetch-Site": {"same-origin"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Dest": {dest},
	}
	response, err := testkit.Client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}
