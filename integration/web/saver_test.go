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

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// savingPage asks what the original's library Planet Saver asks, in its order, and hides its overlay when that does.
const savingPage = `<!doctype html><title>a page of another site</title><p id="overlay">One moment</p><script>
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

// TestAPageOfAnotherSiteWakesItsFunctions: pages with Planet Saver work as with the original, and their overlay goes within a second.
func TestAPageOfAnotherSiteWakesItsFunctions(t *testing.T) {
	b := startBrowser(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, savingPage)
	}))
	defer site.Close()
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: fmt.Sprintf(`
  open: {command: [%[1]q], annotations: {SlimFaas/Function: "true"}, environment: {START_DELAY_MS: "1500"}}
  closed: {command: [%[1]q], annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private}}
`, filepath.Join(cluster.Bin(), "demo-function"))})
	worker := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "demo-function"),
		"--ws-mode", "--ws-url", "ws"+strings.TrimPrefix(c.URL(0), "http")+"/ws")
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = worker.Wait() }) // the end of the test has killed it
	c.Eventually(time.Minute, "the list has a worker", func() error {
		if _, list, err := c.Get(0, "/status-functions"); !strings.Contains(string(list), `"PodType":"WebSocket"`) {
			return fmt.Errorf("%s %w", list, err)
		}
		return nil
	})
	_, port, _ := net.SplitHostPort(site.Listener.Addr().String())
	p := b.open("http://page.example.org:" + port + "/?" + url.Values{"edge": {c.URL(0)}}.Encode())
	late := lag(p, "the overlay goes", func() error {
		for _, function := range []string{"open", "closed"} {
			if got, err := state(c, function); err != nil || got != "Ready" {
				return errors.Join(err, fmt.Errorf("%s is %s", function, got))
			}
		}
		return nil
	}, "document.querySelector('#overlay') === null")
	t.Logf("the overlay goes %v after the functions are ready", late)
	if late > behind {
		t.Errorf("the overlay goes %v after the functions are ready", late)
	}
	// What docs/migrate-from-slimfaas.md says of the library's default.
	p.see("a browser does not take its own fetch as a method of something else",
		"({ fetch }).fetch('/').then(() => false, (error) => error instanceof TypeError)")
}
