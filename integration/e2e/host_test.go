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
		expectGetStatus := func(host, path string, wantStatus int) {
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
			if res.StatusCode != wantStatus {
				t.Errorf("%s%s: %d, want %d", host, path, res.StatusCode, wantStatus)
			}
		}
		expectLastRequest := func(uri, prefix string) {
			t.Helper()
			requests := rec.Requests(t, "hosted")
			if len(requests) == 0 {
				t.Fatalf("the function got no request for %s", uri)
			}
			if r := requests[len(requests)-1]; r.URI != uri || r.Header.Get("X-Forwarded-Prefix") != prefix {
				t.Errorf("the function saw %s with prefix %q, want %s with %q",
					r.URI, r.Header.Get("X-Forwarded-Prefix"), uri, prefix)
			}
		}
		expectGetStatus("app.example.com", "/any//path%20?x=1", 200)
		expectLastRequest("/any//path%20?x=1", "/")
		expectGetStatus("App.Example.com.:5000", "/metrics", 200)
		expectLastRequest("/metrics", "/")
		expectGetStatus("app.example.com", "/function/other/x", 200)
		expectLastRequest("/function/other/x", "/")
		expectGetStatus("www.example.com", "/function/hosted/y", 200)
		expectLastRequest("/y", "/function/hosted")
		expectGetStatus("www.example.com", "/any", 404)
		if externalIP := cluster.ExternalAddress(t); externalIP != "" { // needs a non-loopback address
			url = fmt.Sprintf("http://%s:%d", externalIP, c.Ports()["edge-0"]["public"])
			expectGetStatus("app.example.com", "/admin/x", 404)
			expectGetStatus("app.example.com", "/adm", 200)
		}
	})
}
