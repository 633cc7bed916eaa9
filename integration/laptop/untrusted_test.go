package laptop

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// The second checkout is renamed, so its functions cannot use the public port to reach each other.
func TestUntrustedFunctionIsExternalAtItsURL(t *testing.T) {
	harness.LimitedParallel(t)
	manifestWith := func(trust string) string {
		return strings.NewReplacer(
			"environment:", "annotations: {SlimFaas/DefaultVisibility: Private}, environment:",
			"processes:", `  plugin:
    command: echo $SLIMFAAS_URL >plugin.url; exec slimfaas files .
    annotations: {SlimFaas/DefaultTrust: `+trust+`}
processes:`).Replace(checkoutManifest)
	}
	wantPrivateStatus := func(c *checkout, want int) {
		t.Helper()
		plugin := &Up{
			t:   t,
			URL: c.awaitFile("plugin.url"),
		}
		plugin.Get("/function/api/who", c.who)
		for _, path := range []string{"/function/billing/who", "/data/sets"} {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, plugin.URL+path, nil)
			harness.Must(t, err)
			response, err := http.DefaultClient.Do(request)
			harness.Must(t, err)
			_ = response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("GET %s at the plugin's URL in %s = %d, want %d", path, c.dir, response.StatusCode, want)
			}
		}
	}
	reloadWith := func(c *checkout, trust string) {
		c.forget("plugin.url")
		writeFile(t, c.dir, "slimfaas.local.yaml", manifestWith(trust))
		c.runCLI("up", "--reload")
	}
	m := Machine{Command: localCommands(t)}
	for _, name := range []string{"first", "second"} {
		c := writeCheckout(t, m, name, manifestWith("Untrusted"))
		c.start()
		wantPrivateStatus(c, http.StatusNotFound)
		c.Get("/function/billing/who", c.who) // at the URL of a trusted function
		reloadWith(c, "Trusted")
		wantPrivateStatus(c, http.StatusOK)
		reloadWith(c, "Untrusted")
		wantPrivateStatus(c, http.StatusNotFound)
	}
}
