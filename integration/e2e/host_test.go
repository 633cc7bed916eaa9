package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// All paths under a function's own host name go to the function, including those of SlimFaas's API, and its
// visibility rules apply there too. An invalid host name in the list does not affect the others.
func TestHostAnnotationRoutesAllPathsToFunction(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "hosted", Annotations: map[string]string{
			"Host": "app.example.com,single", "PathsStartWithVisibility": "Private:/admin",
		}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		url := c.URL(0)
		get := func(host, path string, want int) {
			t.Helper()
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = host
			req.Header.Set("X-Forwarded-Prefix", "/forged")
			res, err := cluster.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = res.Body.Close()
			if res.StatusCode != want {
				t.Errorf("%s%s: %d, want %d", host, path, res.StatusCode, want)
			}
		}
		wantLastRequest := func(uri, prefix string) {
			t.Helper()
			all := rec.Requests(t, "hosted")
			if len(all) == 0 {
				t.Fatalf("the function got no request for %s", uri)
			}
			if r := all[len(all)-1]; r.URI != uri || r.Header.Get("X-Forwarded-Prefix") != prefix {
				t.Errorf("the function saw %s with prefix %q, want %s with %q",
					r.URI, r.Header.Get("X-Forwarded-Prefix"), uri, prefix)
			}
		}
		get("app.example.com", "/any//path%20?x=1", 200)
		wantLastRequest("/any//path%20?x=1", "/")
		get("App.Example.com.:5000", "/metrics", 200)
		wantLastRequest("/metrics", "/")
		get("app.example.com", "/function/other/x", 200)
		wantLastRequest("/function/other/x", "/")
		get("www.example.com", "/function/hosted/y", 200)
		wantLastRequest("/y", "/function/hosted")
		get("www.example.com", "/any", 404)
		if outside := cluster.ExternalAddress(t); outside != "" { // needs a non-loopback address
			url = fmt.Sprintf("http://%s:%d", outside, c.Ports()["edge-0"]["public"])
			get("app.example.com", "/admin/x", 404)
			get("app.example.com", "/adm", 200)
		}
	})
}
