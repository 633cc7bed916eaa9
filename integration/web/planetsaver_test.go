package web

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// planetSaverPage imitates Planet Saver, the browser library of SlimFaas for .NET. It sends the same requests
// in the same order, and removes its overlay when all functions are ready.
const planetSaverPage = `<!doctype html><title>a page of another site</title><p id="overlay">One moment</p><script>
const edge = new URLSearchParams(location.search).get("edge");
const saver = { fetch: (...a) => fetch(...a) };
async function look() {
  const functions = await (await saver.fetch(edge + "/status-functions")).json();
  if (functions.every((f) => f.NumberReady >= 1)) return document.querySelector("#overlay").remove();
  await Promise.all(functions.filter((f) => f.NumberReady === 0).map(async (f) => {
    const answer = await saver.fetch(edge + "/wake-function/" + f.Name, { method: "POST" });
    if (answer.status >= 400) throw new Error(f.Name + ": " + answer.status);
  }));
  setTimeout(look, 500);
}
look().catch((error) => { document.title = error; });
</script>`

// TestPlanetSaverWakesFunctionsCrossOrigin checks that a Planet Saver page on another site works, and removes
// its overlay within a second of the functions being ready.
func TestPlanetSaverWakesFunctionsCrossOrigin(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, planetSaverPage)
	}))
	defer site.Close()
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"SlimFaas__CorsAllowOrigin=*"},
		Functions: fmt.Sprintf(`
  open: {command: [%[1]q], annotations: {SlimFaas/Function: "true"}, environment: {START_DELAY_MS: "1500"}}
  closed: {command: [%[1]q], annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private}}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	worker := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "demo-function"),
		"--ws-mode", "--ws-url", "ws"+strings.TrimPrefix(c.URL(0), "http")+"/ws")
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = worker.Wait() }) // killed when the test's context ends
	c.Eventually(time.Minute, "the list has a worker", func() error {
		if _, statusList, err := c.Get(0, "/status-functions"); !strings.Contains(string(statusList),
			`"PodType":"WebSocket"`) {
			return fmt.Errorf("%s %w", statusList, err)
		}
		return nil
	})
	_, port, _ := net.SplitHostPort(site.Listener.Addr().String())
	page := b.openURL("http://page.example.org:" + port + "/?" + url.Values{"edge": {c.URL(0)}}.Encode())
	delay := measureDisplayLag(page, "the overlay goes", func() error {
		for _, function := range []string{"open", "closed"} {
			if got, err := functionState(c, function); err != nil || got != "Ready" {
				return errors.Join(err, fmt.Errorf("%s is %s", function, got))
			}
		}
		return nil
	}, "document.querySelector('#overlay') === null")
	testkit.CheckDuration(t, "from ready functions to the end of the overlay", delay, maxDisplayLag)
	// Confirm the caveat about the library's default fetch option in docs/operations/migrate-from-dotnet.md.
	page.waitFor("calling fetch as a method of another object throws",
		"({ fetch }).fetch('/').then(() => false, (error) => error instanceof TypeError)")
}
